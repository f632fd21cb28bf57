package reconcile

import (
	"context"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/inventory"
)

// notePause is the pause between two health statuses of one deployment in the log, so that one that flaps does not flood it.
const notePause = time.Second

// longestLook is between two looks at something that stays as it is, and is not all right; longestSick at a node whose
// engine fails, which is given nothing meanwhile.
const (
	longestLook = 30 * time.Second
	longestSick = 8 * time.Second
)

// looks is what nodes are to be asked about soon, and which health statuses wait. The zero value is ready; it belongs to the
// goroutine of the loop.
type looks struct {
	at        map[string]map[string]time.Time // node → project, or "" for all → when
	notes     map[string]time.Time            // deployment → when its health was noted last
	again     map[string]time.Time            // project → when its health status is due again
	unhealthy row[InstanceID]                 // not all right
	own       map[string]uint64               // deployment → log index of the last note of its health
	sick      row[string]                     // nodes that say that their engines fail
	heal      map[string]time.Time            // node whose engine fails → when it is asked for everything again
}

// engine takes what a node has said of its engine. One that fails keeps everything new off the node, so the node is asked
// again soon, less and less often.
func (l *looks) engine(node, failing string, now time.Time) {
	if failing == "" {
		delete(l.sick, node)
		delete(l.heal, node)
		return
	}
	if l.heal == nil {
		l.heal = map[string]time.Time{}
	}
	if _, waits := l.heal[node]; !waits {
		l.heal[node] = now.Add(backoff.Doubled(firstPause, l.sick.bad(node), longestSick))
	}
}

// askSick asks nodes whose engines fail whether they still do.
func (l *Loop) askSick(ctx context.Context, s *fsm.State, now time.Time) {
	for node, at := range l.heal {
		n := s.Node(node)
		switch {
		case n == nil || n.State != fsm.NodeReady: // it is asked for everything when it is back
			l.engine(node, "", now)
		case !at.After(now) && l.survey.ask(ctx, node, laneAgain, inventory.Query{}):
			delete(l.heal, node)
		}
	}
}

// look has a node asked about a project, or everything.
func (l *looks) look(node, project string, at time.Time) {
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

// dueLooks gives the projects that nodes in contact are to be asked about now, sorted. What is wanted of a node as a whole
// is wanted of each project it serves.
func (l *Loop) dueLooks(s *fsm.State, now time.Time) map[string][]string {
	var out map[string][]string
	for node, projects := range l.at {
		n := s.Node(node)
		if n == nil || n.State != fsm.NodeReady {
			delete(l.at, node) // it is asked for everything when it is back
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
				l.full = time.Time{} // which asks the others as well: a node has been started anew, or its engine
				delete(projects, project)
				continue
			}
			out[node] = append(out[node], project)
		}
		slices.Sort(out[node])
	}
	return out
}

// looked notes that a node is being asked.
func (l *looks) looked(node string, projects []string) {
	for _, project := range projects {
		delete(l.at[node], project)
	}
	if len(l.at[node]) == 0 {
		delete(l.at, node)
	}
}

// lookAgain has nodes asked again about what was not all right: whether it has been mended is not to wait for the next full
// pass, nor is a repair that could not be ordered yet.
func (l *Loop) lookAgain(s *fsm.State, o Observation, now time.Time) {
	for node, r := range o.Inventories {
		for i := range r.Holdings {
			h := &r.Holdings[i]
			id := InstanceID{node, h.Deployment}
			d := s.Deployment(h.Deployment)
			if assess(h).status == fsm.HealthHealthy || d == nil || !d.Live() || !d.Serves(node) {
				delete(l.unhealthy, id)
				continue
			}
			f := o.Failures[id][assess(h).part]
			l.look(node, h.Project, now.Add(max(l.lookPause(id), f.pause()-f.Since)))
		}
	}
}

// lookForRest has a node asked again about what it was asked about, serves and has left out: it was not through with that yet,
// as after its start, and what is not told is not known.
func (l *Loop) lookForRest(s *fsm.State, node string, r inventory.Report, now time.Time) {
	if r.Engine != "" {
		return // it is asked again anyway
	}
	told := map[string]bool{}
	for i := range r.Holdings {
		told[r.Holdings[i].Deployment] = true
	}
	rest := func(d *fsm.Deployment) {
		if told[d.ID] || !d.Live() || d.Artifact == nil || !d.Serves(node) {
			return
		}
		l.look(node, d.Project, now.Add(l.lookPause(InstanceID{node, d.ID})))
	}
	for _, live := range []func(func(*fsm.Deployment) bool){s.DeploymentsIn(fsm.StatusActive), s.OwnHostOnly()} {
		for d := range live {
			if len(r.Projects) == 0 || slices.Contains(r.Projects, d.Project) {
				rest(d)
			}
		}
	}
}

// prune drops what is remembered of instances that are none any more.
func (l *looks) prune(s *fsm.State) {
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

// lookPause gives how long it is until something is looked at again that is not all right, and counts that.
func (l *looks) lookPause(id InstanceID) time.Duration {
	return backoff.Doubled(firstPause, l.unhealthy.bad(id), longestLook)
}

// lookAfter has nodes asked about a deployment that was changed while it was not all right: it may have been mended.
func (l *looks) lookAfter(d *fsm.Deployment, now time.Time) {
	if !d.Live() || l.own[d.ID] == d.ModifyIndex {
		delete(l.own, d.ID)
		return
	}
	for _, i := range d.Instances {
		if i.Status != fsm.HealthHealthy && i.Status != fsm.HealthUnknown {
			delete(l.unhealthy, InstanceID{i.Node, d.ID})
			l.look(i.Node, d.Project, now)
		}
	}
}

// noted remembers a note that was committed: that a deployment was changed by it is no sign that it was mended.
func (l *looks) noted(b fsm.Body, index uint64) {
	note, ok := b.(fsm.HealthNote)
	if !ok {
		return
	}
	if l.own == nil {
		l.own = map[string]uint64{}
	}
	l.own[note.Deployment] = index
}

// debounce holds back health statuses that follow too soon on another one, and has them made again later.
func (l *Loop) debounce(s *fsm.State, bodies []fsm.Body, now time.Time) []fsm.Body {
	for id, at := range l.notes {
		if now.Sub(at) >= notePause {
			delete(l.notes, id)
		}
	}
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

// checkAgain has the nodes of a deployment asked at a time for its health status.
func (l *Loop) checkAgain(s *fsm.State, id string, at time.Time) {
	d := s.Deployment(id)
	if d == nil {
		return
	}
	for _, i := range d.Instances {
		l.look(i.Node, d.Project, at)
	}
	if l.again == nil {
		l.again = map[string]time.Time{}
	}
	l.again[d.Project] = at
}

// dueNotes adds the projects whose health status is due again.
func (l *looks) dueNotes(scope map[string]bool, now time.Time) {
	for project, at := range l.again {
		if !at.After(now) {
			scope[project] = true
			delete(l.again, project)
		}
	}
}
