package schedule

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/propose"
)

const (
	heartbeatInterval = time.Minute      // interval between progress reports
	commitTimeout     = 10 * time.Minute // how long to retry committing a report before the order is run again
)

// order identifies a backup creation or removal that is assigned to this node.
type order struct {
	id      string
	attempt uint64
}

// Run executes the orders that the leader assigns to this node, until ctx is done. It reruns the orders that a previous
// process left unfinished, and cancels an order that is reassigned to another node.
func (s *Schedule) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	given := map[order]context.CancelFunc{}
	for {
		changed := s.cfg.Changed()
		now := s.orders()
		for o, stop := range given {
			if now[o] == nil {
				stop()
				delete(given, o)
			}
		}
		for o, b := range now {
			if given[o] != nil {
				continue
			}
			run, stop := context.WithCancel(ctx)
			given[o] = stop
			work.Go(func() { s.execute(run, b) })
		}
		if backoff.For(ctx, minPlanInterval) == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			for _, stop := range given {
				stop()
			}
			return
		}
	}
}

// orders returns this node's current orders.
func (s *Schedule) orders() map[order]*fsm.Backup {
	out := map[order]*fsm.Backup{}
	for b := range s.cfg.State().Backups() {
		if b.Node == s.cfg.Node && (b.State == fsm.BackupRunning || b.State == fsm.BackupRemoving) {
			out[order{b.ID, b.Attempt}] = b
		}
	}
	return out
}

func (s *Schedule) execute(ctx context.Context, b *fsm.Backup) {
	log := s.cfg.Logger.With("backup", b.Name, "attempt", b.Attempt, "to", b.To)
	report := fsm.BackupReport{ID: b.ID, Attempt: b.Attempt}
	var err error
	if b.State == fsm.BackupRemoving {
		err = s.remove(ctx, b)
	} else {
		var made Created
		made, err = s.create(ctx, b)
		report.Size, report.Digest, report.Missing, report.Lacks, report.Content = made.Size, made.Digest, made.Missing, made.MissingText, made.Content
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, fault.ErrInjected), errs.CodeOf(err) == errs.StaleReport:
		return // send no report, as after a crash: the order runs again, here or on another node
	case err != nil:
		e := errs.From(err)
		report.Message, report.Hint = errs.Line(e.Message), e.Hint
		log.Warn("backup failed", "removing", b.State == fsm.BackupRemoving, "error", err)
	default:
		log.Info("backup finished", "removing", b.State == fsm.BackupRemoving, "bytes", report.Size, "digest", report.Digest)
	}
	report.At = fsm.Now()
	if err := fault.Point("backup.report.before"); err != nil {
		return
	}
	if err = s.commit(ctx, report); errs.CodeOf(err) == errs.TooLarge {
		log.Warn("the backup has too many volumes to compare their sizes with the previous backup's")
		report.Content = nil
		err = s.commit(ctx, report)
	}
	if err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		log.Warn("failed to record the result of the backup", "error", err)
	}
}

func (s *Schedule) remove(ctx context.Context, b *fsm.Backup) error {
	if err := fault.Point("backup.remove.before"); err != nil {
		return err
	}
	if err := s.current(ctx, b); err != nil {
		return err
	}
	if err := s.cfg.Remove(ctx, b); err != nil {
		return err
	}
	return fault.Point("backup.remove.after")
}

// create creates the backup file and reports progress meanwhile.
func (s *Schedule) create(ctx context.Context, b *fsm.Backup) (Created, error) {
	var steps, size atomic.Int64
	alive, stop := context.WithCancel(ctx)
	var telling sync.WaitGroup
	defer telling.Wait()
	defer stop()
	telling.Go(func() {
		for told := int64(0); backoff.For(alive, heartbeatInterval) == nil; {
			if now := steps.Load(); now != told {
				told = now
				_, _ = s.cfg.Propose(alive, s.command(fsm.BackupProgress{ID: b.ID, Attempt: b.Attempt, Size: size.Load()})) // errors are ignored, because the next progress report replaces this one
			}
		}
	})
	return s.cfg.Create(ctx, b, func(n int64) { steps.Add(1); size.Store(n) }, func() error { return s.current(ctx, b) })
}

// current uses a read barrier to confirm that the order is still assigned to this node, because the order may have been
// reassigned during a network partition. If the order is no longer assigned to this node, current returns a StaleReport
// error.
func (s *Schedule) current(ctx context.Context, b *fsm.Backup) error {
	for try := 1; ; try++ {
		err := s.cfg.ReadBarrier(ctx)
		if err == nil {
			break
		}
		if backoff.For(ctx, backoff.Exponential(100*time.Millisecond, try, 5*time.Second)) != nil {
			return err
		}
	}
	if s.orders()[order{b.ID, b.Attempt}] == nil {
		return errs.New(errs.StaleReport, "backup %s was reassigned to another node", b.ID)
	}
	return nil
}

// commit proposes a report and retries until the outcome is known.
func (s *Schedule) commit(ctx context.Context, body fsm.Body) error {
	return propose.Retry(ctx, s.cfg.Propose, s.command(body), commitTimeout)
}
