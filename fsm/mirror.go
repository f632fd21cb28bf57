package fsm

import (
	"slices"

	"kontiki/errs"
)

// While a mirror exists, history that would be pruned is retained until it has been mirrored, up to these limits.
// Beyond them the oldest history is dropped and counted, so a long database outage loses history instead of exhausting
// the nodes' memory.
const (
	waitTimes = 10       // multiplier for the limits on events, audit records and tombstones while a mirror exists
	waitBytes = 64 << 20 // size limit for the CBOR-encoded objects in tombstones and, separately, for events
	maxTrim   = 1000     // batch size: the number of extra tombstones that one entry may empty or prune
)

// Mirrored is the progress of the PostgreSQL mirror. It exists from a leader's first mirror report until an operator
// forgets the mirror.
type Mirrored struct {
	Applied uint64 `json:"applied"` // everything up to this log index is in the mirror
	At      Time   `json:"at"`      // time of the last report
	// Freed is the log index up to which history is no longer retained for the mirror. Unlike Applied, it never
	// decreases, so a mirror that was reset may not get all of its history back.
	Freed uint64 `json:"freed_index"`
	// Overflow counts what was dropped before it was mirrored: events, audit records and the last state of removed objects.
	Overflow      uint64 `json:"overflow"`
	OverflowIndex uint64 `json:"overflow_index,omitempty"` // log index of the entry that last dropped unmirrored history
	Indexes
}

// Mirror returns the mirror's progress, or nil if there is no mirror.
func (s *State) Mirror() *Mirrored { return get[Mirrored](s, tableMirror, byID, "mirror") }

// TombstonesSince iterates over the tombstones of the entries after index, in log order.
func (s *State) TombstonesSince(index uint64) func(yield func(*Tombstone) bool) {
	return walk[Tombstone](s.txn.LowerBound(tableTombstones, byID, ordered(nil, index+1)))
}

// TombstonesFrom returns the log index after which all tombstones are still retained. A mirror that is behind that index
// must compare its whole database with the state.
func (s *State) TombstonesFrom() uint64 {
	if s.tombstones < keepTombstones {
		return 0 // below the limit, no tombstone has been pruned yet
	}
	for stone := range all[Tombstone](s, tableTombstones) {
		return stone.ModifyIndex
	}
	return 0
}

// MayLack reports whether a deployment with an ID of at least id may have been removed from the state after the log entry at
// index. If so, the state may be missing a deployment that was created after that entry.
func (s *State) MayLack(id string, index uint64) bool {
	if s.TombstonesFrom() > index {
		return true
	}
	for stone := range s.TombstonesSince(index) {
		if stone.Table == tableDeployments && stone.Key >= id {
			return true
		}
	}
	return false
}

// Removed returns the last state of the removed object: a *Project, *Deployment, *Node or *Repair. It returns nil if
// that state has been mirrored or was dropped.
func (t *Tombstone) Removed() (any, error) {
	if len(t.Last) == 0 {
		return nil, nil
	}
	for _, table := range tables {
		if table.name != t.Table {
			continue
		}
		o := table.fresh()
		return o, decode(t.Last, o)
	}
	return nil, errs.New(errs.Internal, "tombstone for unknown table %q", clip(t.Table))
}

// AuditSince returns the audit records of the entries after index, oldest first.
func (f *FSM) AuditSince(index uint64) []Audit {
	f.mu.Lock()
	v := f.audit.view()
	f.mu.Unlock()
	var out []Audit
	for seq := v.next; seq > v.first && v.at(seq-1).Index > index; seq-- {
		out = append(out, *v.at(seq - 1))
	}
	slices.Reverse(out)
	return out
}

// AuditFrom returns the log index after which all audit records are still retained.
func (f *FSM) AuditFrom() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.audit.len() < keepAudit {
		return 0 // below the limit, no record has been pruned yet
	}
	return f.audit.at(f.audit.first).Index
}

// tally is a running count of tombstones or events and their size, because recounting for each entry would be slow. It
// is derived from the tables, so it is the same on every node.
type tally struct{ number, bytes int }

func (y *tally) add(number, bytes int) { y.number, y.bytes = y.number+number, y.bytes+bytes }

// history tracks an entry's changes to the history retained for the mirror.
type history struct {
	tombstoneBytes map[[2]string]int // bytes that this entry's tombstones hold, by table and key
	overflow       uint64            // items dropped before they were mirrored
}

// addTombstone records a tombstone created by this entry.
func (h *history) addTombstone(stone *Tombstone) {
	if h.tombstoneBytes == nil {
		h.tombstoneBytes = map[[2]string]int{}
	}
	h.tombstoneBytes[[2]string{stone.Table, stone.Key}] = len(stone.Last)
}

// unmirrored returns the encoding of an object that is about to be removed, or an empty value if the mirror does not
// need the object's last state.
func (t *tx) unmirrored(tbl string, o any) []byte {
	var ix Indexes
	switch o := o.(type) {
	case *Project:
		ix = o.Indexes
	case *Deployment:
		ix = o.Indexes
	case *Node:
		ix = o.Indexes
	case *Repair:
		ix = o.Indexes
	default:
		return nil // this type is not mirrored
	}
	if m := t.state().Mirror(); m == nil || ix.ModifyIndex <= m.Applied {
		return nil
	}
	return encode(o)
}

// waits reports whether the entry at index has yet to be mirrored.
func (m *Mirrored) waits(index uint64) bool { return m != nil && index > m.Applied }

// trimHistory prunes the oldest tombstones, events and audit records beyond the limits, and counts those that the
// mirror missed. A backlog is pruned in batches, so that no entry is slow when the mirror returns after a long outage.
func (t *tx) trimHistory() {
	m := t.state().Mirror()
	t.trimTombstones(m)
	t.trimTimelines(m)
	t.trimAudit(m)
	if t.overflow > 0 && m != nil {
		c := *m
		c.Overflow, c.OverflowIndex = c.Overflow+t.overflow, t.index
		put(t, tableMirror, &c, &c.Indexes)
	}
}

func (t *tx) trimTombstones(m *Mirrored) {
	count := &t.f.tombstones
	for _, bytes := range t.tombstoneBytes {
		count.add(1, bytes)
	}
	for _, stone := range t.oldestTombstones(m) {
		if err := t.txn.Delete(tableTombstones, stone); err != nil {
			panic(err) // cannot fail: the object is in the table
		}
		count.add(-1, -len(stone.Last))
		t.missed(m, stone)
	}
	for _, stone := range t.oldestHolding(m) {
		c := *stone
		c.Last = nil
		if err := t.txn.Insert(tableTombstones, &c); err != nil { // bypass put, which would overwrite the log index of the removal
			panic(err) // cannot fail: the object is in the table
		}
		count.add(0, -len(stone.Last))
		t.missed(m, stone)
	}
}

// oldestTombstones returns the tombstones to prune.
func (t *tx) oldestTombstones(m *Mirrored) (oldest []*Tombstone) {
	excess := t.f.tombstones.number - keepTombstones
	if excess <= 0 {
		return nil
	}
	for stone := range all[Tombstone](t.state(), tableTombstones) {
		left := excess - len(oldest)
		waits := m.waits(stone.ModifyIndex) && left <= (waitTimes-1)*keepTombstones
		if left == 0 || waits || len(oldest) == maxTrim+len(t.tombstoneBytes) {
			break
		}
		oldest = append(oldest, stone)
	}
	return oldest
}

// oldestHolding returns the tombstones whose saved objects should be dropped: a batch of tombstones that are already
// mirrored, and as many unmirrored tombstones as needed to stay within the size limit.
func (t *tx) oldestHolding(m *Mirrored) (oldest []*Tombstone) {
	over := t.f.tombstones.bytes - waitBytes
	if t.f.tombstones.bytes == 0 {
		return nil
	}
	for stone := range walk[Tombstone](t.txn.Get(tableTombstones, byHeld+"_prefix", []byte(nil))) {
		if over <= 0 && (m.waits(stone.ModifyIndex) || len(oldest) == maxTrim) {
			break
		}
		oldest = append(oldest, stone)
		over -= len(stone.Last)
	}
	return oldest
}

// missed counts a tombstone whose saved object the mirror will never receive.
func (t *tx) missed(m *Mirrored, stone *Tombstone) {
	if len(stone.Last) > 0 && m.waits(stone.ModifyIndex) {
		t.overflow++
	}
}

func (t *tx) trimAudit(m *Mirrored) {
	audit := &t.f.audit
	for _, a := range t.audits {
		audit.append(a)
	}
	audit.trim(func(newest *Audit, left int) bool {
		return left >= keepAudit && (!m.waits(newest.Index) || left >= waitTimes*keepAudit)
	}, func(a *Audit) {
		if m.waits(a.Index) {
			t.overflow++
		}
	})
}
