package member

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// TokenAges measures the age of join tokens on this node's monotonic clock, from when they were applied here, because
// the clock of the node that created a token may be wrong. The zero value is ready to use.
type TokenAges struct {
	mu      sync.Mutex
	since   uint64               // tokens created up to this log index have an unknown age
	applied map[string]time.Time // when each token was applied, by token ID
}

// Start starts measuring. Only tokens created after the given log index are measured, because those entries are applied
// when they are committed instead of being replayed later.
func (a *TokenAges) Start(index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.since, a.applied = index, map[string]time.Time{}
}

// Observe records new tokens and forgets removed ones.
func (a *TokenAges) Observe(s *fsm.State) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.applied == nil {
		return
	}
	remaining := 0
	for tok := range s.JoinTokens() {
		if tok.CreateIndex <= a.since {
			continue
		}
		if _, known := a.applied[tok.ID]; !known {
			a.applied[tok.ID] = time.Now()
		}
		remaining++
	}
	if len(a.applied) > remaining { // Observe runs after every entry, and few remove a token
		maps.DeleteFunc(a.applied, func(id string, _ time.Time) bool { return s.JoinToken(id) == nil })
	}
}

// age returns the age of a token, and whether it is known.
func (a *TokenAges) age(s *fsm.State, id string) (time.Duration, bool) {
	a.Observe(s)
	a.mu.Lock()
	defer a.mu.Unlock()
	applied, known := a.applied[id]
	return time.Since(applied), known
}

// checkExpiry rejects an expired token. It uses the token's age if that is known, and otherwise compares its expiry
// time with this node's clock.
func checkExpiry(tok *fsm.JoinToken, age time.Duration, known bool, now fsm.Time, node string) (fsm.Time, error) {
	lifetime := fsm.Millis(tok.ExpiresAt - tok.CreatedAt).Std()
	switch {
	case known && age > lifetime:
		return 0, errs.New(errs.JoinToken, "the join token has expired: it was valid for %s and was created %s ago", lifetime.Round(time.Second), age.Round(time.Second)).
			WithHint("a join token also expires when its creator is removed or revoked; create a new one: kontiki token join")
	case known && tok.ExpiresAt < now:
		return tok.CreatedAt + fsm.Time(age.Milliseconds()), nil
	case tok.ExpiresAt < now:
		return 0, errs.New(errs.JoinToken, "the join token expired at %s (the current time on node %q is %s)",
			clockTime(tok.ExpiresAt), node, clockTime(now)).
			WithHint("create a new token with kontiki token join. If the token should not have expired, check kontiki status for clock skew between the nodes")
	}
	return now, nil
}

func clockTime(t fsm.Time) string { return t.Std().Format("2006-01-02 15:04:05 UTC") }

// JoinTokenID returns the ID under which the join token with this secret is stored.
func JoinTokenID(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// checkJoinToken validates a join token before anything is proposed, so that an invalid token cannot write to the log.
// It returns the current time, measured on the clock that the token's expiry is based on.
func (a *Admission) checkJoinToken(ctx context.Context, id string) (fsm.Time, error) {
	if a.Replica.State().JoinToken(id) == nil { // the token may just have been created through another node
		if err := a.CatchUp(ctx); err != nil {
			return 0, err
		}
	}
	s := a.Replica.State()
	tok := s.JoinToken(id)
	if tok == nil {
		return 0, errs.New(errs.JoinToken, "unknown join token: it belongs to another cluster or expired long ago").WithHint("create a new join token: kontiki token join")
	}
	age, known := a.Tokens.age(s, id)
	return checkExpiry(tok, age, known, fsm.Now(), a.Node)
}
