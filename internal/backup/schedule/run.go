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
)

const (
	aliveEvery  = time.Minute      // a node that gets on says so
	commitLimit = 10 * time.Minute // for a report, before the order is carried out again
)

// order is one that this node was given.
type order struct {
	id      string
	attempt uint64
}

// Run carries out what the leader orders this node to do, until ctx ends. An order that an earlier process has left is carried out again; one
// that was given to another node since ends.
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
			work.Go(func() { s.carryOut(run, b) })
		}
		if backoff.For(ctx, planPause) == nil {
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

// orders gives what this node is to do now.
func (s *Schedule) orders() map[order]*fsm.Backup {
	out := map[order]*fsm.Backup{}
	for b := range s.cfg.State().Backups() {
		if b.Node == s.cfg.Node && (b.State == fsm.BackupRunning || b.State == fsm.BackupRemoving) {
			out[order{b.ID, b.Attempt}] = b
		}
	}
	return out
}

func (s *Schedule) carryOut(ctx context.Context, b *fsm.Backup) {
	log := s.cfg.Logger.With("backup", b.Name, "attempt", b.Attempt, "to", b.To)
	report := fsm.BackupReport{ID: b.ID, Attempt: b.Attempt}
	var err error
	if b.State == fsm.BackupRemoving {
		err = s.remove(ctx, b)
	} else {
		var made Made
		made, err = s.make(ctx, b)
		report.Size, report.Digest, report.Missing, report.Lacks = made.Size, made.Digest, made.Missing, made.Lacks
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, fault.ErrInjected), errs.CodeOf(err) == errs.StaleReport:
		return // as if this process had ended: the order is carried out again, here or elsewhere
	case err != nil:
		e := errs.From(err)
		report.Message, report.Hint = errs.Line(e.Message), e.Hint
		log.Warn("a backup failed", "removing", b.State == fsm.BackupRemoving, "error", err)
	default:
		log.Info("a backup is done", "removing", b.State == fsm.BackupRemoving, "bytes", report.Size, "digest", report.Digest)
	}
	report.At = fsm.Now()
	if err := fault.Point("backup.report.before"); err != nil {
		return
	}
	if err := s.commit(ctx, report); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		log.Warn("the report on a backup was not committed", "error", err)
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

// make has the file made, and says meanwhile that it gets on.
func (s *Schedule) make(ctx context.Context, b *fsm.Backup) (Made, error) {
	var steps, size atomic.Int64
	alive, stop := context.WithCancel(ctx)
	var telling sync.WaitGroup
	defer telling.Wait()
	defer stop()
	telling.Go(func() {
		for told := int64(0); backoff.For(alive, aliveEvery) == nil; {
			if now := steps.Load(); now != told {
				told = now
				_, _ = s.cfg.Propose(alive, s.command(fsm.BackupProgress{ID: b.ID, Attempt: b.Attempt, Size: size.Load()})) // the next one says the same
			}
		}
	})
	return s.cfg.Make(ctx, b, func(n int64) { steps.Add(1); size.Store(n) }, func() error { return s.current(ctx, b) })
}

// current returns when it is certain that the order is still this node's: a node that was cut off for a while may have been given up. The error is
// of code StaleReport when it is not.
func (s *Schedule) current(ctx context.Context, b *fsm.Backup) error {
	for try := 1; ; try++ {
		err := s.cfg.Renew(ctx)
		if err == nil {
			break
		}
		if backoff.For(ctx, backoff.Doubled(100*time.Millisecond, try, 5*time.Second)) != nil {
			return err
		}
	}
	if s.orders()[order{b.ID, b.Attempt}] == nil {
		return errs.New(errs.StaleReport, "backup %s was given to another node", b.ID)
	}
	return nil
}

// commit proposes a report until it is known what came of it.
func (s *Schedule) commit(ctx context.Context, body fsm.Body) error {
	ctx, cancel := context.WithTimeout(ctx, commitLimit)
	defer cancel()
	cmd := s.command(body)
	for try := 1; ; try++ {
		_, err := s.cfg.Propose(ctx, cmd)
		if err == nil || !errs.Transient(err) && errs.CodeOf(err) != errs.TooMany {
			return err
		}
		if backoff.For(ctx, backoff.Doubled(100*time.Millisecond, try, 5*time.Second)) != nil {
			return err
		}
	}
}
