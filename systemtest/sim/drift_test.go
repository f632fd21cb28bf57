package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kontiki/fsm"
)

// repairDeadline is the time after the last fault within which all disks must match the committed state.
const repairDeadline = time.Minute

// drifts are the ways in which a disk can silently lose data.
var drifts = []struct {
	name string
	do   func(d *disk, project, deployment string) bool
}{
	{"server", func(d *disk, project, _ string) bool {
		had := d.servers[project]
		delete(d.servers, project)
		return had
	}},
	{"current", func(d *disk, project, _ string) bool { delete(d.current, project); return true }},
	{"current elsewhere", func(d *disk, project, _ string) bool { d.current[project] = "elsewhere"; return true }},
	{"webroot", func(d *disk, project, _ string) bool {
		had := d.webroots[project]
		delete(d.webroots, project)
		return had
	}},
	{"release", func(d *disk, project, deployment string) bool {
		key := [2]string{project, deployment}
		had := d.releases[key]
		delete(d.releases, key)
		return had
	}},
}

// driftOne removes part of something that a node is serving.
func (w *world) driftOne() bool {
	n := w.nodes[w.rng.IntN(len(w.nodes))]
	d := n.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	projects := slices.Sorted(maps.Keys(d.current))
	if len(projects) == 0 {
		return false
	}
	project, what := projects[w.rng.IntN(len(projects))], drifts[w.rng.IntN(len(drifts))]
	deployment := d.current[project]
	if !what.do(d, project, deployment) {
		return false
	}
	d.drifted[project] = true
	d.missing[[2]string{project, deployment}] = true
	w.tally.count("lost " + what.name)
	return true
}

// loseOne kills a node for long enough that it is marked lost.
func (w *world) loseOne() bool {
	n := w.choose((*node).running)
	if n == nil {
		return false
	}
	n.kill()
	n.gone = time.Now().Add(w.settings().NodeLost.Std() + 20*time.Second)
	return true
}

// asCommitted describes how the disks differ from the active deployments, or returns "" if they match.
func (w *world) asCommitted() string {
	s := w.nodes[0].fsm.State()
	for d := range s.DeploymentsIn(fsm.StatusActive) {
		for _, n := range w.nodes {
			if !d.Serves(n.id) {
				continue
			}
			n.disk.mu.Lock()
			has := fmt.Sprintf("release %v, server %v, webroot %v, current %q", n.disk.releases[[2]string{d.Project, d.ID}], n.disk.servers[d.Project],
				n.disk.webroots[d.Project], n.disk.current[d.Project])
			n.disk.mu.Unlock()
			if has != fmt.Sprintf("release true, server true, webroot true, current %q", d.ID) {
				return fmt.Sprintf("%s has of %s of %s: %s; its repairs were%s, now is %d", n.id, d.ID, d.Project, has, repairsOf(s, n.id, d.ID), s.LogTime)
			}
		}
		if h := s.Project(d.Project).Health; h.Status == fsm.HealthUnhealthy {
			return fmt.Sprintf("%s is said to be %+v", d.Project, h)
		}
	}
	return ""
}

// repairsOf lists the repairs of an instance.
func repairsOf(s *fsm.State, node, deployment string) (list string) {
	for r := range s.Repairs() {
		if r.Node == node && r.Deployment == deployment {
			list += fmt.Sprintf(" %s %s %s at %d attempt %d (%s; %s)", r.ID, r.Kind, r.State, r.OrderedAt, r.Attempt, r.Reason, r.Message)
		}
	}
	return list
}

// countRepairs counts the repairs that leaders ordered and nodes completed.
func (w *world) countRepairs() {
	for r := range w.nodes[0].fsm.State().Repairs() {
		if r.State == fsm.StepDone {
			w.tally.count("repairs " + string(r.Kind))
		}
	}
}
