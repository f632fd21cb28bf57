package schedule

import (
	"context"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
)

const (
	minPlanInterval = 200 * time.Millisecond // minimum interval between plans
	planInterval    = 5 * time.Second        // maximum interval, for work that becomes due without a state change
	stallTimeout    = 15 * time.Minute       // time without progress before a backup is reassigned to another node
	maxStallTimeout = 8 * time.Hour
	maxRestoreWait  = time.Hour
	checkInterval   = 6 * time.Hour // interval between checks that the backups still exist
)

// Lead schedules the creation and removal of backups while this node is the leader in term.
func (s *Schedule) Lead(ctx context.Context, term uint64) {
	var checks sync.WaitGroup
	defer checks.Wait()
	checks.Go(func() {
		for range (loop.Pace{Interval: checkInterval}).Passes(ctx) {
			s.forgetMissing(ctx, term)
		}
	})
	var watch watch
	for range (loop.Pace{Interval: planInterval, MinDelay: minPlanInterval, Changed: s.cfg.Changed}).Passes(ctx) {
		if err := s.leadOnce(ctx, term, &watch); err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("failed to schedule a backup", "term", term, "error", err)
		}
	}
}

func (s *Schedule) leadOnce(ctx context.Context, term uint64, watch *watch) error {
	state := s.cfg.State()
	order := Plan(state, fsm.Now(), watch.stalled)
	if waits := watch.postpones(restoring(state), time.Now()); order == nil || waits && order.ID == "" {
		return nil
	}
	if order.ID == "" {
		order.ID = fsm.NewID()
	}
	if err := fault.Point("backup.order.before"); err != nil {
		return err
	}
	cmd := s.command(*order)
	cmd.Term = term
	if _, err := s.cfg.Propose(ctx, cmd); err != nil && errs.CodeOf(err) != errs.StaleReport {
		return err
	}
	return fault.Point("backup.order.after")
}

// forgetMissing removes the records of backups that were deleted from the bucket, for example by a lifecycle rule. If that leaves no
// recent backup, the next one is due.
func (s *Schedule) forgetMissing(ctx context.Context, term uint64) {
	state := s.cfg.State()
	for b := range state.Backups() {
		if s.cfg.Missing == nil || b.State != fsm.BackupWhole || !state.BackupHere(b) || !s.cfg.Missing(ctx, b) {
			continue
		}
		cmd := s.command(fsm.BackupForget{ID: b.ID})
		cmd.Term = term
		if _, err := s.cfg.Propose(ctx, cmd); err == nil { // otherwise, retention has just removed it, or the next check tries again
			s.cfg.Logger.Warn("a backup is no longer in the bucket; check the bucket's lifecycle rules", "backup", b.Name)
		}
	}
}

// watch tracks how long a backup has made no progress, by the leader's clock.
type watch struct {
	id    string
	index uint64
	since time.Time

	postponed time.Time // since when a restore has been in progress; zero if none is
}

// postpones reports whether a scheduled backup waits for a restore. One restore must not delay the other projects' backup for long.
func (w *watch) postpones(waiting bool, now time.Time) bool {
	if !waiting {
		w.postponed = time.Time{}
	} else if w.postponed.IsZero() {
		w.postponed = now
	}
	return waiting && now.Sub(w.postponed) < maxRestoreWait
}

// restoring reports whether a backup would lack volumes that are being restored, as they are after a cluster's restore.
func restoring(s *fsm.State) bool {
	for p := range s.Projects("") {
		if p.Restore.Active() && !p.Restore.Moving() || slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return p.RecoverySnapshot(r) != 0 }) {
			return true
		}
	}
	return false
}

func (w *watch) stalled(b *fsm.Backup) bool {
	if w.id != b.ID || w.index != b.ModifyIndex {
		w.id, w.index, w.since = b.ID, b.ModifyIndex, time.Now()
	}
	// Reading unchanged data reports no progress, so later attempts get more time.
	return time.Since(w.since) >= backoff.Exponential(stallTimeout, int(min(b.Attempt, 100)), maxStallTimeout)
}
