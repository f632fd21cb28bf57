package snapshotter

import (
	"context"
	"errors"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// failOver writes the volumes of a failover to this node, and reports the result. It can be repeated.
func (m *Snapshotter) failOver(ctx context.Context, s *fsm.State, p *fsm.Project) error {
	f := p.Failover
	current := func(s *fsm.State) bool {
		now := s.Project(p.Name)
		return now != nil && now.Failover.Active() && now.Failover.ID == f.ID && s.CheckFailover(now) == ""
	}
	work, cancel := m.while(ctx, current)
	defer cancel()
	var err error = errs.New(errs.Conflict, "the failover was canceled")
	var replays []fsm.Replay
	if v := s.VolumeSnapshot(p.Name, f.Snapshot); v != nil && current(s) {
		err = m.withStage(work, p.Name, f.ID, f.Volumes, func(w *stageWriter) (err error) {
			w.Prepare(work)
			replays, err = w.replaceWithLatest(work, v, f.Replays)
			return err
		})
	}
	if ctx.Err() != nil {
		return nil
	}
	if err := fault.Point("failover.report.before"); err != nil {
		return err
	}
	report := fsm.FailoverReport{Project: p.Name, ID: f.ID, Error: describe(err)}
	if len(replays) > 0 {
		report.Replays = &replays
	}
	if _, err := m.commit(ctx, report); err != nil {
		return err
	}
	return fault.Point("failover.report.after")
}

// replaceWithLatest switches the volumes to a snapshot whose databases have been rolled forward. The services are down meanwhile, so a
// database stops before WAL that cannot be read, and keeps the snapshot's data if its replay fails.
func (w *stageWriter) replaceWithLatest(ctx context.Context, v *fsm.VolumeSnapshot, planned []fsm.Replay) (results []fsm.Replay, err error) {
	if len(planned) == 0 {
		return nil, w.replace(ctx, v)
	}
	planned, w.unreadable = slices.Clone(planned), map[string]unreadableWAL{}
	hadNoRoom := false
	stage := func() error {
		for {
			err := retryScan(func() (err error) {
				results, err = w.stageLatest(ctx, v, planned, true)
				return err
			})
			failed, ok := errors.AsType[replayError](err)
			if !ok {
				return err
			}
			name := planned[failed.index].Volume
			if bad, ok := errors.AsType[unreadableWAL](err); ok && w.unreadable[name].error == nil {
				w.unreadable[name] = bad
				continue
			}
			if errors.Is(err, disk.ErrReserve) && !hadNoRoom { // another project's failover may have filled the disk, and failed
				hadNoRoom = true
				continue
			}
			w.m.Logger.Warn("cannot roll a database forward; using its snapshot", "project", w.project, "volume", name, "error", err)
			planned[failed.index].Error = describe(err)
		}
	}
	if err = stage(); err == nil {
		err = w.switchOrRestage(ctx, stagedRoot(v, planned), w.volumes, stage)
	}
	return results, err
}
