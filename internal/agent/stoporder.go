package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"kontiki/fsm"
)

// awaitDependents delays the stop of a replaced or failed service until the services that depend on it, and end with it, have
// stopped on every reachable node. It holds no lock or slot.
func (a *Agent) awaitDependents(ctx context.Context, deployment string) error {
	return a.awaitStops(ctx, time.Now(), func(s *fsm.State) time.Duration { return dependentsNeed(s, deployment) })
}

// awaitStops returns once the time that need returns for the current state has passed since began.
func (a *Agent) awaitStops(ctx context.Context, began time.Time, need func(*fsm.State) time.Duration) error {
	for {
		changed := a.cfg.Replica.Changed()
		left := need(a.cfg.Replica.State()) - time.Since(began)
		if left <= 0 {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(left):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// dependentsNeed returns how long a replaced or failed service may have to wait for the services that depend on it to stop.
// It returns 0 if none of them is running.
func dependentsNeed(s *fsm.State, deployment string) (longest time.Duration) {
	d := s.Deployment(deployment)
	if d == nil || d.Live() || d.OneShot {
		return 0
	}
	owner := s.Owner(d)
	if owner == nil {
		return 0
	}
	services := fsm.StartOrder(owner.AllServices())
	for id, i := range dependents(services, d.Service) {
		w := s.Deployment(id)
		if w == nil || w.Live() || w.Status.InVain() != d.Status.InVain() || !stillRuns(s, w) {
			continue
		}
		need := stopTime(w)
		if !w.Status.InVain() {
			need += w.Spec.DrainsFor()
		}
		// Multiply the time for one stop, because this dependent may first wait for every service that starts after it.
		longest = max(longest, need*time.Duration(len(services)-i))
	}
	return longest
}

// stopTime returns how long the engine may take to drain and stop a workload's container.
func stopTime(w *fsm.Deployment) time.Duration {
	return 2*w.Spec.Container.StopGrace.Std() + time.Second
}

// dependents returns the workloads that depend on a service, also through other services, each with the position of its service.
// services must be in start order.
func dependents(services []fsm.Member, service string) map[string]int {
	needed, positions := map[string]bool{service: true}, map[string]int{}
	for i, m := range services {
		if slices.ContainsFunc(m.DependsOn, func(on fsm.Dependency) bool { return needed[on.Service] }) {
			needed[m.Name] = true
			for _, id := range m.Children() {
				positions[id] = i
			}
		}
	}
	return positions
}

// stillRuns reports whether a reachable node may have a container of a workload that has ended. A failed workload has no
// instances, so its pending cleanups count instead.
func stillRuns(s *fsm.State, w *fsm.Deployment) bool {
	for n := range s.Nodes() {
		if n.State.Unreachable() {
			continue
		}
		if w.Serves(n.ID) {
			return true
		}
		for r := range s.PendingRepairs(n.ID) {
			if r.Kind == fsm.RepairCleanup && r.Deployment == w.ID && w.Status.InVain() && w.Step(fsm.PhaseCopyingFiles, n.ID) != nil {
				return true
			}
		}
	}
	return false
}

// stopOrder remembers each project's services, because the state no longer has them when the containers of a deleted project are
// stopped. The zero value is ready to use.
type stopOrder struct {
	mu       sync.Mutex
	projects map[string]shutdown
}

// shutdown describes how a project's services stop.
type shutdown struct {
	services []fsm.Member               // in start order
	limit    time.Duration              // how long they may take to stop, one after another
	prepared map[string]*fsm.Deployment // by ID, the workloads that need prepareStop
}

// releaseTime is how long a node may take to release the address of a container that it has removed.
const releaseTime = 5 * time.Second

// note records the services of an active deployment.
func (o *stopOrder) note(s *fsm.State, d *fsm.Deployment) {
	sh := shutdown{services: fsm.StartOrder(d.AllServices()), prepared: map[string]*fsm.Deployment{}}
	for _, m := range sh.services {
		for _, id := range m.Children() {
			if w := s.Deployment(id); w != nil {
				sh.limit += stopTime(w) + releaseTime
			}
		}
	}
	for _, w := range s.Workloads(d) {
		if needsPreparedStop(w) {
			sh.prepared[w.ID] = w
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.projects == nil {
		o.projects = map[string]shutdown{}
	}
	o.projects[d.Project] = sh
}

func (o *stopOrder) of(project string) shutdown {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.projects[project]
}

// position returns the index of a workload's service, or -1.
func (sh shutdown) position(deployment string) int {
	return slices.IndexFunc(sh.services, func(m fsm.Member) bool { return slices.Contains(m.Children(), deployment) })
}

// sort sorts deployments so that each comes before those that it depends on.
func (sh shutdown) sort(deployments []string) {
	slices.SortStableFunc(deployments, func(x, y string) int { return sh.position(y) - sh.position(x) })
}

// need returns how long a deleted workload on a node may have to wait for its dependents on other reachable nodes. It returns 0
// once they have released their addresses, which is all that the state has of them.
func (sh shutdown) need(s *fsm.State, node, deployment string) time.Duration {
	i := sh.position(deployment)
	if i < 0 {
		return 0
	}
	for id := range dependents(sh.services, sh.services[i].Name) {
		for n := range s.Nodes() {
			if _, runs := s.Network().Nodes[n.ID].Endpoint(id); runs && n.ID != node && !n.State.Unreachable() {
				return sh.limit
			}
		}
	}
	return 0
}
