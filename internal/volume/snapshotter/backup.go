package snapshotter

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/engine"
	"kontiki/internal/volume/snapshot"
)

const (
	// backupMaxPause limits the pause for a backup, unless the project's snapshot settings do.
	backupMaxPause = 5 * time.Minute
	collectTimeout = 10 * time.Second
)

// ReadVolumes writes the project's volumes on this node as an archive for volume.Unpack, and returns their names. It writes
// nothing if there are none. The data comes from a temporary snapshot that is not recorded in the state, so a slow writer does not
// prolong the pause. progress is called while that snapshot is created. If the snapshot does not fit on the disk, the containers are
// paused while the volumes are written directly.
func (m *Snapshotter) ReadVolumes(ctx context.Context, project string, w io.Writer, progress func()) ([]string, error) {
	before := m.Replica.State()
	names, err := m.backupVolumes(ctx, project)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	noSpace, err := m.exportTemporary(ctx, before, project, names, w, progress)
	if noSpace {
		m.Logger.Warn("no space for a temporary snapshot; pausing the containers until their volumes are backed up", "project", project, "error", err)
		release, err := m.Switches.Shared(ctx, project, nil)
		if err != nil {
			return names, err
		}
		defer release()
		return names, cmp.Or(m.Engine.PackVolumes(ctx, project, names, w), m.checkPrimaries(before, project, names))
	}
	return names, err
}

// backupPause returns the limit of a backup's pause. A schedule's default limit does not apply, because a project whose snapshots
// exceed it would then have no backups either.
func backupPause(s *fsm.State, project string) time.Duration {
	if p := s.Project(project); p != nil && s.ActiveOf(p) != nil {
		if policy := s.ActiveOf(p).Spec.Snapshots; policy.MaxPause > 0 && policy.Hook == nil {
			return policy.MaxPause.Std()
		}
	}
	return backupMaxPause
}

// backupVolumes returns the project's volumes on this node that have its data. A volume that was lost or replaced is omitted,
// so that the backup reports it as missing and still contains the others.
func (m *Snapshotter) backupVolumes(ctx context.Context, project string) (names []string, err error) {
	all, err := m.Engine.VolumeNames(ctx, project)
	if err != nil {
		return nil, err
	}
	found, err := m.Engine.FindVolumes(ctx, project, all)
	if err != nil {
		return nil, err
	}
	s := m.Replica.State()
	for _, f := range found {
		replaced := func(r fsm.VolumeRecord) bool { return r.Name == f.Name && r.Node == m.Node && r.Mismatch(f) != "" }
		if f.ID != "" && !slices.ContainsFunc(s.Volumes(s.Project(project)), replaced) && !s.IsStandbyVolume(project, f.Name, m.Node) {
			names = append(names, f.Name)
		}
	}
	return names, nil
}

// exportTemporary creates a temporary snapshot, writes it to w, and removes it. If noSpace is true, nothing was written.
func (m *Snapshotter) exportTemporary(ctx context.Context, before *fsm.State, project string, names []string, w io.Writer, progress func()) (noSpace bool, err error) {
	defer snapshot.LimitHeapGrowth()()
	defer func() { // free the space now, because the next project's volumes may need it
		m.imports.Add(1)
		ctx, cancel := context.WithTimeout(ctx, collectTimeout)
		defer cancel()
		_ = m.collect(ctx, &maintenance{}) // maintain tries again, and logs the error
	}()
	unlock, err := m.files.Shared(ctx, "", nil)
	if err != nil {
		return false, err
	}
	defer unlock()

	var key snapshot.Key
	rand.Read(key[:])
	previous, maxPause := m.previous(project), backupPause(m.Replica.State(), project)
	if previous != "" {
		if key, err = m.Key(ctx, project); err != nil {
			return false, err
		}
	}
	var result snapshot.Result
	err = retryScan(func() error {
		builder, online := m.Store.NewBuilder(key, previous), m.startBackups(ctx, project, names)
		defer online.close()
		builder.Online, builder.Progress = online.dirs, progress
		return m.scanBetweenSwitches(ctx, project, names, online.pausing(names), maxPause, func(in io.Writer, out io.Reader, pause engine.Pause) (err error) {
			result, err = builder.Create(ctx, in, io.TeeReader(out, iofunc.AfterWrite(io.Discard, func(int64) { progress() })),
				func(during func() error) (time.Duration, error) { return online.pause(ctx, pause, during) })
			if err != nil {
				return err
			}
			return online.verify(ctx)
		})
	})
	if err != nil {
		return errs.CodeOf(err) == errs.DiskFull, err
	}
	if err := m.checkPrimaries(before, project, names); err != nil {
		return false, err
	}
	if err = m.Store.Export(ctx, key, result.Root, names, w); errs.CodeOf(err) == errs.Digest {
		m.Store.Reverify(ctx, result.Root)
		err = errs.New(errs.Digest, "failed to back up the volumes of project %q: %s", project, errs.From(err).Message).
			WithHint("retry the backup; it does not reuse the damaged files")
	}
	return false, err
}

// checkPrimaries returns an error if a replicated volume may have changed its primary since the state before. Its copy may then be
// that of a former primary.
func (m *Snapshotter) checkPrimaries(before *fsm.State, project string, volumes []string) error {
	for _, name := range volumes {
		old, now := before.GroupOfVolume(project, name), m.Replica.State().GroupOfVolume(project, name)
		if old != nil && now != nil && old.Phase != fsm.GroupAdopting && (old.Ref() != now.Ref() || old.Primary != now.Primary) {
			return errs.New(errs.Unavailable, "database %s of project %s changed its primary while it was being read", old.Service, project).WithHint("try again")
		}
	}
	return nil
}
