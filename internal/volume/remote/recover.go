package remote

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/propose"
	"kontiki/internal/reconcile/placement"
)

// recoverLoop starts the automatic restores of missing volumes. It retries one that fails after maxRetry, and starts the
// others meanwhile.
func (u *Uploader) recoverLoop(ctx context.Context, term uint64) {
	inTerm := func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
		cmd.Term = term // below level 9, a deposed leader's restore would overwrite the volume that its successor has restored
		return u.Propose(ctx, cmd)
	}
	tried := map[string]time.Time{}
	for range u.passes(ctx) {
		s := u.Replica.State()
		scheduler := placement.New(s, nil)
		for p := range s.Projects("") {
			if b := nextRecovery(scheduler, p, tried, time.Now()); b != nil {
				if _, err := propose.Report(ctx, inTerm, u.Replica.Wait, u.Node, b); err != nil && ctx.Err() == nil {
					u.Logger.Warn("failed to start restoring missing volumes", "project", p.Name, "error", err)
				}
			}
		}
	}
}

// nextRecovery returns the command that starts the project's next automatic restore, or nil. It records the attempt in tried.
func nextRecovery(scheduler *placement.Scheduler, p *fsm.Project, tried map[string]time.Time, now time.Time) fsm.Body {
	s := scheduler.State
	if !s.Has(feature.Recovery) {
		b, ok := s.NextRecovery(p)
		id := fmt.Sprint(projectDir(p), b.Snapshot, b.Volume)
		if !ok || now.Sub(tried[id]) < maxRetry {
			return nil
		}
		b.ID, tried[id] = fsm.NewID(), now
		return b
	}
	key := func(name, node string) string { return projectDir(p) + "/" + node + "/" + name }
	pending := slices.DeleteFunc(s.PendingRecoveries(p), func(r fsm.VolumeRecord) bool {
		return s.CheckRemovedLeases(p, s.VolumeGroup(p, r.Node, []string{r.Name}), fsm.TimeOf(now)) != nil
	})
	i := slices.IndexFunc(pending, func(r fsm.VolumeRecord) bool { return r.RestoreError == "" })
	for j, r := range pending {
		switch at, known := tried[key(r.Name, r.Node)]; {
		case r.RestoreError == "":
		case !known: // the delay starts when the failure is first seen
			tried[key(r.Name, r.Node)] = now
		case i < 0 && now.Sub(at) >= maxRetry:
			i = j
		}
	}
	if i < 0 {
		return nil
	}
	r := pending[i]
	for _, name := range s.VolumeGroup(p, r.Node, []string{r.Name}) {
		delete(tried, key(name, r.Node))
	}
	return fsm.RecoveryStart{ID: fsm.NewID(), Project: p.Name, Volume: r.Name, Node: r.Node, To: scheduler.RecoveryNode(p, r)}
}
