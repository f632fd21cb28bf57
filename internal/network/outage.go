package network

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"kontiki/fsm"
)

// Withdrawn is a replica on an unreachable node that receives no new connections. The router resets its connections
// once it has been replaced, or if its node's router is silent too. Otherwise only the node process may be down, and
// the connections still work.
type Withdrawn struct {
	Node     string     `json:"node"`
	Address  netip.Addr `json:"address"`
	Replaced bool       `json:"replaced,omitempty"` // the replica is no longer meant to run on the node
}

// withdrawn returns a project's withdrawn replicas on nodes other than self.
func (t *topology) withdrawn(project, self string) (out []Withdrawn) {
	for _, g := range t.byProject[project] {
		for _, e := range g.endpoints {
			if e.oneOff || e.node.ID == self || !e.node.State.Unreachable() {
				continue
			}
			if g.Status == fsm.StatusRunning && slices.Contains(g.Targets, e.node.ID) {
				continue // the container is starting
			}
			if replaced := !g.Serves(e.node.ID); replaced || !g.Live() || !t.isBackend(g.Deployment, e.addr) {
				out = append(out, Withdrawn{e.node.ID, e.addr, replaced})
			}
		}
	}
	return out
}

// isBackend reports whether a container of a workload receives new connections for the workload's service.
func (t *topology) isBackend(d *fsm.Deployment, addr netip.Addr) bool {
	return slices.ContainsFunc(t.s.Reachable(d), func(replicas []*fsm.Deployment) bool {
		return replicas[0].Service == d.Service && slices.Contains(t.backends(replicas), addr)
	})
}

// UnreachableService describes a service that a workload cannot reach because the tunnel to one of the given nodes is
// down, or returns "". It ignores replicas that are down themselves, because their own health reports that.
func UnreachableService(s *fsm.State, d *fsm.Deployment, nodes []string) string {
	if len(nodes) == 0 || !d.Spec.Network.Private {
		return ""
	}
	for _, project := range append([]string{d.Project}, d.Spec.Network.Links...) {
		for _, w := range s.ActiveWorkloads(s.Project(project)) {
			if project == d.Project && w.Service == d.Service || w.Stopped || !w.Spec.Network.Private || !connected(d, w) {
				continue
			}
			for _, i := range w.Instances {
				if g := s.GroupOf(w); g != nil && g.PrimaryNode() != i.Node {
					continue
				}
				if n := s.Node(i.Node); n != nil && n.State == fsm.NodeReady && i.Status.Serving() && slices.Contains(nodes, i.Node) {
					return fmt.Sprintf("cannot reach %s on node %s over the project network", cmp.Or(w.Service, w.Project), i.Node)
				}
			}
		}
	}
	return ""
}
