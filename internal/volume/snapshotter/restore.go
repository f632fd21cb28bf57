package snapshotter

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// stopTimeout is how long a restore waits for the containers that use its volumes to exit.
const stopTimeout = 15 * time.Minute

// restore runs the current phase of a project's restore and reports the result. Every phase can be repeated.
func (m *Snapshotter) restore(ctx context.Context, s *fsm.State, p *fsm.Project) (err error) {
	r := p.Restore
	ctx, cancel := m.while(ctx, func(s *fsm.State) bool {
		now := s.Project(p.Name)
		return now != nil && now.Restore != nil && now.Restore.ID == r.ID
	})
	defer cancel()
	v := s.VolumeSnapshot(p.Name, r.Snapshot)
	report := fsm.RestoreReport{Project: p.Name, ID: r.ID, Phase: r.Phase}
	switch r.Phase {
	case fsm.RestoreVerifying:
		err = m.export(ctx, v, r.Volumes, func(archive io.Reader) error {
			_, err := io.Copy(io.Discard, archive)
			return err
		})
	case fsm.RestoreStopping:
		report.Existing, err = m.awaitStop(ctx, p.Name, r)
	case fsm.RestoreWriting:
		err = m.write(ctx, s.ActiveOf(p), v, r)
	}
	if ctx.Err() != nil {
		return nil
	}
	if report.Error = describe(err); err != nil && report.Error == r.Error {
		return err
	}
	_, failed := m.commit(ctx, report)
	// Retry a failed phase only if the volumes are partly restored. Otherwise the reported failure is final.
	if !r.Incomplete {
		return failed
	}
	return cmp.Or(err, failed)
}

// export fetches and verifies a snapshot's files, and then calls read with an archive of the volumes.
func (m *Snapshotter) export(ctx context.Context, v *fsm.VolumeSnapshot, volumes []string, read func(io.Reader) error) error {
	m.files.RLock()
	defer m.files.RUnlock()
	key, err := m.key(ctx, v.Project)
	if err != nil {
		return err
	}
	if err := m.fetch(ctx, v, map[string]bool{}); err != nil {
		return err
	}
	r, w := io.Pipe()
	exported := make(chan struct{})
	go func() {
		defer close(exported)
		w.CloseWithError(m.Store.Export(ctx, key, v.Root, volumes, w))
	}()
	err = read(r)
	r.Close()
	<-exported
	return err
}

// awaitStop waits until no container uses the restore's volumes, and returns those that exist.
func (m *Snapshotter) awaitStop(ctx context.Context, project string, r *fsm.Restore) (existing []string, err error) {
	for deadline := time.Now().Add(stopTimeout); ; {
		busy, err := m.Engine.VolumesBusy(ctx, project, r.Volumes)
		if err != nil {
			return nil, err
		}
		s := m.Replica.State()
		stopping := slices.ContainsFunc(s.ActiveWorkloads(s.Project(project)), func(w *fsm.Deployment) bool {
			return w.Stopped && slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool { return i.Node == m.Node })
		})
		if !busy && !stopping {
			break
		}
		if time.Now().After(deadline) {
			return nil, errs.New(errs.Timeout, "a container still uses the volumes after %s", stopTimeout).WithHint("stop the project's previews, jobs and one-off commands, and try again")
		}
		if err := backoff.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
	found, err := m.Engine.FindVolumes(ctx, project, r.Volumes)
	for _, f := range found {
		if f.ID != "" {
			existing = append(existing, f.Name)
		}
	}
	return existing, err
}

// write replaces the content of the volumes.
func (m *Snapshotter) write(ctx context.Context, live *fsm.Deployment, v *fsm.VolumeSnapshot, r *fsm.Restore) error {
	if live == nil {
		return errs.New(errs.Conflict, "project %q has no live deployment", v.Project)
	}
	return m.export(ctx, v, r.Volumes, func(archive io.Reader) error {
		if _, err := m.awaitStop(ctx, v.Project, r); err != nil { // the helper of an interrupted attempt may still be running
			return err
		}
		if err := fault.Point("snapshot.write.before"); err != nil {
			return err
		}
		if err := m.Engine.FillVolumes(ctx, live, r.Volumes, archive); err != nil {
			return err
		}
		return fault.Point("snapshot.write.after")
	})
}
