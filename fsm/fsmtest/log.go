// Package fsmtest provides an in-memory cluster log for tests: the real state machine behind a Propose that behaves
// like cluster.Cluster's. CheckPropose tests both against the same contract.
package fsmtest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// Secret is the secret of the initial admin token in every test cluster.
const Secret = "s3cret-of-the-first-admin"

// Log is a cluster's log together with its state machine. Every entry is committed and applied immediately. It is safe
// for concurrent use.
type Log struct {
	*fsm.FSM

	mu            sync.Mutex
	term          uint64
	entries       [][]byte
	terms         []uint64 // the term of each entry
	before, after func(fsm.Command) error
}

// Empty returns an empty log in term 1.
func Empty() *Log { return &Log{FSM: fsm.New(), term: 1} }

// New returns the log of a cluster with the given nodes, in term 1. The first node initializes the cluster.
func New(t testing.TB, settings fsm.Settings, nodes ...fsm.Node) *Log {
	t.Helper()
	l := Empty()
	l.Must(t, Form(settings, nodes...)...)
	return l
}

// Form returns the commands that create a cluster with the given nodes.
func Form(settings fsm.Settings, nodes ...fsm.Node) []fsm.Body {
	hash := sha256.Sum256([]byte(Secret))
	bodies := []fsm.Body{fsm.ClusterInit{ID: "c1", Settings: settings, Node: nodes[0], Token: fsm.Token{ID: "t1", Name: "admin", Role: "admin", Hash: hash[:]}}}
	for _, n := range nodes[1:] {
		sum := sha256.Sum256([]byte(n.ID))
		token := hex.EncodeToString(sum[:])
		bodies = append(bodies, fsm.JoinTokenCreate{ID: token, ExpiresAt: 1 << 50}, fsm.NodeJoin{TokenID: token, Node: n})
	}
	return bodies
}

// Append applies the commands as one entry.
func (l *Log) Append(cmds ...fsm.Command) []fsm.Result {
	encoded := make([][]byte, len(cmds))
	for i, c := range cmds {
		encoded[i] = c.Encode()
	}
	entry := fsm.EncodeEntry(encoded)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.terms = append(l.entries, entry), append(l.terms, l.term)
	return l.Apply(uint64(len(l.entries)), l.term, entry)
}

// Try applies a command and returns its error.
func (l *Log) Try(b fsm.Body) error { return refusal(l.Append(fsm.NewCommand(b, "test"))[0]) }

// Must applies each command in its own entry, and fails the test if one is rejected.
func (l *Log) Must(t testing.TB, bodies ...fsm.Body) {
	t.Helper()
	for _, b := range bodies {
		if err := l.Try(b); err != nil {
			t.Fatalf("%s %+v: %v", b.Kind(), b, err)
		}
	}
}

func refusal(r fsm.Result) error {
	if r.Err == nil {
		return nil
	}
	return r.Err
}

// Propose behaves like cluster.Cluster.Propose.
func (l *Log) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	l.mu.Lock()
	before, after := l.before, l.after
	l.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return fsm.Result{}, errs.New(errs.Unavailable, "not sent: %w", err)
	}
	if has := l.Level(); cmd.Needs > has {
		return fsm.Result{}, fsm.UpgradePending(cmd.Needs, has, nil)
	}
	if before != nil {
		if err := before(cmd); err != nil {
			return fsm.Result{}, err
		}
	}
	r := l.Append(cmd)[0]
	if after != nil {
		if err := after(cmd); err != nil {
			return fsm.Result{}, err
		}
	}
	return r, refusal(r)
}

// Interrupt injects errors into Propose. An error from before simulates a command that is never sent. An error from
// after simulates a lost response. Either function may be nil.
func (l *Log) Interrupt(before, after func(fsm.Command) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.before, l.after = before, after
}

// Lead sets the term of subsequent entries.
func (l *Log) Lead(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = term
}

// Entries returns the entries so far. The first has log index 1.
func (l *Log) Entries() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.entries)
}

// Until returns a separate log with the entries up to index.
func (l *Log) Until(index uint64) *Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	u := &Log{FSM: fsm.New(), term: l.term, entries: slices.Clip(l.entries[:index]), terms: slices.Clip(l.terms[:index])}
	for i, entry := range u.entries {
		u.Apply(uint64(i)+1, u.terms[i], entry)
	}
	return u
}
