package snapshotter

import (
	"cmp"
	"context"
	"path"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/wal"
	"kontiki/internal/engine"
	"kontiki/internal/volume/remote"
	"kontiki/internal/volume/snapshot"
)

// Databases holds the dependencies of snapshots of supervised PostgreSQL databases.
type Databases struct {
	Archive *wal.Archive
	Stages  engine.StageReader
	// FetchImage puts a workload's image on this node.
	FetchImage func(context.Context, *fsm.Deployment) error
	// PullImage is like FetchImage for the workload of a former database, which has only the image's name.
	PullImage func(context.Context, *fsm.Deployment) (fsm.ImageRef, error)
}

// baseBackups are the databases that one scan copies without pausing them. The slices have one entry for each.
type baseBackups struct {
	backups   []*archiver.Backup
	workloads []*fsm.Deployment
	dirs      []snapshot.Online
	bases     []fsm.DatabaseBase // complete after pause
	paused    []string           // the result of pausing
	services  []*fsm.Deployment  // the project's workloads on this node
}

// startBackups starts a base backup of each supervised database whose data is in the given volumes. A database that cannot run one,
// usually because it is stopped, is copied like any other volume.
func (m *Snapshotter) startBackups(ctx context.Context, project string, volumes []string) *baseBackups {
	all, s := new(baseBackups), m.Replica.State()
	p := s.Project(project)
	if m.Databases == nil || p == nil {
		return all
	}
	all.services = s.WorkloadsOn(p, m.Node)
	for _, db := range s.Databases(p) {
		if w := db.Workload; db.Mode() != "" && !w.Stopped && w.Serves(m.Node) {
			if err := all.start(ctx, m.Databases.Archive, w, volumes, remote.ProjectURL(s, p)); err != nil {
				m.Logger.Warn("cannot copy a database without pausing it", "project", project, "service", w.Service, "error", err)
			}
		}
	}
	return all
}

func (all *baseBackups) start(ctx context.Context, archive *wal.Archive, w *fsm.Deployment, volumes []string, s3 string) error {
	client, status, in, err := archive.Server(ctx, w)
	volume, dir, _ := status.Volume(in)
	if err != nil || !slices.Contains(volumes, volume) || slices.ContainsFunc(all.bases, func(b fsm.DatabaseBase) bool { return b.Volume == volume }) {
		return err
	}
	backup, err := client.StartBackup(ctx)
	if err != nil {
		return err
	}
	all.backups, all.workloads = append(all.backups, backup), append(all.workloads, in)
	all.dirs = append(all.dirs, snapshot.Online{Dir: path.Join(volume, dir), Exclude: archiver.Excluded, Overlay: backup.Overlay})
	all.bases = append(all.bases, fsm.DatabaseBase{Service: w.Service, Volume: volume, Layout: status.Layout(in), S3: s3})
	return nil
}

// pausing returns the volumes whose containers must still be paused.
func (all *baseBackups) pausing(volumes []string) []string {
	all.paused = slices.DeleteFunc(slices.Clone(volumes), func(name string) bool {
		i := slices.IndexFunc(all.bases, func(b fsm.DatabaseBase) bool { return b.Volume == name })
		return i >= 0 && !all.sharesVolume(i)
	})
	return all.paused
}

// sharesVolume reports whether another service may write beside the data directory of the ith database. The base backup does
// not cover those files.
func (all *baseBackups) sharesVolume(i int) bool {
	volume := all.bases[i].Volume
	return all.dirs[i].Dir != volume && slices.ContainsFunc(all.services, func(w *fsm.Deployment) bool {
		writes := slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == volume && !v.ReadOnly })
		return writes && w.Service != all.workloads[i].Service
	})
}

// pause is like the engine's pause, and stops the backups. It does that while the other services are paused, so that all volumes
// are from one instant. A database that is paused for another of its volumes could not respond then, so it goes first.
func (all *baseBackups) pause(ctx context.Context, pause engine.Pause, during func() error) (time.Duration, error) {
	stop := func(paused bool) error {
		for i, w := range all.workloads {
			if paused != slices.ContainsFunc(w.Spec.Container.Volumes, func(v fsm.Volume) bool { return slices.Contains(all.paused, v.Name) }) {
				continue
			}
			if err := fault.Point("snapshot.backup.stop.before"); err != nil {
				return err
			}
			end, err := all.backups[i].Stop(ctx)
			b := &all.bases[i]
			if b.Archive, b.Timeline, b.Position, b.Time = end.Archive, end.Timeline, end.Position, fsm.Time(end.Time.UnixMilli()); err != nil || !b.Valid() {
				return errs.New(errs.Conflict, "failed to finish the base backup of the database: %w", cmp.Or(err, errInvalidBase)).WithHint("try again")
			}
		}
		return nil
	}
	if err := stop(true); err != nil {
		return 0, err
	}
	return pause(func() error {
		if err := stop(false); err != nil {
			return err
		}
		return during()
	})
}

// verify checks that every backup has lasted until its overlay was read.
func (all *baseBackups) verify(ctx context.Context) error {
	for _, b := range all.backups {
		if err := b.Verify(ctx); err != nil {
			return errs.New(errs.Conflict, "the base backup of the database was interrupted: %w", err).WithHint("try again")
		}
	}
	return nil
}

var errInvalidBase error = errs.New(errs.Invalid, "the supervisor's response is invalid")

func (all *baseBackups) close() {
	for _, b := range all.backups {
		b.Close()
	}
}
