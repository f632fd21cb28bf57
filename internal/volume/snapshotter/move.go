package snapshotter

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

const (
	progressInterval = 2 * time.Second
	// imageAttempts is how often the target of a move may fail to fetch an image.
	imageAttempts = 3
	// electionGrace is how long the cluster may take to notice that a node is away, in addition to node_away, if that node was the leader.
	electionGrace = 15 * time.Second
)

// moveUsing returns the project if the snapshot is the current one of its move, and otherwise nil.
func moveUsing(s *fsm.State, v *fsm.VolumeSnapshot) *fsm.Project {
	if p := s.Project(v.Project); p != nil && p.Restore.Moving() && p.Restore.Snapshot == v.Number {
		return p
	}
	return nil
}

// until waits until done returns true or an error. It checks each change of the state without delay.
func (m *Snapshotter) until(ctx context.Context, done func(*fsm.State) (bool, error)) error {
	for {
		changed := m.Replica.Changed()
		if ok, err := done(m.Replica.State()); ok || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// receive runs the target's part of a move, from the phase in s until the move starts another snapshot or ends.
func (m *Snapshotter) receive(ctx context.Context, s *fsm.State, p *fsm.Project) error {
	r := p.Restore
	same := func(s *fsm.State) bool {
		now := s.Project(p.Name)
		return now != nil && now.Restore.Moving() && now.Restore.ID == r.ID && now.Restore.Snapshot == r.Snapshot
	}
	work, cancel := m.while(ctx, same)
	defer cancel()
	return m.withStage(ctx, p.Name, r.ID, r.Volumes, func(w *stageWriter) (err error) {
		if r.Phase == fsm.RestoreSyncing || r.Phase == fsm.RestoreStopping { // keep what can be done now out of the downtime
			w.prepare(work, s.VolumeSnapshot(p.Name, r.Previous))
		}
		// Wait for the source's snapshot here, so that no polling delay adds to the downtime.
		_ = m.until(work, func(now *fsm.State) (bool, error) { // it fails only if work ends
			s = now
			return !same(s) || slices.Contains([]fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreWriting}, s.Project(p.Name).Restore.Phase), nil
		})
		if work.Err() != nil || !same(s) {
			return nil
		}
		report, v := s.Project(p.Name).MoveReport(), s.VolumeSnapshot(p.Name, r.Snapshot)
		if report.Phase == fsm.RestoreVerifying {
			err = outlastNodeAway(work, s, func() error { return m.verify(work, w, v) })
		} else if err = outlastNodeAway(work, s, func() error { return w.replace(work, v) }); err == nil {
			err = fault.Point("move.commit.before")
		}
		if work.Err() != nil {
			return nil
		}
		if report.Finished = err == nil; err != nil {
			report.Error = describe(fmt.Errorf("node %s cannot receive the volumes: %w", m.Node, err))
		}
		if _, err := m.commit(ctx, report); err != nil || report.Phase != fsm.RestoreWriting {
			return err
		}
		return fault.Point("move.commit.after")
	})
}

// outlastNodeAway retries a step while a node is unavailable, until the leader has had time to mark that node as away. A move that fails
// while its source seems to be ready deletes its snapshots, which are the only copy of the data if the source has crashed.
func outlastNodeAway(ctx context.Context, s *fsm.State, step func() error) error {
	err := step()
	for deadline := time.Now().Add(s.Settings().NodeAway.Std() + electionGrace); errs.CodeOf(err) == errs.Unavailable && time.Now().Before(deadline); {
		if backoff.For(ctx, time.Second) != nil {
			break
		}
		err = step()
	}
	return err
}

// verify stages a snapshot of a move, and waits for the images that this node is fetching meanwhile.
func (m *Snapshotter) verify(ctx context.Context, w *stageWriter, v *fsm.VolumeSnapshot) error {
	if err := w.stage(ctx, v); err != nil {
		return err
	}
	return m.until(ctx, func(s *fsm.State) (bool, error) {
		fetched := true
		for order := range s.PendingRepairs(m.Node) {
			if order.Project != v.Project || order.Kind != fsm.RepairFetchImage {
				continue
			}
			if fetched = false; order.Attempt > imageAttempts {
				return false, errs.New(errs.ImageMissing, "cannot fetch the image: %s", order.Message)
			}
		}
		return fetched, nil
	})
}

// byteCounter counts the bytes that are written to it.
type byteCounter struct{ atomic.Int64 }

func (c *byteCounter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

// trackProgress reports the number of bytes written to progress as the progress of v's move, if it has one, until stop is called.
func (m *Snapshotter) trackProgress(ctx context.Context, v *fsm.VolumeSnapshot) (progress io.Writer, stop func()) {
	p := moveUsing(m.Replica.State(), v)
	if p == nil {
		return io.Discard, func() {}
	}
	var counter byteCounter
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for report := p.MoveReport(); backoff.For(ctx, progressInterval) == nil; {
			if done := counter.Load(); done != report.Done {
				report.Done = done
				_, _ = m.commit(ctx, report) // best effort: the move does not depend on it
			}
		}
	}()
	return &counter, func() { cancel(); <-stopped }
}

// scanVolumes is like Engine.ScanVolumes. For a snapshot of a move, it also reports the progress and stops the services.
func (m *Snapshotter) scanVolumes(ctx context.Context, v *fsm.VolumeSnapshot, pausing []string, session engine.ScanSession) error {
	if err := m.checkMovable(ctx, v); err != nil {
		return err
	}
	progress, stop := m.trackProgress(ctx, v)
	defer stop()
	names := v.Volumes
	if v.Trigger == fsm.SnapshotStale { // nothing writes to stale volumes
		names, pausing = nil, nil
		for _, name := range v.Volumes {
			names = append(names, engine.VolumeAt(name, v.Generations[name]))
		}
	}
	return m.scanBetweenSwitches(ctx, v.Project, names, pausing, v.MaxPause.Std(), func(in io.Writer, out io.Reader, pause engine.Pause) error {
		return session(in, io.TeeReader(out, progress), func(during func() error) (time.Duration, error) {
			stop()
			if err := m.stopForMove(ctx, v); err != nil {
				return 0, err
			}
			return pause(func() error {
				if err := during(); err != nil || !stopsForMove(m.Replica.State(), v) {
					return err
				}
				return m.checkMovable(ctx, v) // the engine itself detects a container that has exited meanwhile
			})
		})
	})
}

// checkMovable returns an error if v is a snapshot of a move, and a container that Kontiki does not manage can write to its volumes.
// That container would keep writing to the stale volumes.
func (m *Snapshotter) checkMovable(ctx context.Context, v *fsm.VolumeSnapshot) error {
	if moveUsing(m.Replica.State(), v) == nil {
		return nil
	}
	return m.Engine.CheckForeignWriters(ctx, v.Project, v.Volumes)
}

// stopsForMove reports whether v is the final snapshot of a move.
func stopsForMove(s *fsm.State, v *fsm.VolumeSnapshot) bool {
	p := moveUsing(s, v)
	return p != nil && p.Restore.Phase != fsm.RestoreCopying
}

// stopForMove stops the services if v is the final snapshot of a move, and waits until no container uses the volumes. It is called
// after the passes that run while the services write, so that only the files that changed are read during the downtime.
func (m *Snapshotter) stopForMove(ctx context.Context, v *fsm.VolumeSnapshot) error {
	s := m.Replica.State()
	if !stopsForMove(s, v) {
		return nil
	}
	p := s.Project(v.Project)
	if p.Restore.Phase == fsm.RestoreSyncing {
		waiting, cancel := context.WithTimeout(ctx, stopTimeout)
		defer cancel()
		// Let the services run until the jobs have finished, because the move would have to wait for those anyway.
		if m.until(waiting, func(s *fsm.State) (bool, error) { return !m.jobRunning(s, p), nil }) != nil {
			return errs.New(errs.Timeout, "timed out after %s waiting for a job to stop using the volumes", stopTimeout).WithHint("wait for the job or cancel it, and try again")
		}
		release, err := m.Switches.Shared(waiting, p.Name, nil) // a stop would leave MariaDB's switch half done
		if err != nil {
			return errs.New(errs.Timeout, "timed out after %s waiting for a database import to finish", stopTimeout).WithHint("try again when the import has finished")
		}
		defer release()
		if err := m.checkMovable(ctx, v); err != nil {
			return err
		}
		if err := fault.Point("move.stop.before"); err != nil {
			return err
		}
		report := p.MoveReport()
		report.Finished = true
		if _, err := m.commit(ctx, report); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	err := m.until(ctx, func(s *fsm.State) (bool, error) {
		now := moveUsing(s, v)
		if now == nil {
			return false, errs.New(errs.StaleReport, "the volume move is no longer in progress")
		}
		return now.Restore.Phase == fsm.RestoreStopping && !m.stopping(s, now), nil
	})
	if err == nil {
		_, err = m.awaitStop(ctx, p.Name, p.Restore)
	}
	if err != nil {
		return fmt.Errorf("failed to stop the services: %w", err)
	}
	return fault.Point("move.stop.after")
}

// jobRunning reports whether a job that mounts the volumes of the project's move is running on this node.
func (m *Snapshotter) jobRunning(s *fsm.State, p *fsm.Project) bool {
	moved := func(v fsm.Volume) bool { return slices.Contains(p.Restore.Volumes, v.Name) }
	for j := range s.JobsOf(p.Name) {
		if run := j.Unfinished(); run != nil && run.Status == fsm.JobRunning && run.Node == m.Node {
			if w := s.Deployment(run.Deployment); w != nil && slices.ContainsFunc(w.Spec.Container.Volumes, moved) {
				return true
			}
		}
	}
	return false
}

// stopping reports whether a stopped service of the project still has, or may get, a container on this node.
func (m *Snapshotter) stopping(s *fsm.State, p *fsm.Project) bool {
	return slices.ContainsFunc(s.ActiveWorkloads(p), func(w *fsm.Deployment) bool { return s.StoppingOn(w, m.Node) })
}
