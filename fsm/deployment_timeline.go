package fsm

import (
	"cmp"
	"slices"
)

// maxEvents bounds a deployment's timeline: the first events and the newest are kept.
const maxEvents = 200

// eventBytes is the estimated memory size of an event, excluding its text.
const eventBytes = 100

// WholeTimeline reports whether Events is complete. The middle of a long timeline is dropped.
func (d *Deployment) WholeTimeline() bool { return len(d.Events) < maxEvents }

// excess returns the middle of a timeline: the events that are retained only for the mirror.
func (d *Deployment) excess() []Event {
	if d == nil || len(d.Events) <= maxEvents {
		return nil
	}
	return d.Events[maxEvents/2 : len(d.Events)-maxEvents/2]
}

// count adds each event to the tally n times.
func (y *tally) count(events []Event, n int) {
	for i := range events {
		y.add(n, n*(eventBytes+len(events[i].Node)+len(cmp.Or(events[i].Coded, events[i].Message))))
	}
}

// cut drops events from the middle of a full timeline to make room for a new one. It keeps unmirrored events if the
// limits allow.
func (t *tx) cut(events []Event) []Event {
	const at = maxEvents / 2
	excess := len(events) - maxEvents + 1
	m := t.state().Mirror()
	n := 0
	for n < excess && !m.waits(events[at+n].Index) {
		n++
	}
	if over := len(events) - n - waitTimes*maxEvents + 1; over > 0 {
		t.overflow += uint64(over)
		n += over
	}
	return slices.Delete(slices.Clone(events), at, at+n)
}

// trimTimelines drops the middle of long timelines, least recently modified first. It trims a batch of timelines that
// are already mirrored, because they may never get another event that would trim them. It also trims as many unmirrored
// timelines as needed to stay within the total size limit.
func (t *tx) trimTimelines(m *Mirrored) {
	t.countExcess()
	for _, d := range t.oldestLong(m) {
		excess := d.excess()
		t.f.timelines.count(excess, -1)
		for i := range excess {
			if m.waits(excess[i].Index) {
				t.overflow++
			}
		}
		c := *d
		c.Events = slices.Concat(d.Events[:maxEvents/2], d.Events[len(d.Events)-maxEvents/2:])
		if err := t.txn.Insert(tableDeployments, &c); err != nil { // bypass put, so that trimming does not change ModifyIndex
			panic(err) // cannot fail: the object is in the table
		}
	}
}

// countExcess updates the tally with this entry's changes to long timelines.
func (t *tx) countExcess() {
	before, had := &State{txn: t.view.before}, t.f.timelines.number > 0
	for k, o := range t.view.fresh {
		if k.table != tableDeployments {
			continue
		}
		d, _ := o.(*Deployment) // nil if the deployment was removed
		t.f.timelines.count(d.excess(), 1)
		if had {
			t.f.timelines.count(before.Deployment(k.id).excess(), -1)
		}
	}
}

// oldestLong returns the deployments whose timelines should be trimmed.
func (t *tx) oldestLong(m *Mirrored) (oldest []*Deployment) {
	if t.f.timelines.number == 0 {
		return nil
	}
	over := tally{bytes: t.f.timelines.bytes - waitBytes}
	for d := range walk[Deployment](t.txn.Get(tableDeployments, byLong+"_prefix", []byte(nil))) {
		if over.bytes <= 0 && (m.waits(d.ModifyIndex) || len(oldest) == pruneBatch) {
			break
		}
		oldest = append(oldest, d)
		over.count(d.excess(), -1)
	}
	return oldest
}
