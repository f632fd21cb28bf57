package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
)

const (
	// ledgerInterval is how long token uses are batched into one command.
	ledgerInterval = 5 * time.Second
	// At most maxDenials denied requests are recorded per caller in each denialWindow, and each route is recorded only
	// once per window, so that a caller cannot flood the audit log.
	maxDenials   = 10
	denialWindow = fsm.Time(60 * 60 * 1000)
)

// Ledger buffers and commits the last use of each token and the writes that were denied for lack of a role. It batches
// token uses and proposes nothing while the API is idle. Below fsm.Level6 it records nothing. It is safe for concurrent
// use.
type Ledger struct {
	replica rest.Replica
	logger  *slog.Logger
	wake    chan struct{}

	mu      sync.Mutex
	uses    map[string]fsm.Time // uncommitted uses, by token ID
	refused map[string]*refusals
	waiting []fsm.Command // uncommitted denials
}

// refusals holds one caller's denied requests in the current window.
type refusals struct {
	since  fsm.Time
	routes []string
}

// NewLedger returns a Ledger. It commits only while Run is running.
func NewLedger(replica rest.Replica, logger *slog.Logger) *Ledger {
	return &Ledger{replica: replica, logger: logger, wake: make(chan struct{}, 1), uses: map[string]fsm.Time{}, refused: map[string]*refusals{}}
}

// Run commits the buffered records until ctx is cancelled.
func (l *Ledger) Run(ctx context.Context) {
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		if backoff.For(ctx, ledgerInterval) != nil {
			return
		}
		if err := l.commit(ctx); err != nil && ctx.Err() == nil {
			l.logger.Debug("failed to record API usage", "error", err)
		}
	}
}

// commit proposes the buffered records. On failure it drops them, and each token is recorded again at its next use.
func (l *Ledger) commit(ctx context.Context) error {
	l.mu.Lock()
	uses, waiting := make([]fsm.TokenUse, 0, len(l.uses)), l.waiting
	for id, at := range l.uses {
		uses = append(uses, fsm.TokenUse{ID: id, At: at})
	}
	clear(l.uses)
	l.waiting = nil
	l.mu.Unlock()
	slices.SortFunc(uses, func(a, b fsm.TokenUse) int { return cmp.Compare(a.ID, b.ID) })
	if len(uses) > 0 {
		waiting = append(waiting, fsm.NewCommand(fsm.TokensUsed{Uses: uses}, ""))
	}
	for _, cmd := range waiting {
		within, cancel := context.WithTimeout(ctx, rest.WaitForWrite)
		result, err := l.replica.Propose(within, cmd)
		cancel()
		if err != nil && result.Err == nil { // Apply always rejects this command; the rejection creates the audit record
			return err
		}
	}
	return nil
}

// used records a use of the token, unless a recent use is already committed.
func (l *Ledger) used(s *fsm.State, t *fsm.Token, now fsm.Time) {
	if l == nil || now < t.LastUsedAt+fsm.TokenUseStep || !s.Has(feature.Users) {
		return
	}
	l.mu.Lock()
	l.uses[t.ID] = now
	l.mu.Unlock()
	l.signal()
}

func (l *Ledger) signal() {
	select {
	case l.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// refuse records a denied request, unless the caller has reached the limit.
func (l *Ledger) refuse(cmd fsm.Command, route string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.refused, func(_ string, r *refusals) bool { return cmd.Time >= r.since+denialWindow })
	r := l.refused[cmd.Actor]
	if r == nil {
		r = &refusals{since: cmd.Time}
		l.refused[cmd.Actor] = r
	}
	if len(r.routes) == maxDenials || slices.Contains(r.routes, route) {
		return
	}
	r.routes = append(r.routes, route)
	l.waiting = append(l.waiting, cmd)
	l.signal()
}

// recordDenial adds a write or an exec session that was denied for lack of a role to the audit log.
func (s *server) recordDenial(c *rest.Call, err error) {
	reads := c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
	if s.Ledger == nil || reads && !c.Route.WebSocket || c.Rights.Token == nil || errs.CodeOf(err) != errs.Forbidden || !c.State.Has(feature.AuditDetails) {
		return
	}
	route := c.Route.Method + " " + c.Route.Path
	s.Ledger.refuse(c.Command(fsm.AccessRefused{Route: route, Project: c.Project, Role: string(c.Route.Role)}), c.Project+" "+route)
}
