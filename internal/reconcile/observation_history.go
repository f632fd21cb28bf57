package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// Watch measures how long conditions have lasted and remembers the nodes' reports. The zero value is ready to use. It
// is not safe for concurrent use.
type Watch struct {
	booted   time.Time // see Config.Booted
	progress map[string]seen
	steps    map[StepID]time.Time
	outages  map[StepID]Outage
	failures map[InstanceID]*record
	restarts map[InstanceID]Restarts
	reverts  map[InstanceID]bool  // see trackReverts
	failing  map[string]time.Time // when each node's inventory requests started to fail
	complete map[string]map[string]bool
	stopped  map[InstanceID]bool // see Known.Interrupted
	zombies  map[string][]inventory.Zombie
	hosts    map[string]placement.Host
	drains   map[string]time.Time
	leaves   map[string]time.Time
	requests map[string]request
	renewals map[string]seen // the last renewal of each node's lease
	rejected map[string]Rejections
}

// request is the time of the last request to an on-demand deployment, both in log time and on this leader's clock.
type request struct {
	at    fsm.Time
	since time.Time
}

type seen struct {
	index uint64 // modify index of the last change that counts as progress
	since time.Time
}

// Observe returns the observation at time now.
func (w *Watch) Observe(s *fsm.State, now time.Time) Observation {
	o := Observation{Now: fsm.Time(now.UnixMilli()), Idle: map[string]time.Duration{}, InStep: map[StepID]time.Duration{}, Outages: map[StepID]Outage{}}
	progress, steps, outages := map[string]seen{}, map[StepID]time.Time{}, map[StepID]Outage{}
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if d.WaitingFor != "" {
			continue // waiting for another service does not count as being stuck
		}
		at, ok := w.progress[d.ID]
		if !ok || at.index != d.ModifyIndex {
			at = seen{index: d.ModifyIndex, since: now}
		}
		progress[d.ID] = at
		o.Idle[d.ID] = now.Sub(at.since)
		for i := range d.Steps {
			step := &d.Steps[i]
			if step.Phase != d.Phase {
				continue
			}
			id := StepID{d.ID, step.Phase, step.Node, step.Attempt, step.State}
			since, ok := w.steps[id]
			if !ok {
				since = now
			}
			steps[id] = since
			o.InStep[id] = now.Sub(since)
			if x := w.outage(d, step, since, now, s.Settings().StuckAfter(d.Phase).Std()); x != (Outage{}) {
				outages[stepOf(d, step)], o.Outages[stepOf(d, step)] = x, x
			}
		}
	}
	w.progress, w.steps, w.outages = progress, steps, outages
	o.Draining = matchDurations(s, &w.drains, now, func(n *fsm.Node) bool { return n.Drain == fsm.NodeDraining })
	o.Leaving = matchDurations(s, &w.leaves, now, func(n *fsm.Node) bool { return n.State == fsm.NodeLeaving })
	o.SinceRequest, o.LeaseSilent = w.sinceRequest(s, now), w.leaseSilence(s, now)
	for n := range s.Nodes() {
		// Forget what the node last reported, because that may no longer be true when it returns.
		if !polled(s, n) {
			delete(w.complete, n.ID)
			delete(w.failing, n.ID)
			if h, known := w.hosts[n.ID]; known {
				h.ResetDowntime()
				w.hosts[n.ID] = h
			}
		}
	}
	w.trackReverts(s)
	o.Known = Known{Failures: w.recentFailures(s, now), Restarts: w.restarts, Complete: w.complete, Interrupted: w.stopped, Zombies: w.zombies, Hosts: w.hosts}
	maps.DeleteFunc(w.rejected, func(id string, _ Rejections) bool { d := s.Deployment(id); return d == nil || !d.AwaitsPlacement() })
	o.Rejected = w.rejected
	o.Unanswered = map[string]bool{}
	for node, since := range w.failing {
		o.Unanswered[node] = now.Sub(since) >= s.Settings().NodeLost.Std()
	}
	return o
}

// unanswered records that a node failed to report.
func (w *Watch) unanswered(node string, now time.Time) {
	if w.failing == nil {
		w.failing = map[string]time.Time{}
	}
	if _, known := w.failing[node]; !known {
		w.failing[node] = now
	}
}

// matchDurations returns, for each node that matches the predicate, how long it has matched. It keeps the start times
// in seen.
func matchDurations(s *fsm.State, seen *map[string]time.Time, now time.Time, so func(*fsm.Node) bool) map[string]time.Duration {
	all, out := map[string]time.Time{}, map[string]time.Duration{}
	for n := range s.Nodes() {
		if !so(n) {
			continue
		}
		since, ok := (*seen)[n.ID]
		if !ok {
			since = now
		}
		all[n.ID], out[n.ID] = since, now.Sub(since)
	}
	*seen = all
	return out
}

// sinceRequest returns the time since the last request to each on-demand deployment. A leader's first call computes
// that time from the log's timestamps, and so compares the clocks of two nodes. Later calls use only this leader's
// clock.
func (w *Watch) sinceRequest(s *fsm.State, now time.Time) map[string]time.Duration {
	requests, out := map[string]request{}, map[string]time.Duration{}
	for d := range s.OnDemand() {
		x, ok := w.requests[d.ID]
		switch {
		case w.requests == nil:
			x = request{d.WantedAt, now.Add(-fsm.Millis(max(s.LogTime-d.WantedAt, 0)).Std())}
		case !ok || x.at != d.WantedAt:
			x = request{d.WantedAt, now}
		}
		requests[d.ID], out[d.ID] = x, now.Sub(x.since)
	}
	w.requests = requests
	return out
}

// recentFailures returns the failures that still count and forgets old ones. A failure starts to age when the part is
// healthy again and its repair has finished.
func (w *Watch) recentFailures(s *fsm.State, now time.Time) map[InstanceID]map[string]Failures {
	var out map[InstanceID]map[string]Failures
	for id, f := range w.failures {
		for r := range s.PendingRepairs(id.Node) {
			if p := f.parts[partOf(r.Kind, r.Object)]; p != nil && r.Deployment == id.Deployment {
				p.last = now
				if d := s.Deployment(r.Deployment); d != nil && r.Kind == fsm.RepairRestart {
					p.startsBy = now.Add(d.Spec.Health.StartPeriod.Std())
				}
			}
		}
		for name, p := range f.parts {
			if p.wrong {
				p.last = now
			}
			if p.expire(now); p.Count == 0 {
				delete(f.parts, name)
				continue
			}
			if out == nil {
				out = map[InstanceID]map[string]Failures{}
			}
			if out[id] == nil {
				out[id] = map[string]Failures{}
			}
			out[id][name] = Failures{Count: p.Count, Consecutive: p.Consecutive, Since: now.Sub(p.ordered), InStartPeriod: now.Before(p.startsBy)}
		}
	}
	return out
}

func (w *Watch) of(id InstanceID) *record {
	if w.failures == nil {
		w.failures = map[InstanceID]*record{}
	}
	f := w.failures[id]
	if f == nil {
		f = &record{}
		w.failures[id] = f
	}
	return f
}

// inherit loads the recent repairs of earlier leaders from the state, so that the backoff of a failing part survives a
// leader change. The last repair of each part counts as ordered now.
func (w *Watch) inherit(s *fsm.State, now time.Time) {
	// The log time alone would not do, because it lags after a long shutdown.
	age := func(at fsm.Time) time.Duration { return fsm.Millis(max(s.CurrentTime(fsm.TimeOf(now))-at, 0)).Std() }
	var lately []*fsm.Repair
	for r := range s.Repairs() {
		if partOf(r.Kind, r.Object) != "" && age(r.OrderedAt) <= forgetAfter {
			lately = append(lately, r)
		}
	}
	slices.SortFunc(lately, func(a, b *fsm.Repair) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, r := range lately {
		f := w.of(InstanceID{r.Node, r.Deployment})
		name := partOf(r.Kind, r.Object)
		f.repaired(name, now.Add(-age(r.OrderedAt)))
		f.parts[name].last = now.Add(-age(max(r.OrderedAt, r.FinishedAt)))
		f.ordered = now
	}
	for _, f := range w.failures {
		for _, p := range f.parts {
			p.ordered = now
		}
	}
	w.restarts = map[InstanceID]Restarts{}
	for _, live := range []func(func(*fsm.Deployment) bool){s.DeploymentsIn(fsm.StatusActive), s.OwnHostOnly()} {
		for d := range live {
			for _, i := range d.Instances {
				w.inheritInstance(InstanceID{i.Node, d.ID}, i, now)
			}
		}
	}
}

// inheritInstance carries over an instance's restart count and crash loop. If the engine made the restarts, the repairs
// in the state do not show the crash loop, so it is taken from the instance's status. It ends only when this leader has
// observed the recovery itself.
func (w *Watch) inheritInstance(id InstanceID, i fsm.Instance, now time.Time) {
	if r := (Restarts{i.Restarts, i.Run}); r != (Restarts{}) {
		w.restarts[id] = r
	}
	if !i.InCrashLoop() {
		return
	}
	f := w.of(id)
	for _, p := range f.parts {
		if p.Count >= crashLoopFailures {
			return
		}
	}
	f.failed(fsm.ObjectContainer, 0, now).Count = crashLoopFailures
}

// ordered records a committed repair.
func (w *Watch) ordered(b fsm.Body, now time.Time) {
	o, ok := b.(fsm.RepairOrder)
	if !ok {
		return
	}
	switch o.Repair {
	case fsm.RepairPlace, fsm.RepairRestart:
		f := w.of(InstanceID{o.Node, o.Deployment})
		if name := partOf(o.Repair, o.Object); name != "" {
			f.repaired(name, now)
		}
		f.ordered = now
		delete(w.complete[o.Node], o.Deployment)
	case fsm.RepairRemove:
		w.zombies[o.Node] = slices.DeleteFunc(slices.Clone(w.zombies[o.Node]), func(x inventory.Zombie) bool { return objectOf(x) == o.Object })
	}
}

// countRejection records that Apply has rejected a command.
func (w *Watch) countRejection(b fsm.Body, reason string) {
	if place, ok := b.(fsm.DeploymentPlace); ok {
		if w.rejected == nil {
			w.rejected = map[string]Rejections{}
		}
		w.rejected[place.ID] = Rejections{w.rejected[place.ID].Count + 1, reason}
	}
}

// answered records a report that was requested at time asked, and returns the entries that are still valid. It drops
// instances for which a repair has been ordered since, because the report may predate the repair.
func (w *Watch) answered(node string, r inventory.Report, asked, now time.Time) inventory.Report {
	delete(w.failing, node)
	if len(w.failures) > 0 {
		r.Holdings = slices.DeleteFunc(slices.Clone(r.Holdings), func(h inventory.Holding) bool {
			f := w.failures[InstanceID{node, h.Deployment}]
			return f != nil && !f.ordered.IsZero() && f.ordered.After(asked)
		})
	}
	if w.hosts == nil {
		w.hosts, w.complete, w.zombies = map[string]placement.Host{}, map[string]map[string]bool{}, map[string][]inventory.Zombie{}
	}
	w.hosts[node] = w.hosts[node].Next(r, asked, now)
	w.zombies[node] = append(slices.DeleteFunc(slices.Clone(w.zombies[node]), func(x inventory.Zombie) bool {
		return len(r.Projects) == 0 || slices.Contains(r.Projects, x.Project)
	}), r.Zombies...)
	whole := w.complete[node]
	if whole == nil || len(r.Projects) == 0 {
		whole = make(map[string]bool, len(r.Holdings))
		w.complete[node] = whole
	}
	for i := range r.Holdings {
		h := &r.Holdings[i]
		v, wrong := assess(h), ""
		if delete(whole, h.Deployment); v.status == fsm.HealthHealthy {
			whole[h.Deployment] = true
		} else {
			wrong = v.part
		}
		w.counted(node, h, now)
		if f := w.failures[InstanceID{node, h.Deployment}]; f != nil {
			f.recordUnhealthy(wrong, now)
		}
	}
	if r.Engine != "" {
		// While the engine is down, the report does not show which instances are healthy: it lists site servers as
		// healthy and omits containers.
		delete(w.complete, node)
	}
	return r
}

// recordInterrupted replaces the node's interrupted instances in the projects that a report covers.
func (w *Watch) recordInterrupted(s *fsm.State, node string, r inventory.Report) {
	maps.DeleteFunc(w.stopped, func(id InstanceID, _ bool) bool {
		d := s.Deployment(id.Deployment)
		return d == nil || !d.Live() || id.Node == node && r.Engine == "" && (len(r.Projects) == 0 || slices.Contains(r.Projects, d.Project))
	})
	for _, id := range r.Interrupted {
		if w.stopped == nil {
			w.stopped = map[InstanceID]bool{}
		}
		w.stopped[InstanceID{node, id}] = true
	}
}

// counted counts the container's restarts since the last report. Restarts by the engine count as failures; repairs are
// counted when they are ordered.
func (w *Watch) counted(node string, h *inventory.Holding, now time.Time) {
	id := InstanceID{node, h.Deployment}
	if h.Container == nil || w.reverts[id] {
		return
	}
	if w.restarts == nil {
		w.restarts = map[InstanceID]Restarts{}
	}
	next, byEngine := w.restarts[id].observe(h.Container)
	if w.restarts[id] = next; byEngine > 0 {
		w.of(id).failed(fsm.ObjectContainer, byEngine, now)
	}
}

// forget drops the entries of instances and nodes that no longer exist.
func (w *Watch) forget(s *fsm.State) {
	gone := func(id InstanceID) bool {
		d := s.Deployment(id.Deployment)
		return d == nil || !d.Live() || !d.Serves(id.Node)
	}
	maps.DeleteFunc(w.failures, func(id InstanceID, _ *record) bool { return gone(id) })
	maps.DeleteFunc(w.restarts, func(id InstanceID, _ Restarts) bool { return gone(id) })
	maps.DeleteFunc(w.failing, func(node string, _ time.Time) bool { return s.Node(node) == nil })
	for node := range w.hosts {
		if s.Node(node) == nil {
			delete(w.hosts, node)
			delete(w.complete, node)
			delete(w.zombies, node)
		}
	}
}

// copy returns a deep copy of the watch.
func (w *Watch) copy() *Watch {
	c := &Watch{booted: w.booted, progress: maps.Clone(w.progress), steps: maps.Clone(w.steps), outages: maps.Clone(w.outages), failures: map[InstanceID]*record{},
		complete: map[string]map[string]bool{}, zombies: map[string][]inventory.Zombie{}, hosts: map[string]placement.Host{}}
	for id, f := range w.failures {
		one := *f
		one.parts = map[string]*part{}
		for name, p := range f.parts {
			of := *p
			one.parts[name] = &of
		}
		c.failures[id] = &one
	}
	for node, of := range w.complete {
		c.complete[node] = maps.Clone(of)
	}
	maps.Copy(c.zombies, w.zombies)
	maps.Copy(c.hosts, w.hosts)
	c.restarts, c.failing, c.renewals = maps.Clone(w.restarts), maps.Clone(w.failing), maps.Clone(w.renewals)
	c.drains, c.leaves, c.requests = maps.Clone(w.drains), maps.Clone(w.leaves), maps.Clone(w.requests)
	c.rejected, c.reverts, c.stopped = maps.Clone(w.rejected), maps.Clone(w.reverts), maps.Clone(w.stopped)
	return c
}
