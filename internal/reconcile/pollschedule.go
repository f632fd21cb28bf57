package reconcile

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/inventory"
)

// notePause is the minimum interval between two health updates of a deployment, so that flapping does not flood the
// log.
const notePause = time.Second

// maxPollInterval is the maximum polling interval for an instance that stays unhealthy. maxEnginePollInterval is the
// maximum interval for a node whose engine is down. Such a node gets no new work until a poll shows that the engine has
// recovered.
const (
	maxPollInterval       = 30 * time.Second
	maxEnginePollInterval = 8 * time.Second
)

// pollSchedule schedules polls of nodes and tracks delayed health updates. The zero value is ready to use. Only the loop's
// goroutine may use it.
type pollSchedule struct {
	at             map[string]map[string]time.Time // poll times by node and project; the project "" means all projects
	notes          map[string]time.Time            // time of the last health update, by deployment
	again          map[string]time.Time            // time at which a delayed health update is due, by project
	unhealthy      streak[InstanceID]              // consecutive unhealthy polls, by instance
	own            map[string]uint64               // log index of the last health update, by deployment
	engineFailures streak[string]                  // consecutive reports of a failing engine, by node
	nextFullPoll   map[string]time.Time            // time of the next full poll of each node with a failing engine
}

// engine records the engine status that a node reported. A failing engine blocks new work on the node, so the node is
// polled again soon, with exponential backoff.
func (l *pollSchedule) engine(node, failing string, now time.Time) {
	if failing == "" {
		delete(l.engineFailures, node)
		delete(l.nextFullPoll, node)
		return
	}
	if l.nextFullPoll == nil {
		l.nextFullPoll = map[string]time.Time{}
	}
	if _, waits := l.nextFullPoll[node]; !waits {
		l.nextFullPoll[node] = now.Add(backoff.Exponential(firstPause, l.engineFailures.bad(node), maxEnginePollInterval))
	}
}

// pollFailingEngines polls the nodes with failing engines to see whether they have recovered.
func (l *Loop) pollFailingEngines(ctx context.Context, s *fsm.State, now time.Time) {
	for node, at := range l.nextFullPoll {
		switch {
		case !polled(s, s.Node(node)): // the node gets a full poll when it reconnects
			l.engine(node, "", now)
		case !at.After(now) && l.poller.poll(ctx, node, laneAgain, inventory.Query{}):
			delete(l.nextFullPoll, node)
		}
	}
}

// schedulePoll schedules a poll of a node for one project, or for all projects if project is "".
func (l *pollSchedule) schedulePoll(node, project string, at time.Time) {
	if l.at == nil {
		l.at = map[string]map[string]time.Time{}
	}
	if l.at[node] == nil {
		l.at[node] = map[string]time.Time{}
	}
	if was, ok := l.at[node][project]; !ok || at.Before(was) {
		l.at[node][project] = at
	}
}

// duePolls returns, for each reachable node, the sorted projects that are due to be polled. A poll for a whole node
// triggers a full pass instead.
func (l *Loop) duePolls(s *fsm.State, now time.Time) map[string][]string {
	var out map[string][]string
	for node, projects := range l.at {
		if !polled(s, s.Node(node)) {
			delete(l.at, node) // the node gets a full poll when it reconnects
			continue
		}
		for project, at := range projects {
			if at.After(now) {
				continue
			}
			if out == nil {
				out = map[string][]string{}
			}
			if project == "" {
				l.full = time.Time{} // force a full pass: the node or its engine has restarted
				delete(projects, project)
				continue
			}
			out[node] = append(out[node], project)
		}
		slices.Sort(out[node])
	}
	return out
}

// clearScheduled removes the scheduled polls that have been sent.
func (l *pollSchedule) clearScheduled(node string, projects []string) {
	for _, project := range projects {
		delete(l.at[node], project)
	}
	if len(l.at[node]) == 0 {
		delete(l.at, node)
	}
}

// pollUnhealthy schedules another poll of each unhealthy instance, so that neither its recovery nor a postponed repair has
// to wait for the next full pass.
func (l *Loop) pollUnhealthy(s *fsm.State, o Observation, now time.Time) {
	for node, r := range o.Inventories {
		for i := range r.Holdings {
			h := &r.Holdings[i]
			id := InstanceID{node, h.Deployment}
			d := s.Deployment(h.Deployment)
			v := assess(h)
			if v.status == fsm.HealthHealthy && outageOf(h) == "" || d == nil || !d.Live() || !d.Serves(node) {
				delete(l.unhealthy, id)
				continue
			}
			delay := l.pollDelay(id)
			if f := o.Failures[id][v.part]; v.repair != "" {
				delay = max(delay, f.pause()-f.Since)
			}
			if v.repair == fsm.RepairPlace && d.Replicated() { // another member's failure can end the backoff at any time
				delay = min(delay, outagePause)
			}
			l.schedulePoll(node, h.Project, now.Add(delay))
		}
	}
}

// pollOmitted schedules another poll of the instances that a node left out of its report. The node was still working on
// them, for example after a restart, so their status is unknown.
func (l *Loop) pollOmitted(s *fsm.State, node string, r inventory.Report, now time.Time) {
	if r.Engine != "" {
		return // a node with a failing engine is polled again anyway
	}
	told := map[string]bool{}
	for i := range r.Holdings {
		told[r.Holdings[i].Deployment] = true
	}
	rest := func(d *fsm.Deployment) {
		if told[d.ID] || !d.Live() || d.Artifact == nil || !d.Serves(node) {
			return
		}
		delay := l.pollDelay(InstanceID{node, d.ID})
		if d.Replicated() && slices.Contains(r.Interrupted, d.ID) { // the member may be the primary soon after it has started
			delay = firstPause
		}
		l.schedulePoll(node, d.Project, now.Add(delay))
	}
	for _, live := range []func(func(*fsm.Deployment) bool){s.DeploymentsIn(fsm.StatusActive), s.OwnHostOnly()} {
		for d := range live {
			if len(r.Projects) == 0 || slices.Contains(r.Projects, d.Project) {
				rest(d)
			}
		}
	}
}

// prune drops the entries of instances that no longer exist.
func (l *pollSchedule) prune(s *fsm.State) {
	for id := range l.unhealthy {
		if d := s.Deployment(id.Deployment); d == nil || !d.Live() || !d.Serves(id.Node) {
			delete(l.unhealthy, id)
		}
	}
	for id := range l.own {
		if d := s.Deployment(id); d == nil || !d.Live() {
			delete(l.own, id)
		}
	}
}

// pollDelay counts an unhealthy poll of the instance and returns the delay before the next one.
func (l *pollSchedule) pollDelay(id InstanceID) time.Duration {
	return backoff.Exponential(firstPause, l.unhealthy.bad(id), maxPollInterval)
}

// pollChanged schedules a poll of a changed deployment's unhealthy instances, because the change may be a completed
// repair.
func (l *pollSchedule) pollChanged(d *fsm.Deployment, now time.Time) {
	if !d.Live() || l.own[d.ID] == d.ModifyIndex {
		delete(l.own, d.ID)
		return
	}
	for _, i := range d.Instances {
		if i.Status != fsm.HealthHealthy && i.Status != fsm.HealthUnknown {
			delete(l.unhealthy, InstanceID{i.Node, d.ID})
			l.schedulePoll(i.Node, d.Project, now)
		}
	}
}

// recordHealth records a committed health update, so that pollChanged does not mistake it for a repair. An inferred status
// does require a poll, because its repair may have ended before the update.
func (l *pollSchedule) recordHealth(b fsm.Body, index uint64) {
	note, ok := b.(fsm.HealthNote)
	if !ok || slices.ContainsFunc(note.Instances, func(i fsm.InstanceNote) bool { return strings.HasPrefix(i.Reason, reasonRestarting) }) {
		return
	}
	if l.own == nil {
		l.own = map[string]uint64{}
	}
	l.own[note.Deployment] = index
}

// debounce drops health updates that come too soon after the previous one, and schedules them to be recomputed later.
func (l *Loop) debounce(s *fsm.State, bodies []fsm.Body, now time.Time) []fsm.Body {
	maps.DeleteFunc(l.notes, func(_ string, at time.Time) bool { return now.Sub(at) >= notePause })
	return slices.DeleteFunc(bodies, func(b fsm.Body) bool {
		note, ok := b.(fsm.HealthNote)
		if !ok {
			return false
		}
		if last, soon := l.notes[note.Deployment]; soon {
			l.checkAgain(s, note.Deployment, last.Add(notePause))
			return true
		}
		if l.notes == nil {
			l.notes = map[string]time.Time{}
		}
		l.notes[note.Deployment] = now
		return false
	})
}

// checkAgain schedules a poll of the deployment's nodes and a health update at the given time.
func (l *Loop) checkAgain(s *fsm.State, id string, at time.Time) {
	d := s.Deployment(id)
	if d == nil {
		return
	}
	for _, i := range d.Instances {
		l.schedulePoll(i.Node, d.Project, at)
	}
	if l.again == nil {
		l.again = map[string]time.Time{}
	}
	l.again[d.Project] = at
}

// dueNotes adds the projects with a due health update to scope.
func (l *pollSchedule) dueNotes(scope map[string]bool, now time.Time) {
	for project, at := range l.again {
		if !at.After(now) {
			scope[project] = true
			delete(l.again, project)
		}
	}
}
