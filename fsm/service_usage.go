package fsm

import "fmt"

// usageTolerance is the difference in percentage points below which the measured usage of two nodes counts as equal, so
// that noise does not move services.
const usageTolerance = 10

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
