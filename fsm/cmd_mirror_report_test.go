package fsm

import (
	"testing"

	"kontiki/errs"
)

func TestMirrorReport(t *testing.T) {
	m := three(t)
	if m.state().Mirror() != nil {
		t.Fatal("a cluster without a mirror has one")
	}
	m.ok(MirrorReport{})
	at := m.index
	if got := m.state().Mirror(); got.Freed != at { // nothing was retained for the mirror before
		t.Errorf("the first report makes %+v", got)
	}
	m.ok(MirrorReport{Applied: at})
	got := m.state().Mirror()
	if got.Applied != at || got.At == 0 || got.Overflow != 0 || got.CreateIndex != at || got.ModifyIndex != m.index {
		t.Errorf("the mirror is %+v", got)
	}
	m.refuse(errs.StaleReport, MirrorReport{Applied: at - 1})
	m.refuse(errs.BadCommand, MirrorReport{Applied: m.index + 1})
	m.ok(MirrorReport{Applied: at}) // reporting no progress is not an error
	m.ok(MirrorReport{Applied: 2, Reset: true})
	if got := m.state().Mirror(); got.Applied != 2 || got.CreateIndex != at || got.Freed != at {
		t.Errorf("a mirror that begins anew is %+v", got)
	}
}

// A tombstone holds a removed object's last state until the mirror has it.
func TestTombstonesHoldWhatIsNotMirrored(t *testing.T) {
	m := three(t)
	m.activate(1, "old")
	m.ok(MirrorReport{Applied: m.index})
	began := m.index
	m.create(2, "blog")
	m.ok(ProjectDelete{Name: "blog"})
	gone := m.index
	m.ok(ProjectDelete{Name: "old"})
	got := map[string]any{}
	for stone := range m.state().TombstonesSince(began) {
		o, err := stone.Removed()
		if err != nil {
			t.Fatal(err)
		}
		got[stone.Table+" "+stone.Key] = o
	}
	if d, ok := got["deployments "+nth(2)].(*Deployment); !ok || d.Status != StatusQueued || len(d.Events) == 0 || d.Project != "blog" {
		t.Errorf("of the deployment there is %+v", got["deployments "+nth(2)])
	}
	if p, ok := got["projects blog"].(*Project); !ok || p.NextNumber != 2 {
		t.Errorf("of the project there is %+v", got["projects blog"])
	}
	if len(got) != 4 || got["deployments "+nth(1)] != nil || got["projects old"] != nil {
		t.Errorf("%+v was removed; what is mirrored is kept once more", got)
	}
	m.ok(MirrorReport{Applied: gone})
	for stone := range m.state().TombstonesSince(0) {
		if len(stone.Last) > 0 || stone.ModifyIndex == m.index {
			t.Errorf("%s %s is mirrored and still holds %d bytes, of entry %d", stone.Table, stone.Key, len(stone.Last), stone.ModifyIndex)
		}
	}
	if m.f.tombstones.bytes != 0 || m.state().Mirror().Overflow != 0 {
		t.Errorf("%d bytes are counted, %d things lost", m.f.tombstones.bytes, m.state().Mirror().Overflow)
	}
}

func TestTombstoneOfNoTable(t *testing.T) {
	if _, err := (&Tombstone{Table: "x", Last: []byte{0xf6}}).Removed(); errs.CodeOf(err) != errs.Internal {
		t.Errorf("a tombstone of no table gives %v", err)
	}
	if _, err := (&Tombstone{Table: tableNodes, Last: []byte{0xff}}).Removed(); errs.CodeOf(err) != errs.BadCommand {
		t.Errorf("a damaged one gives %v", err)
	}
}

// This state predates the record of what was freed. A mirror that was since restored to an earlier index lacks the
// entries in between.
func TestMirrorRewoundToAnOlderState(t *testing.T) {
	m := three(t)
	m.activate(1, "blog")
	m.ok(MirrorReport{Applied: m.index})
	older := m.f.begin(m.index+1, 1)
	c := *m.state().Mirror()
	c.Freed = 0
	put(older, tableMirror, &c, &c.Indexes)
	older.commit()
	m.index++
	m.ok(MirrorReport{Applied: 2, Reset: true})
	if got := m.state().Mirror(); got.Freed != c.Applied {
		t.Errorf("%+v, wanted that all up to %d was freed", got, c.Applied)
	}
}
