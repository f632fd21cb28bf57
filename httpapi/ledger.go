package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	// ledgerPause is for how long uses are gathered into one command.
	ledgerPause = 5 * time.Second
	// Of one caller so many refusals are noted within refusalSpan, each kind of request once: nobody can fill the audit with them.
	mostRefusals = 10
	refusalSpan  = fsm.Time(60 * 60 * 1000)
)

// Ledger notes who uses the API until that is committed: when tokens were last used, and which changes were refused for want of a role.
// That takes few commands, and none while nobody asks. Before fsm.Level6 it notes nothing. It may be used by many goroutines at once.
type Ledger struct {
	replica Replica
	logger  *slog.Logger
	wake    chan struct{}

	mu      sync.Mutex
	uses    map[string]fsm.Time // by the token's ID; not committed yet
	refused map[string]*refusals
	waiting []fsm.Command // refusals that are not committed yet
}

// refusals are those of one caller that were noted since a time.
type refusals struct {
	since  fsm.Time
	routes []string
}

// NewLedger makes a ledger, which commits what it notes while it runs.
func NewLedger(replica Replica, logger *slog.Logger) *Ledger {
	return &Ledger{replica: replica, logger: logger, wake: make(chan struct{}, 1), uses: map[string]fsm.Time{}, refused: map[string]*refusals{}}
}

// Run commits what is noted, until ctx ends.
func (l *Ledger) Run(ctx context.Context) {
	for {
		select {
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		if backoff.For(ctx, ledgerPause) != nil {
			return
		}
		if err := l.commit(ctx); err != nil && ctx.Err() == nil {
			l.logger.Debug("who used the API is not noted", "error", err)
		}
	}
}

// commit proposes what was noted. What cannot be committed is forgotten: a token that is used again is noted again.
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
		within, cancel := context.WithTimeout(ctx, waitForWrite)
		result, err := l.replica.Propose(within, cmd)
		cancel()
		if err != nil && result.Err == nil { // a refusal is what is noted
			return err
		}
	}
	return nil
}

// used notes that a token was used, unless that was committed not long ago.
func (l *Ledger) used(s *fsm.State, t *fsm.Token, now fsm.Time) {
	if l == nil || now < t.LastUsedAt+fsm.TokenUseStep || s.Level() < fsm.Level6 {
		return
	}
	l.mu.Lock()
	l.uses[t.ID] = now
	l.mu.Unlock()
	l.stir()
}

func (l *Ledger) stir() {
	select {
	case l.wake <- struct{}{}:
	default: // it will look anyway
	}
}

// refuse notes a refusal, unless there were too many of the caller.
func (l *Ledger) refuse(cmd fsm.Command, route string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for who, r := range l.refused {
		if cmd.Time >= r.since+refusalSpan {
			delete(l.refused, who)
		}
	}
	r := l.refused[cmd.Actor]
	if r == nil {
		r = &refusals{since: cmd.Time}
		l.refused[cmd.Actor] = r
	}
	if len(r.routes) == mostRefusals || slices.Contains(r.routes, route) {
		return
	}
	r.routes = append(r.routes, route)
	l.waiting = append(l.waiting, cmd)
	l.stir()
}

// noteRefusal has the audit say that a change was refused for want of a role.
func (s *server) noteRefusal(c *call, err error) {
	reads := c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
	if s.Ledger == nil || reads || c.rights.Token == nil || errs.CodeOf(err) != errs.Forbidden || c.state.Level() < fsm.Level6 {
		return
	}
	route := c.route.method + " " + c.route.path
	s.Ledger.refuse(s.command(c, fsm.AccessRefused{Route: route, Project: c.about, Role: string(c.route.rule.Role)}), c.about+" "+route)
}
