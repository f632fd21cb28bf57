package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kontiki/internal/base/testtier"
)

// rows is a simulated mirror's copy of all deployments that ever existed.
type rows struct {
	applied uint64
	last    map[string]string   // by deployment
	events  map[string][]string // by deployment, in order
	audit   []string
}

func newRows() *rows { return &rows{last: map[string]string{}, events: map[string][]string{}} }

// follow copies the changes and removals since the last call.
func (r *rows) follow(t *rapid.T, f *FSM) {
	s := f.State()
	if from := s.TombstonesFrom(); from > r.applied {
		t.Fatalf("tombstones are there from entry %d, and the mirror is at %d", from, r.applied)
	}
	for stone := range s.TombstonesSince(r.applied) {
		o, err := stone.Removed()
		if err != nil {
			t.Fatal(err)
		}
		if d, ok := o.(*Deployment); ok {
			r.take(d)
		}
	}
	for d := range s.DeploymentsSince(r.applied) {
		r.take(d)
	}
	for _, a := range f.AuditSince(r.applied) {
		r.audit = append(r.audit, fmt.Sprint(a))
	}
	r.applied = s.Index
}

func (r *rows) take(d *Deployment) {
	r.last[d.ID] = string(encode(d))
	for _, e := range d.Events {
		if e.Index > r.applied {
			r.events[d.ID] = append(r.events[d.ID], fmt.Sprint(e))
		}
	}
}

// Whatever happens between two polls, the mirror gets every event and the final state of every deployment, just like
// one that polls after each entry.
func TestTheMirrorMissesNothing(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		m := busy(t)
		w := &world{T: rt, f: m.f, serial: serial{1000}, created: 3}
		always, mirror := newRows(), newRows()
		look := func() {
			mirror.follow(rt, m.f)
			m.send(w.stamp(MirrorReport{Applied: mirror.applied}))
			always.follow(rt, m.f)
		}
		always.follow(rt, m.f)
		look()
		for range rapid.SampledFrom([]int{20, 60, 120}).Draw(rt, "entries") {
			c := w.command()
			if strings.HasPrefix(string(c.Kind), "mirror.") {
				continue // it refers to a different mirror
			}
			if c = w.often(c); rapid.IntRange(0, 9).Draw(rt, "look") == 0 {
				look()
			}
			m.send(c)
			always.follow(rt, m.f)
		}
		look()
		mirror.follow(rt, m.f)
		if !maps.Equal(mirror.last, always.last) {
			rt.Fatalf("the mirror has %d deployments or other ones, there were %d", len(mirror.last), len(always.last))
		}
		if !maps.EqualFunc(mirror.events, always.events, slices.Equal) || !slices.Equal(mirror.audit, always.audit) {
			rt.Fatalf("the mirror has the events\n%v\nthere were\n%v", mirror.events, always.events)
		}
		if got := m.state().Mirror(); got.Overflow != 0 {
			rt.Fatalf("%d things were dropped unmirrored", got.Overflow)
		}
	})
}

// often replaces some commands with a project deletion, which removes many objects at once.
func (w *world) often(c Command) Command {
	if rapid.IntRange(0, 14).Draw(w.T, "delete") > 0 {
		return c
	}
	p := someProjects.Draw(w.T, "project to delete")
	for d := range w.f.State().DeploymentsOf(p, 0) {
		if d.Status == StatusRunning {
			return w.stamp(DeploymentCancel{ID: d.ID})
		}
	}
	return w.stamp(ProjectDelete{Name: p})
}
