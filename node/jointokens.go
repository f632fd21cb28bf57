package node

import (
	"context"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// tokenAges measures the age of join tokens on this node's monotonic clock, from when they were applied here, because
// the clock of the node that created one may be wrong. The zero value is ready to use.
type tokenAges struct {
	mu    sync.Mutex
	since uint64               // tokens created up to this log index have an unknown age
	first map[string]time.Time // by ID
}

// begin starts measuring. Entries after index are applied as they are committed, not replayed.
func (a *tokenAges) begin(index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.since, a.first = index, map[string]time.Time{}
}

// look records new tokens and forgets removed ones.
func (a *tokenAges) look(s *fsm.State) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.first == nil {
		return
	}
	for tok := range s.JoinTokens() {
		if _, known := a.first[tok.ID]; !known && tok.CreateIndex > a.since {
			a.first[tok.ID] = time.Now()
		}
	}
	for id := range a.first {
		if s.JoinToken(id) == nil {
			delete(a.first, id)
		}
	}
}

// of returns the age of a token, and whether it is known.
func (a *tokenAges) of(s *fsm.State, id string) (time.Duration, bool) {
	a.look(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	first, known := a.first[id]
	return time.Since(first), known
}

// checkJoinToken validates a join token before anything is proposed, so that an invalid token cannot write to the log.
// It returns the current time on the clock that the token's expiry is based on.
func (n *Node) checkJoinToken(ctx context.Context, id string) (fsm.Time, error) {
	if n.fsm.State().JoinToken(id) == nil { // it may just have been created through another node
		if err := n.catchUp(ctx); err != nil {
			return 0, err
		}
	}
	s := n.fsm.State()
	tok := s.JoinToken(id)
	if tok == nil {
		return 0, errs.New(errs.JoinToken, "the join token is not known: it belongs to another cluster or expired long ago").WithHint("create a new one: kontiki token join")
	}
	age, known := n.tokens.of(s, id)
	return judgeJoinToken(tok, age, known, fsm.Now(), n.ID())
}

// judgeJoinToken rejects an expired token. It uses the token's age if that is known, and otherwise compares its expiry
// time with this node's clock.
func judgeJoinToken(tok *fsm.JoinToken, age time.Duration, known bool, now fsm.Time, node string) (fsm.Time, error) {
	life := fsm.Millis(tok.ExpiresAt - tok.CreatedAt).Std()
	switch {
	case known && age > life:
		return 0, errs.New(errs.JoinToken, "the join token has expired: it was valid for %s and was created %s ago", life.Round(time.Second), age.Round(time.Second)).
			WithHint("create a new one: kontiki token join")
	case known && tok.ExpiresAt < now:
		return tok.CreatedAt + fsm.Time(age.Milliseconds()), nil
	case tok.ExpiresAt < now:
		return 0, errs.New(errs.JoinToken, "the join token has expired: it was valid until %s by the clock of the node that created it, and the clock of node %q shows %s",
			clockTime(tok.ExpiresAt), node, clockTime(now)).
			WithHint("create a new one: kontiki token join; if it should still be valid, the nodes' clocks differ: kontiki status lists those nodes")
	}
	return now, nil
}

func clockTime(t fsm.Time) string { return t.Std().Format("2006-01-02 15:04:05 UTC") }
