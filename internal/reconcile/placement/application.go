package placement

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/fsm"
)

// Differences in measured usage, in percentage points, below which two nodes count as equal. They keep noise from
// deciding.
const (
	shortageTolerance = 10 // when a node is short of a resource
	memoryTolerance   = 20 // otherwise
)

// serviceOn identifies the replicas of a service on a node.
type serviceOn struct{ service, node string }

// application is the cluster as it would be once one numbered deployment is live. It ranks the nodes for that deployment's
// workloads.
type application struct {
	*Scheduler
	loads    map[string]load   // without the replicas that the deployment replaces
	replicas map[serviceOn]int // the deployment's replicas so far
	replaced map[serviceOn]int // the live replicas that it replaces
	present  map[string]int    // the number of both, by node
	pending  []*fsm.Deployment // the first replica of each service that has yet to be placed
}

// application returns the view for w and the other workloads of its numbered deployment. w's own nodes do not count
// while it is being deployed, because they are being chosen again.
func (s *Scheduler) application(w *fsm.Deployment) *application {
	l, owner := s.current(), cmp.Or(s.State.Owner(w), w)
	a := &application{Scheduler: s, loads: maps.Clone(l.loads), replicas: map[serviceOn]int{}, replaced: map[serviceOn]int{}, present: map[string]int{}}
	for _, r := range l.replicas[w.Project] {
		switch {
		case r.ID == w.ID && w.Status == fsm.StatusRunning:
			a.loads[r.node] = a.loads[r.node].plus(r.Deployment, -1, r.starting)
		case owner.Includes(r.Deployment):
			a.replicas[serviceOn{r.Service, r.node}]++
			a.present[r.node]++
		case owner.Supersedes(r.Deployment):
			a.loads[r.node] = a.loads[r.node].plus(r.Deployment, -1, r.starting)
			a.replaced[serviceOn{r.Service, r.node}]++
			a.present[r.node]++
		}
	}
	return a
}

// add records a new replica of each workload on a node.
func (a *application) add(node string, group ...*fsm.Deployment) {
	a.loads[node] = a.loads[node].with(group...)
	for _, w := range group {
		a.replicas[serviceOn{w.Service, node}]++
		a.present[node]++
	}
}

// criterion is one step of the ranking. reason explains a choice that it decided.
type criterion struct {
	reason string
	score  Score
}

// criteria returns the ranking for workloads that go to one node together, most important first. preferred lists the nodes
// that have their data or image. candidates must not be empty.
func (a *application) criteria(group []*fsm.Deployment, candidates []*fsm.Node, preferred []string) []criterion {
	w, live := group[0], a.State.ActiveFor(group[0])
	after := func(n *fsm.Node) load { return a.loads[n.ID].with(group...) }
	complete := func(n *fsm.Node) load { return after(n).with(a.pending...) }
	own := func(n *fsm.Node) bool {
		return live != nil && !w.Preview && (live.Serves(n.ID) || live.Stopped && slices.Contains(live.Targets, n.ID))
	}
	vacated := func(n *fsm.Node) bool {
		on := serviceOn{w.Service, n.ID}
		return a.replaced[on] > a.replicas[on] || own(n) && live.Stopped
	}
	lowest := a.usage(candidates[0], after(candidates[0]))
	for _, n := range candidates {
		u := a.usage(n, after(n))
		lowest = fsm.NodeUsage{Memory: min(lowest.Memory, u.Memory), CPU: min(lowest.CPU, u.CPU)}
	}
	short := func(percent, lowest int64) bool {
		return fsm.NodeUsage{Memory: percent}.Crowded() && percent >= lowest+shortageTolerance
	}
	var sharing []*fsm.Deployment
	if len(w.Spec.SharedFiles())+len(w.Spec.Container.Options().Mounts) > 0 {
		sharing = slices.DeleteFunc(a.State.Workloads(a.State.Owner(w)), func(o *fsm.Deployment) bool {
			joins := live == nil && follows(a.State, w, o) // a live service may have other files on its own node
			return o.ID == w.ID || !joins && !o.Spec.SharesFiles(w.Spec)
		})
	}
	stores, failed := a.State.VolumeNodes(w), a.failedEngines(group)
	return []criterion{
		{"the node runs a service that mounts the same files", Prefer(func(n *fsm.Node) bool {
			return slices.ContainsFunc(sharing, func(o *fsm.Deployment) bool { return a.replicas[serviceOn{o.Service, n.ID}] > 0 })
		})},
		{"the node has the files that the service wrote", Prefer(func(n *fsm.Node) bool { return w.FilesOf != "" && own(n) })},
		{"the node has the fewest replicas of the service", func(n *fsm.Node) uint64 { return uint64(a.replicas[serviceOn{w.Service, n.ID}]) }},
		{"the node stores the service's volumes", In(stores)},
		{"the node stores the service's volumes", In(a.State.OriginalNodes(w, stores))},
		{"Docker failed to run the project on another node", Prefer(func(n *fsm.Node) bool { return !slices.Contains(failed, n.ID) })},
		{"the service already runs on this node", Prefer(vacated)},
		{"the service already runs on this node", Prefer(func(n *fsm.Node) bool { return vacated(n) && own(n) })},
		{"all members of a replicated database need one architecture", Prefer(func(n *fsm.Node) bool {
			return !w.Replicated() || len(slices.DeleteFunc(slices.Clone(candidates), func(o *fsm.Node) bool { return o.Platform != n.Platform })) >= fsm.DatabaseGroupSize
		})},
		{"the other nodes are low on disk space for Docker", Prefer(func(n *fsm.Node) bool { return !a.Hosts[n.ID].DockerFull() })},
		{"the other nodes have less free memory", Prefer(func(n *fsm.Node) bool { return !short(a.usage(n, after(n)).Memory, lowest.Memory) })},
		{"the other nodes' memory or CPU is mostly reserved", Prefer(func(n *fsm.Node) bool { return !after(n).Crowded(n) })},
		{"the node already has the image", In(preferred)},
		{"other services of the project run on this node", func(n *fsm.Node) uint64 { return ^uint64(a.present[n.ID]) }},
		{"the other nodes have less free CPU", Prefer(func(n *fsm.Node) bool { return !short(a.usage(n, after(n)).CPU, lowest.CPU) })},
		{"the node has room for all services of the project", Prefer(func(n *fsm.Node) bool { return !complete(n).Crowded(n) })},
		{"the node has the most free memory", func(n *fsm.Node) uint64 {
			return uint64(a.usage(n, after(n)).Memory-lowest.Memory) / memoryTolerance
		}},
		{"the node has the lowest load", func(n *fsm.Node) uint64 { return uint64(complete(n).share(n)) }},
		{"the node already has the image", Prefer(func(n *fsm.Node) bool {
			return n.ID == w.Builder && (w.Service != "" || w.RoleIn(fsm.PhaseBuilding) == fsm.RoleBuilder)
		})},
		{"several nodes are equally suitable", Spread(w.Project)},
	}
}

// rank sorts the candidates, best first, and returns the criterion that put the best ahead of the runner-up.
func (a *application) rank(group []*fsm.Deployment, candidates []*fsm.Node, preferred ...string) (reason string) {
	if len(candidates) < 2 {
		return "it is the only eligible node"
	}
	criteria, scores := a.criteria(group, candidates, preferred), map[*fsm.Node][]uint64{}
	for _, n := range candidates {
		for _, c := range criteria {
			scores[n] = append(scores[n], c.score(n))
		}
	}
	slices.SortStableFunc(candidates, func(x, y *fsm.Node) int { return slices.Compare(scores[x], scores[y]) })
	i := 0
	for i < len(criteria)-1 && scores[candidates[0]][i] == scores[candidates[1]][i] {
		i++
	}
	return criteria[i].reason
}

// choose returns the nodes for count replicas of a group, and records them. It uses every candidate once before it repeats one.
func (a *application) choose(group []*fsm.Deployment, candidates []*fsm.Node, count int) (out fsm.Assignment) {
	var unused []*fsm.Node
	for range count {
		if len(unused) == 0 {
			unused = slices.Clone(candidates)
		}
		reason := a.rank(group, unused)
		a.add(unused[0].ID, group...)
		out.Nodes, out.Reason, unused = append(out.Nodes, unused[0].ID), cmp.Or(out.Reason, reason), unused[1:]
	}
	slices.Sort(out.Nodes)
	return out
}
