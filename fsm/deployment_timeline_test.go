package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kontiki/internal/base/testtier"
)

// touch adds a line to a deployment's timeline.
func (m *machine) touch(id string) {
	m.t.Helper()
	m.lengthen(id, 1, "line")
}

// lengthen adds lines to a deployment's timeline, in one entry.
func (m *machine) lengthen(id string, lines int, text string) {
	m.t.Helper()
	c := m.deployment(id).clone()
	m.entry(func(x *tx) {
		for range lines {
			x.event(c, "", eventReason, text)
		}
		put(x, tableDeployments, c, &c.Indexes)
	})
}

// counted checks that the running totals match the actual timelines.
func (m *machine) counted() tally {
	m.t.Helper()
	var y tally
	for d := range m.state().Deployments("") {
		y.count(d.excess(), 1)
	}
	if y != m.f.timelines {
		m.t.Errorf("%+v waits in timelines, %+v is counted", y, m.f.timelines)
	}
	return y
}

func TestEventsWaitForTheMirror(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	m.ok(MirrorReport{Applied: m.index})
	first := m.deployment(id).Events[0]
	for range 2 * maxEvents {
		m.touch(id)
	}
	if n := len(m.deployment(id).Events); n <= 2*maxEvents {
		t.Errorf("of the events that the mirror does not have some are gone: %d are left", n)
	}
	half := m.deployment(id).Events[maxEvents].Index
	m.ok(MirrorReport{Applied: half})
	m.touch(id)
	waiting := 0
	for i, e := range m.deployment(id).Events {
		if e.Index > half {
			waiting++
		} else if i > maxEvents/2 {
			t.Errorf("event %d of entry %d is mirrored and still kept", i, e.Index)
		}
	}
	if want := int(m.index - half - 1); waiting != want { // every entry except the report added one
		t.Errorf("%d events wait for the mirror, want %d", waiting, want)
	}
	m.ok(MirrorReport{Applied: m.index})
	m.touch(id)
	if e := m.deployment(id).Events; len(e) != maxEvents || e[0] != first || e[len(e)-1].Index != m.index {
		t.Errorf("%d events are left, the first is %+v", len(e), e[0])
	}
	if got := m.state().Mirror(); got.Overflow != 0 {
		t.Errorf("nothing was lost, and the mirror is %+v", got)
	}
}

func TestEventsWaitWithinBounds(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	id := m.start(1, "blog")
	m.ok(MirrorReport{Applied: m.index})
	began := len(m.deployment(id).Events)
	for range waitTimes*maxEvents - began {
		m.touch(id)
	}
	if got := m.state().Mirror(); got.Overflow != 0 {
		t.Fatalf("within the bounds %d are lost", got.Overflow)
	}
	m.touch(id)
	m.touch(id)
	if got := m.state().Mirror(); got.Overflow != 2 || got.OverflowIndex != m.index || len(m.deployment(id).Events) != waitTimes*maxEvents {
		t.Errorf("the mirror is %+v, %d events are kept", got, len(m.deployment(id).Events))
	}
}

// A finished deployment's timeline gets no new events, but those retained for the mirror are still freed, a few
// deployments per entry. Nothing else in the deployments changes.
func TestFinishedEventsArePrunedOnceMirrored(t *testing.T) {
	testtier.Slow(t)
	for name, end := range map[string]func(m *machine){
		"the mirror has them": func(m *machine) { m.ok(MirrorReport{Applied: m.index}) },
		"there is none":       func(m *machine) { m.ok(MirrorForget{}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := three(t)
			m.ok(MirrorReport{Applied: m.index})
			const number = 2*pruneBatch + 1
			for n := 1; n <= number; n++ {
				m.lengthen(m.start(n, fmt.Sprint("p", n)), 3*maxEvents, "line")
			}
			was := m.deployment(nth(1))
			if y := m.counted(); y.number < number*2*maxEvents {
				t.Fatalf("only %+v waits", y)
			}
			end(m)
			for left := number - pruneBatch; left > 0; left -= pruneBatch {
				if y := m.counted(); y.number/left != len(was.Events)-maxEvents {
					t.Errorf("%+v waits, of %d deployments", y, left)
				}
				m.ok(Checkpoint{})
			}
			if y := m.counted(); y != (tally{}) {
				t.Errorf("%+v waits in the end", y)
			}
			is := m.deployment(nth(1))
			if is.Indexes != was.Indexes || is.WholeTimeline() || len(is.Events) != maxEvents || is.Events[0] != was.Events[0] ||
				is.Events[maxEvents-1] != was.Events[len(was.Events)-1] {
				t.Errorf("of deployment 1 %d events are left, of entry %d", len(is.Events), is.ModifyIndex)
			}
			if got := m.state().Mirror(); got != nil && got.Overflow != 0 {
				t.Errorf("nothing was lost, and the mirror is %+v", got)
			}
		})
	}
}

// The events retained for the mirror are limited in total, not only per timeline. Excess events are dropped and
// counted, starting with the least recently changed timelines.
func TestEventsOfAllDeploymentsWaitWithinBounds(t *testing.T) {
	testtier.Slow(t)
	m := three(t)
	m.ok(MirrorReport{Applied: m.index})
	const number, each = 16, 300
	text := strings.Repeat("x", waitBytes/each/number-eventBytes)
	for n := 1; n <= number; n++ {
		m.start(n, fmt.Sprint("p", n))
		m.lengthen(nth(n), maxEvents, "line") // so that the text is in the middle
		m.lengthen(nth(n), each-5, text)
		m.lengthen(nth(n), maxEvents/2, "line")
	}
	if y := m.counted(); y.bytes > waitBytes || m.state().Mirror().Overflow != 0 {
		t.Fatalf("%+v waits, %d is lost", y, m.state().Mirror().Overflow)
	}
	m.touch(nth(1)) // so that the second is the oldest
	lost := len(m.deployment(nth(2)).excess())
	m.lengthen(nth(number), each/2, text)
	m.lengthen(nth(number), maxEvents/2, "line")
	got := m.state().Mirror()
	if y := m.counted(); y.bytes > waitBytes || int(got.Overflow) != lost || got.OverflowIndex < m.index-1 {
		t.Errorf("%+v waits, the mirror is %+v; %d are lost", y, got, lost)
	}
	for n := 1; n <= number; n++ {
		if short := m.deployment(nth(n)).excess() == nil; short != (n == 2) {
			t.Errorf("of deployment %d %d events are left", n, len(m.deployment(nth(n)).Events))
		}
	}
	var snapshot bytes.Buffer
	if _, err := m.f.Snapshot().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	again := New()
	if err := again.Restore(&snapshot); err != nil || again.timelines != m.f.timelines {
		t.Errorf("after a restore %+v is counted, before it was %+v; %v", again.timelines, m.f.timelines, err)
	}
	m.ok(DeploymentCancel{ID: nth(number)})
	m.ok(ProjectDelete{Name: fmt.Sprint("p", number)})
	m.counted()
}

// Whatever happens to long timelines, retained events are counted correctly, and so is every dropped event that the
// mirror lacks.
func TestLongTimelinesAreCountedRight(t *testing.T) {
	testtier.Slow(t)
	rapid.Check(t, func(rt *rapid.T) {
		m := three(t)
		m.ok(MirrorReport{Applied: m.index})
		made, had := 0, map[string]map[uint64]int{} // events by deployment and entry
		for range 25 {
			n := rapid.IntRange(1, 4).Draw(rt, "deployment")
			switch id := nth(n); rapid.IntRange(0, 9).Draw(rt, "what") {
			case 0:
				m.ok(MirrorReport{Applied: m.index - uint64(rapid.IntRange(0, min(9, int(m.index))).Draw(rt, "behind")), Reset: true})
				had = map[string]map[uint64]int{} // more may have been reported earlier
			case 1:
				if m.state().Project(fmt.Sprint("p", n)) != nil {
					m.ok(DeploymentCancel{ID: id})
					m.ok(ProjectDelete{Name: fmt.Sprint("p", n)})
				}
			case 2:
				m.ok(Checkpoint{})
			default:
				if made < n {
					made++
					m.start(made, fmt.Sprint("p", made))
				} else if m.state().Deployment(id) != nil {
					lines := rapid.IntRange(1, 2*maxEvents).Draw(rt, "lines")
					m.lengthen(id, lines, "line")
					if had[id] == nil {
						had[id] = map[uint64]int{}
					}
					had[id][m.index] = lines
				}
			}
			checkTimelines(rt, m, had)
		}
	})
}

func checkTimelines(t *rapid.T, m *machine, had map[string]map[uint64]int) {
	m.counted()
	if held := m.held(); held.bytes != m.f.tombstones.bytes {
		t.Fatalf("%+v is held, %+v is counted", held, m.f.tombstones)
	}
	mirror, lost := m.state().Mirror(), 0
	for d := range m.state().Deployments("") {
		if len(d.Events) > waitTimes*maxEvents {
			t.Fatalf("deployment %s has %d events", d.ID, len(d.Events))
		}
		there := map[uint64]int{}
		for _, e := range d.Events {
			there[e.Index]++
		}
		for index, lines := range had[d.ID] {
			if mirror.waits(index) {
				lost += lines - there[index]
			}
		}
	}
	if lost > int(mirror.Overflow) {
		t.Fatalf("%d events are lost, and %d are counted", lost, mirror.Overflow)
	}
}
