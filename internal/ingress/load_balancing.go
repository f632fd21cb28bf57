package ingress

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// order returns the nodes in the order to try them: this node, other ready nodes, then the rest, with round robin
// within each group. Nodes that failed recently come last.
func (g *Ingress) order(rt Route) []string {
	turn := int(g.roundRobin.Add(1) % 1024)
	ordered := make([]string, 0, len(rt.Instances))
	for _, part := range [][]string{rt.Instances[:rt.Ready], rt.Instances[rt.Ready:]} {
		for i := range part {
			ordered = append(ordered, part[(i+turn)%len(part)])
		}
	}
	for i, node := range ordered {
		if node == g.cfg.NodeID {
			copy(ordered[1:i+1], ordered[:i])
			ordered[0] = node
			break
		}
	}
	return g.suspects.last(ordered, rt.Deployment)
}

// destinations is like order, but also handles a service whose replicas are separate child deployments (see
// Route.Replicas). For such a service, replicas[i] is the route to use on nodes[i], and a node may appear more than
// once. For other routes, replicas is nil.
func (g *Ingress) destinations(rt Route) (nodes []string, replicas []*Route) {
	if rt.Replicas == nil {
		return g.order(rt), nil
	}
	const local, ready, notReady, failed = 0, 1, 2, 3
	type destination struct {
		node  string
		route *Route
	}
	var groups [failed + 1][]destination
	for i := range rt.Replicas {
		r := &rt.Replicas[i]
		for j, node := range r.Instances {
			group := ready
			switch {
			case g.suspects.has(node, r.Deployment):
				group = failed
			case node == g.cfg.NodeID:
				group = local
			case j >= r.Ready:
				group = notReady
			}
			groups[group] = append(groups[group], destination{node, r})
		}
	}
	turn := int(g.roundRobin.Add(1) % 1024)
	for _, group := range groups {
		for i := range group {
			next := group[(i+turn)%len(group)]
			nodes, replicas = append(nodes, next.node), append(replicas, next.route)
		}
	}
	return nodes, replicas
}

// suspects remembers recent failures of whole nodes and of single deployments on a node.
type suspects struct {
	count atomic.Int32 // len(until); lets requests skip the lock when there are no recent failures
	mu    sync.Mutex
	until map[suspect]time.Time
}

// suspect is a deployment on a node, or the whole node if deployment is "".
type suspect struct{ node, deployment string }

func (s *suspects) add(who suspect, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil {
		s.until = map[suspect]time.Time{}
	}
	s.until[who] = until
	s.count.Store(int32(len(s.until)))
}

// has reports whether the node, or the deployment on it, has failed recently.
func (s *suspects) has(node, deployment string) bool {
	if s.count.Load() == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire()
	_, whole := s.until[suspect{node: node}]
	_, one := s.until[suspect{node: node, deployment: deployment}]
	return whole || one
}

// expire forgets old failures. The caller must hold mu.
func (s *suspects) expire() {
	now := time.Now()
	maps.DeleteFunc(s.until, func(_ suspect, until time.Time) bool { return now.After(until) })
	s.count.Store(int32(len(s.until)))
}

// last moves suspect nodes to the end and otherwise keeps the order.
func (s *suspects) last(nodes []string, deployment string) []string {
	if s.count.Load() == 0 {
		return nodes
	}
	good, bad := make([]string, 0, len(nodes)), []string(nil)
	for _, n := range nodes {
		if s.has(n, deployment) {
			bad = append(bad, n)
			continue
		}
		good = append(good, n)
	}
	return append(good, bad...)
}
