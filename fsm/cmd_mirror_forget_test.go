package fsm

import (
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// Once the mirror is forgotten, history is retained as if there had never been one.
func TestMirrorForget(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	m.refuse(errs.NotFound, MirrorForget{})
	m.ok(MirrorReport{})
	id := m.start(1, "blog")
	for range 3 * maxEvents {
		m.touch(id)
	}
	m.create(2, "gone")
	m.ok(ProjectDelete{Name: "gone"})
	m.flood(keepTombstones + 500)
	if n := m.f.tombstones; n.number < keepTombstones+500 || n.bytes == 0 {
		t.Errorf("%+v tombstones wait for the mirror", n)
	}
	m.ok(MirrorForget{})
	if a := m.f.Audit(1)[0]; m.state().Mirror() != nil || a.Action != "mirror.forget" || a.Actor != "alice" {
		t.Errorf("there is %+v, the newest audit record is %+v", m.state().Mirror(), a)
	}
	m.touch(id)
	if n := m.f.tombstones; n.number != keepTombstones || n.bytes != 0 || len(m.deployment(id).Events) != maxEvents {
		t.Errorf("%+v tombstones and %d events are kept", n, len(m.deployment(id).Events))
	}
	m.ok(ProjectDelete{Name: m.project()})
	if m.f.tombstones.bytes != 0 {
		t.Error("a removed object waits for nothing")
	}
}
