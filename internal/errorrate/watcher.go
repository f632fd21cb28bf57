package errorrate

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

const interval = 2 * time.Second

// Watcher is the leader's task for the deployments that set rollback_on_errors.
type Watcher struct {
	Node    string
	State   func() *fsm.State
	Propose func(context.Context, fsm.Command) (fsm.Result, error)
	// Fetch returns Counters.Report of any node.
	Fetch  func(ctx context.Context, node, project string) (map[string]Counts, error)
	Logger *slog.Logger

	found atomic.Pointer[[]api.ErrorRate]
}

// Found returns the deployments that are clearly worse than their predecessors, but were not rolled back, and those with an open alert
// that are not known to have recovered.
func (w *Watcher) Found() []api.ErrorRate {
	if found := w.found.Load(); found != nil {
		return *found
	}
	return nil
}

// Lead watches until ctx ends.
func (w *Watcher) Lead(ctx context.Context, term uint64) {
	defer w.found.Store(nil)
	for range (loop.Pace{Interval: interval}).Passes(ctx) {
		w.pass(ctx, term, fsm.Now())
	}
}

func (w *Watcher) pass(ctx context.Context, term uint64, now fsm.Time) {
	s := w.State()
	var found []api.ErrorRate
	for d := range s.NumberedIn(fsm.StatusActive) {
		if !d.Spec.RollbackOnErrors {
			continue
		}
		release := s.Deployment(releaseOf(d))
		if release == nil || release.Reverts != "" || release.RollbackOf != "" && !s.Promotes(release) && !release.AppliesVariables() {
			continue // a rollback is not rolled back
		}
		before, open := s.Deployment(release.Replaced), now <= release.EndedAt()+fsm.Time(d.Spec.RollbackWindow)
		open = open && !release.EndedAt().Ahead(now) && !s.LeaseLapsed(d.Project, release.EndedAt(), now)
		alert := s.OpenAlert(api.AlertErrorRate, d.Project)
		reported := alert != nil || slices.ContainsFunc(w.Found(), func(r api.ErrorRate) bool { return r.Project == d.Project })
		if before == nil || !open && !reported {
			continue
		}
		counts := w.sum(ctx, s, d.Project)
		is, was := counts[release.ID], counts[releaseOf(before)]
		subject := fmt.Sprintf("requests to deployment #%d failed with a 5xx status", release.Number) // identifies the deployment in the alert
		if !is.WorseThan(was) {
			// Nodes lose their counts when they restart, which is no sign of recovery.
			if alert != nil && strings.Contains(alert.Message, subject) && is.inconclusive(was) {
				found = append(found, api.ErrorRate{Project: d.Project, Message: "many " + subject + ", and a low error rate has not been measured since",
					Kept: cmp.Or(keptBecause(s, d, release, open), "there are too few responses to compare")})
			}
			continue
		}
		r := api.ErrorRate{Project: d.Project, Message: fmt.Sprintf("%.0f%% of %s, compared with %.0f%% to #%d",
			100*is.Rate(), subject, 100*was.Rate(), before.Number)}
		if r.Kept = keptBecause(s, d, release, open); r.Kept == "" {
			r.Kept = w.rollBack(ctx, term, d, r.Message)
		}
		if r.Kept != "" {
			found = append(found, r)
		}
	}
	w.found.Store(&found)
}

// sum adds up the counts of the nodes that respond.
func (w *Watcher) sum(ctx context.Context, s *fsm.State, project string) map[string]Counts {
	ctx, cancel := context.WithTimeout(ctx, interval)
	defer cancel()
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
		total = map[string]Counts{}
	)
	for n := range s.Nodes() {
		if n.State.Unreachable() {
			continue
		}
		calls.Go(func() {
			report, _ := w.Fetch(ctx, n.ID, project) // the other nodes' requests are a sample
			mu.Lock()
			defer mu.Unlock()
			for release, c := range report {
				total[release] = Counts{total[release].Responses + c.Responses, total[release].Errors + c.Errors}
			}
		})
	}
	calls.Wait()
	return total
}

// keptBecause returns why the live deployment d must not be rolled back, or "".
func keptBecause(s *fsm.State, d, release *fsm.Deployment, open bool) string {
	for newer := range s.DeploymentsOf(d.Project, 0) {
		if newer.Number < release.Number {
			break
		}
		// A later deployment may have changed the schema before it failed.
		if slices.ContainsFunc(s.Workloads(newer), func(w *fsm.Deployment) bool { return w.Number == newer.Number && w.Tasks.Done > 0 }) {
			return fmt.Sprintf("#%d ran a migration, which the previous deployment may not work with", newer.Number)
		}
		if newer.Number > d.Number && newer.Automatic && newer.Status.InVain() {
			return fmt.Sprintf("the automatic rollback #%d did not succeed", newer.Number)
		}
	}
	p := s.Project(d.Project)
	interrupted := func(w *fsm.Deployment) bool {
		moved := p.Restore != nil && (p.Restore.Active() || p.Restore.CreatedAt > release.EndedAt()) && slices.Contains(p.Restore.Services, w.Service)
		return w.RunsDatabase() && (w.Stopped && w.Health.Since > release.EndedAt() || moved || w.Number > release.Number)
	}
	if slices.ContainsFunc(s.ActiveWorkloads(p), interrupted) {
		return "a database has been stopped or restarted since, which may have caused the errors"
	}
	if !open {
		return "its rollback window has passed"
	}
	return ""
}

// rollBack queues the rollback of d. It returns the reason if that is refused.
func (w *Watcher) rollBack(ctx context.Context, term uint64, d *fsm.Deployment, why string) string {
	s := w.State()
	for newer := range s.DeploymentsOf(d.Project, 0) {
		if newer.Number <= d.Number {
			break
		}
		if !newer.Preview && !newer.Status.Terminal() {
			return "" // d is about to be replaced
		}
	}
	p := s.Project(d.Project)
	if p == nil {
		return ""
	}
	b := fsm.DeploymentRollback{ID: fsm.NewID(), Project: d.Project, Automatic: true, From: d.ID, Reason: fmt.Sprintf("queued to roll back from deployment %d: %s", d.Number, why)}
	next, err := s.Redeployment(p, b)
	if err == nil {
		err = s.CheckAutomatic(next)
	}
	if err != nil { // checked first, so that each pass does not add a refusal to the audit log
		return errs.From(err).Message
	}
	cmd := fsm.NewCommand(b, fsm.NodeActor(w.Node))
	cmd.Term = term
	if _, err := w.Propose(ctx, cmd); err != nil {
		w.Logger.Warn("cannot roll back a deployment with a high error rate", "project", d.Project, "deployment", d.ID, "error", err)
		return errs.From(err).Message
	}
	return ""
}
