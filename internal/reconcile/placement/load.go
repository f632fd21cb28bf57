package placement

import (
	"cmp"
	"slices"

	"kontiki/fsm"
)

// The capacity that a node counts as having until it has reported its own.
const (
	defaultMemory   = 4 << 30
	defaultMilliCPU = 2000
)

// load is the resources that the containers on a node need, according to their specs. A container counts with its reservations, or
// else with its limits.
type load struct {
	// NodeLoad.ExpectedMemory omits the containers that declare no memory, so that a guess never splits an application.
	fsm.NodeLoad
	memory, milliCPU int64 // expected use of all containers
	starting         int64 // the part of ExpectedMemory that measurements do not include yet
}

// plus returns the load with n more containers of w. n may be negative.
func (l load) plus(w *fsm.Deployment, n int64, starting bool) load {
	if w.OneShot {
		return l
	}
	limits := w.Spec.Container.Resources
	declared := cmp.Or(w.Scheduling.Memory, limits.Memory)
	l.Memory += n * w.Scheduling.Memory
	l.MilliCPU += n * w.Scheduling.MilliCPU
	l.ExpectedMemory += n * declared
	l.memory += n * fsm.NodeLoad{}.With(w).ExpectedMemory
	l.milliCPU += n * cmp.Or(w.Scheduling.MilliCPU, int64(limits.MilliCPU))
	if starting {
		l.starting += n * declared
	}
	return l
}

// with returns the load with a new container of each workload.
func (l load) with(workloads ...*fsm.Deployment) load {
	for _, w := range workloads {
		l = l.plus(w, 1, true)
	}
	return l
}

// share returns the sum of the expected memory and CPU use, each in millionths of the node's capacity.
func (l load) share(n *fsm.Node) int64 {
	memory, milliCPU := capacity(n)
	return int64(1e6 * (float64(l.memory)/float64(memory) + float64(l.milliCPU)/float64(milliCPU)))
}

func capacity(n *fsm.Node) (memory, milliCPU int64) {
	info := cmp.Or(n.Info, &fsm.NodeInfo{})
	return cmp.Or(info.Memory, defaultMemory), cmp.Or(info.MilliCPU, defaultMilliCPU)
}

// usage returns the node's measured usage plus the memory of the containers that are starting. Without a measurement, it
// is computed from the specs.
func (s *Scheduler) usage(n *fsm.Node, l load) fsm.NodeUsage {
	memory, milliCPU := capacity(n)
	if u := s.Hosts[n.ID].Usage; u != nil {
		return fsm.NodeUsage{Memory: u.Memory + 100*l.starting/memory, CPU: u.CPU}
	}
	return fsm.NodeUsage{Memory: 100 * l.ExpectedMemory / memory, CPU: 100 * l.MilliCPU / milliCPU}
}

// replica is a container that runs on a node, or is about to.
type replica struct {
	*fsm.Deployment
	node     string
	starting bool
}

// ledger holds all replicas of the cluster, including those that the scheduler has just placed.
type ledger struct {
	loads    map[string]load      // by node
	replicas map[string][]replica // by project
}

// add records a workload's container on a node, unless it is already recorded.
func (l *ledger) add(w *fsm.Deployment, node string, starting bool) {
	same := func(r replica) bool { return r.ID == w.ID && r.node == node }
	if w.IsImage() && !slices.ContainsFunc(l.replicas[w.Project], same) {
		l.append(replica{w, node, starting})
	}
}

func (l *ledger) append(r replica) {
	l.loads[r.node] = l.loads[r.node].plus(r.Deployment, 1, r.starting)
	l.replicas[r.Project] = append(l.replicas[r.Project], r)
}

// remove forgets a workload's replicas.
func (l *ledger) remove(w *fsm.Deployment) {
	l.replicas[w.Project] = slices.DeleteFunc(l.replicas[w.Project], func(r replica) bool {
		if r.ID == w.ID {
			l.loads[r.node] = l.loads[r.node].plus(r.Deployment, -1, r.starting)
		}
		return r.ID == w.ID
	})
}

// current returns the ledger, which it reads from the state on first use.
func (s *Scheduler) current() *ledger {
	if s.ledger != nil {
		return s.ledger
	}
	l := &ledger{loads: map[string]load{}, replicas: map[string][]replica{}}
	for _, live := range []func(func(*fsm.Deployment) bool){s.State.DeploymentsIn(fsm.StatusActive), s.State.OwnHostOnly()} {
		for w := range live {
			for _, i := range w.Instances {
				l.add(w, i.Node, false)
			}
			if p := s.State.Project(w.Project); w.HasVolumes() && p != nil && destination(p, w) != "" {
				l.add(w, destination(p, w), true)
			}
		}
	}
	for w := range s.State.DeploymentsIn(fsm.StatusRunning) {
		// A container's provisional targets are the scheduler's earlier choice, unless its image had yet to be built.
		guessed := w.Service != "" && w.PlacementReason == "" || w.Unplaced && w.RoleIn(fsm.PhaseBuilding) == fsm.RoleBuilder
		for _, node := range w.Targets {
			if !guessed {
				l.add(w, node, true)
			}
		}
	}
	for _, n := range s.Nodes {
		for r := range s.State.PendingRepairs(n.ID) {
			if w := s.State.Deployment(r.Deployment); r.Kind == fsm.RepairPlace && w != nil && w.Live() {
				l.add(w, n.ID, true)
			}
		}
	}
	s.ledger = l
	return l
}

// Reserve counts new replicas of a workload in the scheduler's later decisions.
func (s *Scheduler) Reserve(w *fsm.Deployment, nodes ...string) {
	for _, node := range nodes {
		if w.IsImage() {
			s.current().append(replica{w, node, true})
		}
	}
}
