package fsm

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-memdb"

	"kontiki/errs"
)

// FSM is the replicated state machine of one node.
type FSM struct {
	seen    atomic.Pointer[published] // the latest published state, which readers load without locking
	changed atomic.Pointer[chan struct{}]

	mu          sync.Mutex // guards the following fields; held while an entry is applied
	db          *memdb.MemDB
	now         Time // log time (see advance); used only for retention
	memory      memory
	audit       ring[Audit]
	checkpoints map[uint64]*Snapshot
	halted      error
	tombstones  tally
	timelines   tally // timeline events that are retained only for the mirror
}

// published is an immutable view of the state after the entries up to and including index have been applied.
type published struct {
	index      uint64
	logTime    Time
	tombstones int // number of tombstones in the state
	db         *memdb.MemDB
	cluster    *Cluster
}

// New returns an empty state machine.
func New() *FSM {
	f := &FSM{memory: newMemory(), checkpoints: map[uint64]*Snapshot{}, db: newDB()}
	ch := make(chan struct{})
	f.changed.Store(&ch)
	f.publish(0)
	return f
}

func newDB() *memdb.MemDB {
	db, err := memdb.NewMemDB(schema())
	if err != nil {
		panic(err) // the schema is a constant
	}
	return db
}

// State returns a view of the state that this node has applied.
func (f *FSM) State() *State {
	p := f.seen.Load()
	return &State{Index: p.index, LogTime: p.logTime, tombstones: p.tombstones, db: p.db, txn: p.db.Txn(false), cluster: p.cluster}
}

// Applied returns the index of the last applied entry.
func (f *FSM) Applied() uint64 { return f.seen.Load().index }

// Changed returns a channel that is closed when the next entry is applied. To avoid missing a change, call it before
// State.
func (f *FSM) Changed() <-chan struct{} { return *f.changed.Load() }

// Wait blocks until the entry at index has been applied, or returns the context's error.
func (f *FSM) Wait(ctx context.Context, index uint64) error {
	for {
		changed := f.Changed()
		if f.Applied() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for log index %d: %w", index, ctx.Err())
		}
	}
}

// Halted returns an error if this version cannot continue applying the log, for example because of a required command that
// it does not know. Otherwise it returns nil. Once the FSM has halted, the state stays as it was before that entry and
// cannot be snapshotted, because Raft would then discard entries that a later version still has to apply.
func (f *FSM) Halted() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.halted
}

// Apply applies one log entry and returns one result per command, or a single error result if the entry cannot be
// decoded. Once halted, it applies nothing and returns nil, since only other nodes know the results. It never panics.
func (f *FSM) Apply(index, term uint64, entry []byte) []Result {
	f.mu.Lock()
	defer f.mu.Unlock()
	results := f.applyLocked(index, term, entry)
	if f.halted != nil {
		index = f.Applied() // stay at the old index, but still publish to wake the waiters
	}
	f.publish(index)
	return results
}

// publish makes the current state visible to readers. The caller holds f.mu, because the mirror relies on a State
// containing exactly the objects of its index.
func (f *FSM) publish(index uint64) {
	db := f.db.Snapshot()
	f.seen.Store(&published{index: index, logTime: f.now, tombstones: f.tombstones.number, db: db, cluster: (&State{txn: db.Txn(false)}).Cluster()})
	next := make(chan struct{})
	close(*f.changed.Swap(&next))
}

func (f *FSM) applyLocked(index, term uint64, entry []byte) []Result {
	if f.halted != nil {
		return nil
	}
	encoded, err := DecodeEntry(entry)
	if errs.CodeOf(err) == errs.UnknownCommand {
		f.halted = err // the entry has a newer format, which only nodes with a later version can apply
		return nil
	}
	if err != nil {
		return []Result{{Index: index, Err: errs.From(err)}}
	}
	poison := map[int]error{}
	for {
		t := f.begin(index, term)
		t.records = make([]remembered, 0, len(encoded))
		results, bad, err := t.run(encoded, poison)
		switch {
		case f.halted != nil:
			t.txn.Abort()
			return nil
		case err == nil:
			t.commit()
			return results
		}
		t.txn.Abort()
		poison[bad] = err // skip the command that panicked, as every node does, and reapply the rest
	}
}

// begin starts the transaction for an entry.
func (f *FSM) begin(index, term uint64) *tx {
	txn := f.db.Txn(true)
	view := &State{Index: index, LogTime: f.now, txn: txn, before: f.db.Txn(false), fresh: overlay{}}
	view.cluster = view.Cluster()
	return &tx{f: f, txn: txn, view: view, index: index, term: term, fresh: map[dedupKey]int{}}
}

// tx is the transaction that applies one entry.
type tx struct {
	f     *FSM
	txn   *memdb.Txn
	view  *State
	index uint64
	term  uint64
	now   Time // timestamp of the current command

	records []remembered
	fresh   map[dedupKey]int // results recorded by this entry
	audits  []Audit
	changes string // what the current command changes, for its audit record
	latest  Time
	marks   bool // this entry requested a checkpoint
	orders  int  // repairs ordered by this entry
	notices int  // notices queued by this entry
	history
}

// run applies the commands, except those in poison, which panicked earlier. If a command panics, run returns that command's
// position as bad.
func (t *tx) run(encoded [][]byte, poison map[int]error) (results []Result, bad int, err error) {
	at := 0
	defer func() {
		if p := recover(); p != nil {
			bad, err = at, fmt.Errorf("command %d of entry %d panics: %v", at, t.index, p)
		}
	}()
	results = make([]Result, len(encoded))
	for i, b := range encoded {
		at = i
		if poison[i] != nil {
			results[i] = Result{Index: t.index, Err: errs.New(errs.Internal, "%w", poison[i])}
			continue
		}
		results[i] = t.one(b)
	}
	return results, 0, nil
}

func (t *tx) one(b []byte) Result {
	cmd, err := DecodeCommand(b)
	if err != nil {
		return Result{Index: t.index, Err: errs.From(err)}
	}
	if cmd.ID == "" || len(cmd.ID) > 128 {
		return Result{Index: t.index, Err: errs.New(errs.BadCommand, "a command needs an ID of 1 to 128 bytes")}
	}
	k := keyOf(cmd.ID)
	if r, ok := t.lookup(k, cmd); ok {
		if r.Err != nil {
			r.Err = t.worded(r.Err)
		}
		return r
	}
	if cmd.Term != 0 && cmd.Term != t.term {
		return Result{Index: t.index, Err: t.worded(errs.New(errs.StaleReport, "the command was issued by the leader of term %d, but the current term is %d", cmd.Term, t.term))}
	}
	h, ok := handlers[cmd.Kind]
	if !ok || h.level > t.level() {
		return t.unknown(cmd)
	}
	t.now = cmd.Time
	t.latest = max(t.latest, cmd.Time)
	body, object, err := h.apply(t, cmd)
	r := Result{Index: t.index, Err: t.worded(err)}
	if body != nil {
		r.Body = encode(body)
	}
	if errs.CodeOf(err) != errs.TooMany { // do not store a TooMany result, so that the client's retry can succeed
		t.note(k, cmd, r)
	}
	if h.audited {
		t.audits = append(t.audits, t.audit(cmd, object, errs.CodeOf(err)))
	}
	return r
}

func (t *tx) lookup(k dedupKey, cmd Command) (Result, bool) {
	if i, ok := t.fresh[k]; ok {
		return t.records[i].result(cmd), true
	}
	return t.f.memory.lookup(k, cmd)
}

func (t *tx) note(k dedupKey, cmd Command, r Result) {
	t.fresh[k] = len(t.records)
	t.records = append(t.records, remembered{Key: k, Request: cmd.Request, Index: r.Index, Body: r.Body}.refused(r.Err, t.level()))
}

// unknown returns the result for a command of an unknown kind. It halts this node unless the command is optional.
func (t *tx) unknown(cmd Command) Result {
	err := errs.New(errs.UnknownCommand, "log entry %d has a command %q that this version does not know", t.index, clip(string(cmd.Kind))).
		WithHint("update this node's kontiki")
	if !cmd.Optional && t.f.halted == nil {
		t.f.halted = err
	}
	return Result{Index: t.index, Err: t.worded(err)}
}

func (t *tx) commit() {
	f := t.f
	t.trimHistory()
	t.txn.Commit()
	f.now = f.now.advance(t.latest)
	for _, r := range t.records {
		r.Time = f.now
		f.memory.remember(r)
	}
	f.memory.forget(f.now)
	if t.marks {
		f.mark(t.index)
	}
}

// state returns the state with this entry's changes so far.
func (t *tx) state() *State { return t.view }

// put stores an object. ix points to the object's own Indexes.
func put[T any](t *tx, tbl string, o *T, ix *Indexes) {
	ix.CreateIndex = cmp.Or(ix.CreateIndex, t.index)
	ix.ModifyIndex = t.index
	if err := t.txn.Insert(tbl, o); err != nil {
		panic(err) // run converts the panic into the same error result on every node
	}
	if t.view.fresh.put(tbl, o, false); tbl == tableCluster {
		t.view.cluster = nil
	}
}

// drop removes an object and leaves a tombstone.
func drop[T any](t *tx, tbl, name string, o *T) {
	if err := t.txn.Delete(tbl, o); err != nil {
		panic(err) // run converts the panic into the same error result on every node
	}
	t.view.fresh.put(tbl, o, true)
	stone := &Tombstone{Table: tbl, Key: name, Last: t.unmirrored(tbl, o)}
	t.addTombstone(stone)
	put(t, tableTombstones, stone, &stone.Indexes)
}

// erase removes an object without a tombstone. It is for objects that the mirror does not track.
func erase[T any](t *tx, tbl string, o *T) {
	if err := t.txn.Delete(tbl, o); err != nil {
		panic(err) // run converts the panic into the same error result on every node
	}
	t.view.fresh.put(tbl, o, true)
}
