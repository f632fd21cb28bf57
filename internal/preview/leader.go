// Package preview runs the leader's tasks for pull request previews: it removes expired previews, deploys those that were
// waiting for a free slot, and reports commit statuses to git servers, for pushes too.
//
// A status is sent first and committed afterwards, so a new leader may repeat one. That is harmless, because a status replaces
// the previous one with the same context.
package preview

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
	"kontiki/internal/secret/credential"
)

// Manager holds the dependencies of the leader's tasks. All fields are required.
type Manager struct {
	Node    string
	State   func() *fsm.State
	Changed func() <-chan struct{}
	Propose func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// Credential decrypts a stored credential.
	Credential func(ctx context.Context, name string) (credential.Credential, error)
	// Send sends a request to a server that a user chose, without following redirects.
	Send   func(*http.Request) (*http.Response, error)
	Logger *slog.Logger
}

const (
	minDelay = 250 * time.Millisecond // minimum delay between passes, so that a burst of log entries causes only one pass
	maxDelay = 10 * time.Second       // maximum delay between passes, which bounds how late a preview expires
)

// Lead runs the tasks until ctx is done. term is the Raft term in which this node is the leader.
func (m *Manager) Lead(ctx context.Context, term uint64) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var reporting sync.Map // the projects that have a reporter; each has its own, so that a slow git server delays no other
	for range (loop.Pace{Interval: maxDelay, MinDelay: minDelay, Changed: m.Changed}).Passes(ctx) {
		s := m.State()
		for p := range s.Projects("") {
			for _, cmd := range due(p, fsm.Now(), m.Node) {
				if err := m.propose(ctx, term, cmd); err != nil && ctx.Err() == nil {
					m.Logger.Warn("cannot update a preview", "project", p.Name, "command", cmd.Kind, "error", err)
				}
			}
			if _, unreported := nextReport(s, p); !unreported {
				continue
			}
			if _, busy := reporting.LoadOrStore(p.Name, true); !busy {
				wg.Go(func() {
					defer reporting.Delete(p.Name)
					m.report(ctx, term, p.Name)
				})
			}
		}
	}
}

// due returns the commands that remove the project's expired previews, and that deploy the pull request that has waited longest.
func due(p *fsm.Project, now fsm.Time, node string) (commands []fsm.Command) {
	if !p.PreviewsEnabled() {
		return nil
	}
	var next *fsm.PullRequest
	for _, r := range p.Previews.PullRequests {
		if r.HasPreview() && p.Previews.ExpiresAt(r) <= now {
			commands = append(commands, fsm.NewCommand(fsm.PreviewRemove{Project: p.Name, Number: r.Number, Expired: true}, fsm.NodeActor(node)))
		}
		if r.State == fsm.PullRequestWaiting && (next == nil || r.UpdatedAt < next.UpdatedAt) {
			next = &r
		}
	}
	if next != nil && !p.Previews.Full() {
		deploy := fsm.PreviewDeploy{ID: fsm.NewID(), Project: p.Name, Number: next.Number, Commit: next.Commit, Waiting: true}
		commands = append(commands, fsm.NewCommand(deploy, fsm.WebhookActor(p.Name)))
	}
	return commands
}

// propose commits a decision of this term. One that the state has overtaken is not an error.
func (m *Manager) propose(ctx context.Context, term uint64, cmd fsm.Command) error {
	cmd.Term = term
	if _, err := m.Propose(ctx, cmd); errs.CodeOf(err) != errs.StaleReport {
		return err
	}
	return nil
}
