package fsm

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
)

// entry applies an entry that runs fn.
func (m *machine) entry(fn func(x *tx)) {
	m.index++
	m.f.mu.Lock()
	defer m.f.mu.Unlock()
	x := m.f.begin(m.index, m.term)
	fn(x)
	x.commit()
	m.f.publish(m.index)
}

// flood creates tombstones, several hundred per entry.
func (m *machine) flood(n int) {
	for ; n > 0; n -= 500 {
		m.entry(func(x *tx) {
			for i := range min(n, 500) {
				stone := &Tombstone{Table: tableBlobs, Key: fmt.Sprint(i)}
				x.addTombstone(stone)
				put(x, tableTombstones, stone, &stone.Indexes)
			}
		})
	}
}

// bulk applies an entry that drops a project of the given size, and returns the size of its tombstone.
func (m *machine) bulk(name string, size int) int {
	p := &Project{Name: name, Metadata: map[string]string{"x": strings.Repeat("x", size)}}
	m.entry(func(x *tx) {
		put(x, tableProjects, p, &p.Indexes)
		drop(x, tableProjects, p.Name, p)
	})
	return len(encode(p))
}

// project creates a project with a unique name.
func (m *machine) project() string {
	m.t.Helper()
	name := fmt.Sprint("p", m.index)
	m.ok(ProjectCreate{Name: name})
	return name
}

// A State includes everything up to its index and nothing later, even while entries are being applied.
func TestStateIsOfExactlyItsIndex(t *testing.T) {
	m := three(t)
	m.ok(ProjectCreate{Name: "blog"})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for m.index < 1000 {
			m.ok(ProjectUpdate{Name: "blog", Metadata: map[string]string{"at": fmt.Sprint(m.index + 1)}})
		}
	}()
	looked := 0
	for {
		s := m.f.State()
		if at := s.Project("blog").ModifyIndex; at != s.Index {
			t.Fatalf("the state of entry %d has what entry %d put", s.Index, at)
		}
		looked++
		select {
		case <-done:
			if looked < 100 {
				t.Errorf("looked only %d times", looked)
			}
			return
		default:
		}
	}
}

func TestAuditWaitsForTheMirror(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	m.ok(MirrorReport{})
	fill := func(n int) {
		for ; n > 0; n -= 100 {
			m.entry(func(x *tx) {
				for range 100 {
					x.audits = append(x.audits, Audit{Index: m.index, Action: "test"})
				}
			})
		}
	}
	fill(2 * keepAudit)
	if got := m.f.AuditSince(0); len(got) <= 2*keepAudit || got[0].Action != "cluster.init" || m.f.AuditFrom() > got[0].Index {
		t.Errorf("of what the mirror does not have %d are left, of entries after %d", len(got), m.f.AuditFrom())
	}
	newest := m.f.Audit(1)[0]
	if got := m.f.AuditSince(newest.Index - 1); len(got) != 100 || got[0].Index != newest.Index || len(m.f.AuditSince(newest.Index)) != 0 {
		t.Errorf("the newest entry has %d", len(got))
	}
	fill((waitTimes - 2) * keepAudit)
	kept := m.f.audit.len()
	if kept > waitTimes*keepAudit+ringChunk || kept < waitTimes*keepAudit-ringChunk {
		t.Errorf("%d are kept", kept)
	}
	fill(2 * ringChunk)
	if got := m.state().Mirror(); got.Overflow == 0 || int(got.Overflow)%ringChunk != 0 {
		t.Errorf("past the bounds the mirror is %+v", got)
	}
	from := m.f.AuditFrom()
	if all := m.f.AuditSince(0); from == 0 || all[0].Index > from || m.f.AuditSince(from)[0].Index != from+1 {
		t.Errorf("after entry %d all are said to be there", from)
	}
	m.ok(MirrorReport{Applied: m.index})
	m.ok(Checkpoint{})
	if kept := m.f.audit.len(); kept > keepAudit+ringChunk || kept < keepAudit {
		t.Errorf("of what the mirror has %d are kept", kept)
	}
}

func TestTombstonesWaitForTheMirror(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	m.ok(MirrorReport{Applied: m.index})
	began := m.index
	m.flood(2 * keepTombstones)
	if s := m.state(); s.tombstones != 2*keepTombstones || s.TombstonesFrom() > began+1 || count(s.TombstonesSince(began)) != s.tombstones {
		t.Errorf("%d tombstones are kept, of entries after %d", s.tombstones, s.TombstonesFrom())
	}
	m.bulk("first", 10)
	m.flood((waitTimes-2)*keepTombstones + 4000)
	s := m.state()
	if s.tombstones != waitTimes*keepTombstones || s.TombstonesFrom() < began || s.Mirror().Overflow != 0 {
		t.Errorf("past the bounds %d are kept, of entries after %d; lost %d", s.tombstones, s.TombstonesFrom(), s.Mirror().Overflow)
	}
	m.flood(2 * keepTombstones)
	if s := m.state(); s.Mirror().Overflow != 1 || s.tombstones != waitTimes*keepTombstones || m.f.tombstones.bytes != 0 {
		t.Errorf("with %d tombstones and %d bytes the mirror is %+v", s.tombstones, m.f.tombstones.bytes, s.Mirror())
	}
	m.ok(MirrorReport{Applied: m.index})
	for range waitTimes * keepTombstones / maxTrim {
		m.ok(Checkpoint{})
	}
	if s := m.state(); s.tombstones != keepTombstones || count(s.TombstonesSince(0)) != keepTombstones {
		t.Errorf("%d are kept in the end", s.tombstones)
	}
}

// The total size of the objects in tombstones is bounded.
func TestRemovedObjectsWaitWithinBounds(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	m.ok(MirrorReport{Applied: m.index})
	const size = waitBytes / 16
	n := 0
	for one := m.bulk("p", size); (n+2)*one <= waitBytes; n++ {
		m.bulk(fmt.Sprint("p", n), size)
	}
	if m.f.tombstones.bytes < n*size || m.state().Mirror().Overflow != 0 {
		t.Fatalf("%d bytes wait, %d are lost", m.f.tombstones.bytes, m.state().Mirror().Overflow)
	}
	m.bulk("last", 2*size)
	if got := m.state().Mirror(); m.f.tombstones.bytes > waitBytes || got.Overflow != 2 || got.OverflowIndex != m.index {
		t.Errorf("%d bytes wait, the mirror is %+v", m.f.tombstones.bytes, got)
	}
	if held := m.held(); held.bytes != m.f.tombstones.bytes || m.state().tombstones != n+2 {
		t.Errorf("%d bytes are held, %d counted", held.bytes, m.f.tombstones.bytes)
	}
}

// held returns the number and total size of the tombstones that hold an object.
func (m *machine) held() (y tally) {
	for stone := range m.state().TombstonesSince(0) {
		if len(stone.Last) > 0 {
			y.add(1, len(stone.Last))
		}
	}
	return y
}

// When a mirror returns after a long outage, the backlog is freed over several entries.
func TestHeldItemsAreReleasedInBatches(t *testing.T) {
	testtier.Slow(t)
	for name, end := range map[string]func(m *machine){
		"the mirror has it": func(m *machine) { m.ok(MirrorReport{Applied: m.index}) },
		"there is none":     func(m *machine) { m.ok(MirrorForget{}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := three(t)
			m.ok(MirrorReport{Applied: m.index})
			const number = 3*maxTrim + 500
			m.entry(func(x *tx) {
				for i := range number {
					p := &Project{Name: fmt.Sprint("p", i)}
					put(x, tableProjects, p, &p.Indexes)
					drop(x, tableProjects, p.Name, p)
				}
			})
			end(m)
			for left := number - maxTrim; left > 0; left -= maxTrim {
				if held := m.held(); held.number != left || held.bytes != m.f.tombstones.bytes {
					t.Fatalf("%+v is held, want %d; %d bytes are counted", held, left, m.f.tombstones.bytes)
				}
				m.ok(Checkpoint{})
			}
			if held := m.held(); held.number != 0 || m.f.tombstones != (tally{number: number}) {
				t.Errorf("%+v is held in the end, %+v counted", held, m.f.tombstones)
			}
			if got := m.state().Mirror(); got != nil && got.Overflow != 0 {
				t.Errorf("nothing was lost, and the mirror is %+v", got)
			}
		})
	}
}
