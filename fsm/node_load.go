package fsm

import (
	"cmp"
	"fmt"
)

const (
	// assumedMemory is the expected memory use of a container with neither a reservation nor a limit.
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

// NodeUsage is a node's measured resource usage, including processes that Kontiki does not manage.
type NodeUsage struct {
	Memory int64 `json:"memory"` // percent of the memory that is not available to new processes
	CPU    int64 `json:"cpu"`    // percent of all cores, averaged over the last minutes
}

// Crowded reports whether the node is short of memory or CPU.
func (u NodeUsage) Crowded() bool { return u.peak() > highUsagePercent }

func (u NodeUsage) peak() int64 { return max(u.Memory, u.CPU) }

// String describes the free resources.
func (u NodeUsage) String() string {
	return fmt.Sprintf("%d%% of memory and %d%% of CPU free", 100-u.Memory, 100-u.CPU)
}
