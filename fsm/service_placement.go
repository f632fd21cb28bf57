package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
)

const (
	// assumedMemory is what a container with neither a reservation nor a limit is expected to use.
	assumedMemory = 128 << 20
	// highUsagePercent is the threshold for a node's expected memory or CPU use. Above it, the scheduler prefers other
	// nodes.
	highUsagePercent = 80
)

// NodeLoad is the resources that a node's workloads need. It is computed from their specs, not measured.
type NodeLoad struct {
	Memory, MilliCPU int64 // sum of the reservations
	ExpectedMemory   int64 // expected memory use: each container's reservation, or else its limit, or else assumedMemory
}

// With returns the load with one more container of each workload.
func (l NodeLoad) With(workloads ...*Deployment) NodeLoad {
	for _, w := range workloads {
		l.Memory += w.Scheduling.Memory
		l.MilliCPU += w.Scheduling.MilliCPU
		l.ExpectedMemory += cmp.Or(w.Scheduling.Memory, w.Spec.Container.Resources.Memory, assumedMemory)
	}
	return l
}

// Percent returns the larger of the expected memory use and the reserved CPU, as a percentage of the node's capacity.
// It returns 0 if the capacity is unknown.
func (l NodeLoad) Percent(n *Node) int64 {
	if n.Info == nil || n.Info.Memory < 100 || n.Info.MilliCPU == 0 {
		return 0
	}
	return max(l.ExpectedMemory/(n.Info.Memory/100), 100*l.MilliCPU/n.Info.MilliCPU)
}

// Crowded reports whether the load on n exceeds highUsagePercent. The scheduler prefers nodes that are not crowded.
func (l NodeLoad) Crowded(n *Node) bool { return l.Percent(n) > highUsagePercent }

// Lacks returns "memory" or "CPU" if adding the workloads' reservations to this load would exceed that capacity of n.
// It returns "" if the workloads fit.
func (l NodeLoad) Lacks(n *Node, workloads ...*Deployment) string {
	switch after := l.With(workloads...); {
	case n.Info == nil:
	case after.Memory > l.Memory && n.Info.Memory > 0 && after.Memory > n.Info.Memory:
		return "memory"
	case after.MilliCPU > l.MilliCPU && n.Info.MilliCPU > 0 && after.MilliCPU > n.Info.MilliCPU:
		return "CPU"
	}
	return ""
}

// NodeLoads returns the load of each node. It counts live containers and services that are starting, except workloads
// for which skip returns true.
func (s *State) NodeLoads(skip func(*Deployment) bool) map[string]NodeLoad {
	loads := map[string]NodeLoad{}
	for _, status := range []Status{StatusActive, StatusPreview, StatusRunning} {
		for w := range s.DeploymentsIn(status) {
			if !w.IsImage() || w.OneShot || skip(w) {
				continue
			}
			nodes := w.nodes()
			if w.IsChild() && status == StatusRunning && s.Deployment(w.Parent).Phase.Order() > PhaseBuilding.Order() {
				nodes = w.Targets
			}
			for _, node := range nodes {
				loads[node] = loads[node].With(w)
			}
		}
	}
	return loads
}

// placer chooses the nodes of a parent's children.
type placer struct {
	s        *State
	parent   *Deployment
	loads    map[string]NodeLoad
	added    map[string]NodeLoad // the part of loads that comes from the children placed so far
	lowest   lowestUsage         // the lowest usage among the nodes that are eligible for the group being placed
	replicas map[[2]string]int   // containers placed so far, by service and node
	used     map[string]bool     // nodes that run a service of the parent
}

// placeChildren assigns each child deployment of d to a node, and records the reason. Services that share volumes,
// directly or through other services, are placed together.
func (t *tx) placeChildren(d *Deployment) *errs.Error {
	s := t.state()
	p := placer{s: s, parent: d, added: map[string]NodeLoad{}, replicas: map[[2]string]int{}, used: map[string]bool{}}
	p.loads = s.NodeLoads(func(w *Deployment) bool { // do not count the workloads that d replaces
		return w.Parent == d.ID || w.Project == d.Project && w.Status == StatusActive && !d.Preview && !d.Includes(w)
	})
	members := s.Workloads(d)
	groups := volumeGroups(members)
	for _, w := range members {
		if w.Parent == d.ID && !w.HasVolumes() {
			groups = append(groups, []*Deployment{w})
		}
		for _, node := range w.nodes() {
			p.used[node] = true
			p.replicas[[2]string{w.Service, node}]++ // count the existing replicas, which keep running when a service is scaled up
		}
	}
	for _, group := range groups {
		children := slices.DeleteFunc(slices.Clone(group), func(w *Deployment) bool { return w.Parent != d.ID })
		if len(children) == 0 {
			continue
		}
		nodes, reason, err := p.place(group, children)
		if err != nil {
			return err
		}
		for _, c := range children {
			c = c.clone()
			c.Targets, c.PlacementReason = nodes, reason
			t.event(c, "", eventPlaced, strings.Join(nodes, ", "), reason)
			put(t, tableDeployments, c, &c.Indexes)
			p.record(c)
		}
	}
	return nil
}

func (p *placer) record(c *Deployment) {
	for _, node := range c.Targets {
		if !c.OneShot {
			p.loads[node], p.added[node] = p.loads[node].With(c), p.added[node].With(c)
		}
		p.replicas[[2]string{c.Service, node}]++
		p.used[node] = true
	}
}

// place returns the nodes for the new children of a group, and the reason for the choice.
func (p *placer) place(group, children []*Deployment) ([]string, string, *errs.Error) {
	data, err := p.s.groupNodes(group)
	if err != nil {
		return nil, "", err
	}
	var candidates []*Node
	var rejected []string
	for n := range p.s.Nodes() {
		if data != nil && !slices.Contains(data, n.ID) {
			continue
		}
		if why := p.reject(n, children, data != nil); why != "" {
			rejected = append(rejected, n.ID+" "+why)
		} else {
			candidates = append(candidates, n)
		}
	}
	c := children[0]
	p.lowest = p.lowestUsage(candidates, children)
	switch {
	case len(candidates) == 0 && data != nil:
		return nil, "", errs.New(errs.Conflict, "service %s must run on the node that stores its volumes, but %s", c.Service, strings.Join(rejected, "; ")).
			WithHint("move the volumes with kontiki volume move, or make the node eligible by changing its labels or the service's image, constraints or reservations")
	case len(candidates) == 0:
		return nil, "", errs.New(errs.Conflict, "no node can run service %s: %s", c.Service, strings.Join(rejected, "; ")).
			WithHint("change the service's constraints or reservations, or add or label a node")
	case data != nil:
		return []string{p.best(candidates, children).ID}, "the node stores the service's volumes", nil
	case c.Spec.Replicas == ReplicasAll:
		var all []string
		for _, n := range candidates {
			// Start on the parent's targets and the best node. The leader adds the other nodes once they can run the
			// service.
			if slices.Contains(p.parent.Targets, n.ID) || n == p.best(candidates, children) {
				all = append(all, n.ID)
			}
		}
		return all, "the service runs on every eligible node", nil
	}
	best := p.best(candidates, children)
	return []string{best.ID}, p.explain(best, candidates, children), nil
}

// reject returns why the node cannot run the child deployments, or "" if it can. If the node has their volume data, it is
// accepted even while it is unavailable, and the deployment waits for that node.
func (p *placer) reject(n *Node, children []*Deployment, hasData bool) string {
	for _, c := range children {
		switch constraint := c.Scheduling.Unmet(n); {
		case !n.HasDocker():
			return "has no Docker engine"
		case !n.Runs(c):
			return fmt.Sprintf("has the platform %s, but the image of %s is built for %s", n.Platform, c.Service, strings.Join(c.Artifact.Image.Platforms, ", "))
		case constraint != "":
			return "does not satisfy " + constraint
		}
	}
	if lacking := p.loads[n.ID].Lacks(n, children...); lacking != "" {
		return "has too little unreserved " + lacking
	}
	if !hasData && !n.TakesWork() {
		return "is " + string(n.Shown())
	}
	return ""
}

// preference is one criterion for ranking nodes. A lower score is better.
type preference struct {
	score  int64
	reason string
}

// preferences returns the scores of a node, most important first.
func (p *placer) preferences(n *Node, children []*Deployment) []preference {
	prefer := func(is bool, reason string) preference {
		if is {
			return preference{0, reason}
		}
		return preference{1, reason}
	}
	c, load := children[0], p.loads[n.ID].With(children...)
	live, usage, measured := p.s.ActiveFor(c), p.usage(n, children), ""
	if u, ok := p.parent.NodeUsage[n.ID]; ok {
		measured = " (" + n.ID + " has " + u.String() + ")"
	}
	return []preference{
		prefer(slices.Contains(p.parent.Targets, n.ID), "the other nodes were not available when the deployment started"),
		prefer(c.FilesOf != "" && live != nil && (live.Serves(n.ID) || live.Stopped && slices.Contains(live.Targets, n.ID)), "the node has the files that the service wrote"),
		{int64(p.replicas[[2]string{c.Service, n.ID}]), "the node has the fewest replicas of the service"},
		prefer(!shortOf(usage.Memory, p.lowest.Memory), "the other nodes have less free memory"+measured),
		prefer(!load.Crowded(n), "the other nodes' memory or CPU is mostly reserved"),
		prefer(!shortOf(usage.CPU, p.lowest.CPU), "the other nodes have less free CPU"+measured),
		prefer(live != nil && live.Serves(n.ID), "the service already runs on this node"),
		prefer(p.used[n.ID] && !load.Crowded(n), "other services of the project run on this node"),
		prefer(n.ID == c.Builder && !load.Crowded(n), "the node already has the image"),
		{(usage.peak() - p.lowest.peak) / usageTolerance, "the node has the most free memory and CPU" + measured},
		{load.Percent(n), "the node has the most unreserved memory and CPU"},
	}
}

// compare orders two nodes by preference; order is negative if a is better. rank is the index of the deciding
// criterion, and reason describes that criterion.
func (p *placer) compare(a, b *Node, children []*Deployment) (order, rank int, reason string) {
	others := p.preferences(b, children)
	for i, x := range p.preferences(a, children) {
		if x.score != others[i].score {
			return cmp.Compare(x.score, others[i].score), i, x.reason
		}
	}
	return 0, len(others), "several nodes are equally suitable, and this node is listed first"
}

func (p *placer) best(candidates []*Node, children []*Deployment) *Node {
	return slices.MinFunc(candidates, func(a, b *Node) int {
		order, _, _ := p.compare(a, b, children)
		return order
	})
}

// explain returns the criterion that put best ahead of the runner-up.
func (p *placer) explain(best *Node, candidates []*Node, children []*Deployment) string {
	closest, reason := -1, "it is the only eligible node"
	for _, n := range candidates {
		if _, rank, why := p.compare(best, n, children); n != best && rank > closest {
			closest, reason = rank, why
		}
	}
	return reason
}
