package fsm

import (
	"bytes"
	"crypto/sha256"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Retention of command results. A command has a Request if the client sent an Idempotency-Key. The result of such a command
// is kept for a day or until 262,144 newer results exist, whichever comes first. Other results only have to outlive the
// retries of the proposing node.
//
// The day is measured in log time, which follows the commands' timestamps but never goes back and advances by at most
// logStep per entry. One command from a clock that is far ahead therefore expires nothing. A clock that stays ahead
// eventually moves log time forward. That shortens the life of existing keys but not of later keys, because results are
// stamped with log time rather than the proposer's clock.
const (
	keepClientMillis = 24 * 60 * 60 * 1000
	logStep          = 10 * 60 * 1000
	maxClientResults = 1 << 18
	maxNodeResults   = 1 << 16
)

type dedupKey [16]byte

// remembered is the stored result of an applied command.
type remembered struct {
	Key     dedupKey    `cbor:"1,keyasint"`
	Request []byte      `cbor:"2,keyasint,omitempty"`
	Time    Time        `cbor:"3,keyasint"` // log time
	Index   uint64      `cbor:"4,keyasint"`
	Err     *errs.Error `cbor:"5,keyasint,omitempty"`
	Body    []byte      `cbor:"6,keyasint,omitempty"`
	// Refusal replaces Err from Level2 on.
	Refusal *refusal `cbor:"7,keyasint,omitempty"`
}

// refusal records why a command was rejected, by code and arguments, so that a later version can reword the message and
// still have the same state. The message is kept in Words, which is excluded from the state hash.
type refusal struct {
	Code      errs.Code   `cbor:"1,keyasint"`
	Field     string      `cbor:"2,keyasint,omitempty"`
	Arguments []string    `cbor:"3,keyasint,omitempty"`
	Words     *errs.Error `cbor:"4,keyasint,omitempty"`
}

// refused returns the record with err stored in the format that the given level uses. err may be nil.
func (r remembered) refused(err *errs.Error, level Level) remembered {
	if err == nil || !level.Has(feature.Format2) {
		r.Err = err
		return r
	}
	r.Refusal = &refusal{Code: err.Code, Field: err.Field, Arguments: err.Arguments(), Words: err}
	return r
}

// hashed returns the record in the form used for the state hash.
func (r *remembered) hashed() *remembered {
	if r.Refusal == nil {
		return r
	}
	c, why := *r, *r.Refusal
	why.Words = nil
	c.Refusal = &why
	return &c
}

// err returns why the command was rejected, or nil.
func (r *remembered) err() *errs.Error {
	if r.Refusal != nil {
		return r.Refusal.Words
	}
	return r.Err
}

// memory stores results by command ID. It uses two ring buffers, so that the many results of node commands do not evict the
// results of client commands.
type memory struct {
	seen   map[dedupKey]uint64 // each result's sequence number in its ring; the lowest bit selects the ring
	client ring[remembered]
	node   ring[remembered]
}

func newMemory() memory { return memory{seen: map[dedupKey]uint64{}} }

func keyOf(id string) dedupKey {
	sum := sha256.Sum256([]byte(id))
	return dedupKey(sum[:16])
}

// lookup returns the stored result for the command's ID, if any. If the ID was used for a different request, the result
// is an error.
func (m *memory) lookup(k dedupKey, cmd Command) (Result, bool) {
	at, ok := m.seen[k]
	if !ok {
		return Result{}, false
	}
	r := m.node.at(at >> 1)
	if at&1 == 1 {
		r = m.client.at(at >> 1)
	}
	if r == nil {
		return Result{}, false
	}
	return r.result(cmd), true
}

// Remembered returns the stored result for the command's ID, if any, without applying the command.
func (f *FSM) Remembered(cmd Command) (Result, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.memory.lookup(keyOf(cmd.ID), cmd)
}

// result returns the result for a later command with the same ID.
func (r *remembered) result(cmd Command) Result {
	if !bytes.Equal(r.Request, cmd.Request) {
		return Result{Index: r.Index, Err: errs.New(errs.IdempotencyReuse, "this Idempotency-Key was already used for a different request").
			WithHint("use a new Idempotency-Key for each distinct request")}
	}
	return Result{Index: r.Index, Err: r.err(), Body: r.Body, Replayed: true}
}

// advance returns the log time after an entry whose newest command has the given timestamp.
func (t Time) advance(latest Time) Time {
	if t == 0 {
		return latest
	}
	return max(t, min(latest, t+logStep))
}

func (m *memory) remember(r remembered) {
	if len(r.Request) > 0 {
		m.seen[r.Key] = m.client.append(r)<<1 | 1
		return
	}
	m.seen[r.Key] = m.node.append(r) << 1
}

// forget drops the results that have expired at the given time.
func (m *memory) forget(now Time) {
	gone := func(r *remembered) { delete(m.seen, r.Key) }
	m.client.trim(func(newest *remembered, left int) bool {
		return newest.Time < now-keepClientMillis || left >= maxClientResults
	}, gone)
	m.node.trim(func(_ *remembered, left int) bool { return left >= maxNodeResults }, gone)
}
