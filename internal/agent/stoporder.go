package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"kontiki/fsm"
)

// awaitDependents delays the stop of a replaced service until the replaced services that depend on it have stopped on
// every reachable node. It waits at most for their drain timeout and grace period, and holds no lock or slot.
func (a *Agent) awaitDependents(ctx context.Context, deployment string) error {
	began := time.Now()
	for {
		changed := a.cfg.Replica.Changed()
		left := dependentsNeed(a.cfg.Replica.State(), deployment) - time.Since(began)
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

// dependentsNeed returns how long a replaced service may have to wait for the replaced services that depend on it to
// stop. It returns 0 if none of them is running.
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
	needed := map[string]bool{d.Service: true} // with the services that depend on it, also through a migration
	for i, m := range services {
		if !slices.ContainsFunc(m.DependsOn, func(on fsm.Dependency) bool { return needed[on.Service] }) {
			continue
		}
		needed[m.Name] = true
		for _, id := range m.Children() {
			if w := s.Deployment(id); w != nil && !w.Live() && slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool {
				n := s.Node(i.Node)
				return n != nil && n.State != fsm.NodeAway && n.State != fsm.NodeLost
			}) {
				// Multiply the time for one stop, because this dependent may first wait for every service that starts
				// after it.
				longest = max(longest, (w.Spec.DrainsFor()+2*w.Spec.Container.StopGrace.Std()+time.Second)*time.Duration(len(services)-i))
			}
		}
	}
	return longest
}

// stopOrder remembers the start order of each project's services, because the state no longer has it when the containers of
// a deleted project are stopped. The zero value is ready to use.
type stopOrder struct {
	mu        sync.Mutex
	positions map[string]map[string]int // start position, keyed by project and deployment
}

// note records the start order of an active deployment's services.
func (o *stopOrder) note(d *fsm.Deployment) {
	positions := map[string]int{}
	for i, m := range fsm.StartOrder(d.AllServices()) {
		for _, id := range m.Children() {
			positions[id] = i
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.positions == nil {
		o.positions = map[string]map[string]int{}
	}
	o.positions[d.Project] = positions
}

// sort sorts a project's deployments so that each deployment comes before the deployments that it depends on.
func (o *stopOrder) sort(project string, deployments []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	slices.SortStableFunc(deployments, func(x, y string) int { return o.positions[project][y] - o.positions[project][x] })
}
