package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
)

// Below feature.LeaderPlacement, Apply ranks the nodes itself. It also does so for a deployment that started before the level
// was raised, and for a move or a failover whose command names no target. This ranking must never change; the current one
// is in internal/reconcile/placement.

// usageTolerance is the difference in percentage points below which the measured usage of two nodes counts as equal, so
// that noise does not move services.
const usageTolerance = 10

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

// usage returns the usage that a node would have with the children: its measured usage, plus the expected needs of the
// children and of the services placed so far. For a node without a measurement, the usage is computed from the specs. The
// result is zero if no node has a measurement.
func (p *placer) usage(n *Node, children []*Deployment) NodeUsage {
	if len(p.parent.NodeUsage) == 0 || n.Info == nil || n.Info.Memory < 100 || n.Info.MilliCPU == 0 {
		return NodeUsage{}
	}
	u, measured := p.parent.NodeUsage[n.ID]
	added := p.added[n.ID].With(children...)
	if !measured {
		added = p.loads[n.ID].With(children...)
	}
	return NodeUsage{Memory: u.Memory + added.ExpectedMemory/(n.Info.Memory/100), CPU: u.CPU + 100*added.MilliCPU/n.Info.MilliCPU}
}

// lowestUsage is the lowest usage among the eligible nodes. Nodes are ranked by how far their usage exceeds this value.
type lowestUsage struct {
	NodeUsage
	peak int64
}

func (p *placer) lowestUsage(candidates []*Node, children []*Deployment) (low lowestUsage) {
	for i, n := range candidates {
		u := p.usage(n, children)
		if i == 0 {
			low = lowestUsage{u, u.peak()}
		}
		low = lowestUsage{NodeUsage{min(low.Memory, u.Memory), min(low.CPU, u.CPU)}, min(low.peak, u.peak())}
	}
	return low
}

// shortOf reports whether a node is short of a resource, and another node has clearly more of that resource free. percent is
// the node's usage, and lowest is the lowest usage among the eligible nodes.
func shortOf(percent, lowest int64) bool {
	return percent > highUsagePercent && percent >= lowest+usageTolerance
}

// rankTargets sorts the nodes for a single container: those that have its volumes, those that serve the project now, its
// builder, then the rest by ID.
func (s *State) rankTargets(d *Deployment, fit []string) {
	active, have := s.ActiveFor(d), s.VolumeNodes(d)
	first := func(id string) int {
		switch {
		case slices.Contains(have, id):
			return 0
		case active != nil && active.Serves(id):
			return 1
		case id == d.Builder:
			return 2
		}
		return 3
	}
	slices.SortFunc(fit, func(a, b string) int {
		return cmp.Or(cmp.Compare(first(a), first(b)), strings.Compare(a, b))
	})
}

// moveTarget checks the requested node. If there is none, it returns the suitable node with the lowest load.
func (s *State) moveTarget(p *Project, volumes []string, to string) (string, error) {
	if to != "" {
		return to, s.CheckVolumeTarget(p, volumes, to)
	}
	var candidates []*Node
	var refusals []string
	for n := range s.Nodes() {
		if err := s.CheckVolumeTarget(p, volumes, n.ID); err != nil {
			refusals = append(refusals, errs.From(err).Message)
		} else if !slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, n.ID) >= 0 }) {
			candidates = append(candidates, n)
		}
	}
	if len(candidates) == 0 {
		return "", errs.New(errs.Conflict, "no node is available to store the volumes of project %q", p.Name).WithField("to").WithHint("add a node, or fix an existing node: %s", strings.Join(refusals, "; "))
	}
	loads, counts := s.NodeLoads(func(*Deployment) bool { return false }), map[string]int{}
	for other := range s.Projects("") {
		for _, r := range other.Volumes {
			counts[r.Node]++
		}
	}
	return slices.MinFunc(candidates, func(a, b *Node) int {
		return cmp.Or(cmp.Compare(loads[a.ID].Percent(a), loads[b.ID].Percent(b)), cmp.Compare(counts[a.ID], counts[b.ID]))
	}).ID, nil
}

// failoverTarget checks the given target, or chooses one for "". It prefers nodes that have a copy of the snapshot, and among
// them one that has the images. It avoids the node on which the last attempt failed.
func (s *State) failoverTarget(p *Project, f FailoverPlan, to string) (string, *errs.Error) {
	if to == f.From {
		return "", invalid("to", "cannot fail over from node %s to itself", to).WithHint("choose another node; list them with: kontiki peers")
	}
	if to != "" {
		if err := s.CheckVolumeTarget(p, f.Volumes, to); err != nil {
			return "", errs.From(err)
		}
		return to, nil
	}
	candidates := slices.Clone(f.Snapshot.Copies)
	for _, w := range s.volumeUsers(p, f.Volumes) {
		if slices.Contains(f.Snapshot.Copies, w.Standby) {
			candidates = slices.Insert(candidates, 0, w.Standby)
		}
	}
	for n := range s.Nodes() {
		candidates = append(candidates, n.ID)
	}
	if last := p.Failover; last != nil && last.Phase == FailoverFailed {
		candidates = append(without(candidates, last.To), last.To)
	}
	for _, id := range candidates {
		if id != f.From && s.CheckVolumeTarget(p, f.Volumes, id) == nil {
			return id, nil
		}
	}
	return "", errs.New(errs.Conflict, "no other node can run the services of project %q", p.Name).
		WithHint("a target node must be ready, be able to run the images, meet the placement constraints and have enough unreserved resources")
}
