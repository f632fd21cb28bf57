package snapshotter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// stopTimeout is how long a restore waits for the containers that use its volumes to exit.
const stopTimeout = 15 * time.Minute

// restore runs the current phase of a project's restore and reports the result. Every phase can be repeated.
func (m *Snapshotter) restore(ctx context.Context, s *fsm.State, p *fsm.Project) (err error) {
	r := p.Restore
	ctx, cancel := m.while(ctx, func(s *fsm.State) bool {
		now := s.Project(p.Name)
		return now != nil && now.Restore.Active() && now.Restore.ID == r.ID &&
			(r.Preview == 0 || !now.Failover.Active() || now.Failover.To != m.Node) // the live data comes first
	})
	defer cancel()
	report := fsm.RestoreReport{Project: p.Name, ID: r.ID, Phase: r.Phase}
	switch r.Phase {
	case fsm.RestoreVerifying:
		report.Replays, err = m.verifyRestore(ctx, s, p)
	case fsm.RestoreStopping:
		report.Existing, err = m.awaitStop(ctx, p.Name, r)
	case fsm.RestoreWriting:
		err = m.withStage(ctx, p.Name, r.ID, r.Volumes, func(w *stageWriter) (err error) {
			report.Replays, err = w.switchRestore(ctx, s, p)
			return err
		})
	}
	if ctx.Err() != nil {
		return nil
	}
	if report.Error = describe(err); err != nil && report.Error == r.Error {
		return err
	}
	if err := fault.Point("restore.report.before"); err != nil {
		return err
	}
	_, failed := m.commit(ctx, report)
	if ctx.Err() != nil { // the report has ended the restore
		return nil
	}
	// Retry a failed phase only if the volumes are partly restored. Otherwise the reported failure is final.
	if !r.Incomplete {
		return failed
	}
	return cmp.Or(err, failed)
}

// verifyRestore stages the data of a project's restore while its services run, and returns the results of its replays.
func (m *Snapshotter) verifyRestore(ctx context.Context, s *fsm.State, p *fsm.Project) (replays []fsm.Replay, err error) {
	r, retry := p.Restore, &retryWriter{m: m}
	err = m.withStage(ctx, p.Name, r.ID, r.Volumes, func(w *stageWriter) (err error) {
		if err := m.Engine.CheckForeignWriters(ctx, p.Name, r.Targets()); err != nil {
			return err
		}
		if retriesRecovery(p) {
			retry.StageWriter, w.StageWriter = w.StageWriter, retry
		}
		if replays, err = w.stageRestore(ctx, s, p); err != nil {
			return err
		}
		return m.Engine.CheckForeignWriters(ctx, p.Name, r.Targets()) // staging can take hours, and the services stop next
	})
	retry.finish(ctx, engine.Stage{Project: p.Name, ID: r.ID}, err != nil)
	return replays, err
}

// awaitStop waits until no container uses the restore's volumes, and returns those that exist. It fails if a container that Kontiki
// does not manage can write to them, because nothing would stop that one.
func (m *Snapshotter) awaitStop(ctx context.Context, project string, r *fsm.Restore) (existing []string, err error) {
	for deadline := time.Now().Add(stopTimeout); ; {
		s := m.Replica.State()
		p := s.Project(project)
		if p == nil {
			return nil, fsm.NotFound("project", project)
		}
		workloads := s.RestoreWorkloads(p, r)
		for i := 0; r.Preview != 0 && i < len(workloads); i++ { // the state does not stop previews
			if err := m.Engine.StopContainer(ctx, project, workloads[i].ID, 0); err != nil {
				return nil, err
			}
		}
		busy, err := m.Engine.VolumesBusy(ctx, project, r.Targets())
		if err != nil {
			return nil, err
		}
		stopping := slices.ContainsFunc(workloads, func(w *fsm.Deployment) bool { return s.StoppingOn(w, m.Node) })
		if !busy && !stopping {
			break
		}
		if time.Now().After(deadline) {
			return nil, errs.New(errs.Timeout, "timed out after %s waiting for a container to stop using the volumes", stopTimeout).WithHint("stop the project's previews, jobs and one-off commands, and try again")
		}
		if err := backoff.For(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
	if err := m.Engine.CheckForeignWriters(ctx, project, r.Targets()); err != nil {
		return nil, err
	}
	found, err := m.Engine.FindVolumes(ctx, project, r.Volumes)
	for _, f := range found {
		if f.ID != "" {
			existing = append(existing, f.Name)
		}
	}
	return existing, err
}

// stageRestore stages the data of a project's restore, and returns the results of its replays.
func (w *stageWriter) stageRestore(ctx context.Context, s *fsm.State, p *fsm.Project) ([]fsm.Replay, error) {
	if p.Restore.Backup {
		return nil, w.stageBackup(ctx, p)
	}
	v, err := s.RestoreData(p)
	if err != nil {
		return nil, err
	}
	var planned []fsm.Replay // without the results for data that was staged before
	for _, r := range p.Restore.Replays {
		planned = append(planned, fsm.Replay{Volume: r.Volume})
	}
	results, err := w.stageLatest(ctx, v, planned, false)
	if failed, ok := errors.AsType[replayError](err); ok {
		return nil, fmt.Errorf("failed to roll the database forward (if the retries fail too, restore a newer backup, or give up the later commits with `kontiki volume restore %s --snapshot %d --volume %s`): %w",
			p.Name, v.Number, planned[failed.index].Volume, failed.error)
	}
	if errs.CodeOf(err) == errs.Digest && v.Number != 0 {
		return nil, errs.From(err).WithHint("%s", w.m.damageHint(ctx, p, v))
	}
	return results, err
}

// stageBackup writes the backup data that a project's restore reads to the stage.
func (w *stageWriter) stageBackup(ctx context.Context, p *fsm.Project) error {
	data, err := p.QueuedBackup(p.Restore.Root)
	if err != nil {
		return err
	}
	return w.Write(ctx, stageVersion(data.Digest, w.volumes), func(string) (func(io.Writer) error, bool) {
		return func(to io.Writer) error { return w.m.ExportBackup(ctx, data, w.volumes, to) }, false
	})
}

// switchRestore switches the volumes to the staged data. It returns the results of the replays only if it had to repeat them.
func (w *stageWriter) switchRestore(ctx context.Context, s *fsm.State, p *fsm.Project) (results []fsm.Replay, err error) {
	r, root := p.Restore, p.Restore.Root
	if v, err := s.RestoreData(p); err == nil { // the switch does not need another project's snapshot to exist
		root = stagedRoot(v, r.Replays)
	}
	err = w.switchOrRestage(ctx, root, r.Targets(), func() (err error) {
		results, err = w.stageRestore(ctx, s, p)
		return err
	})
	return results, err
}
