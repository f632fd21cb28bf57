package monitor

import (
	"cmp"
	"slices"

	"kontiki/api"
)

// maxContainers is the maximum number of containers per node that have metrics.
const maxContainers = 200

// usage exports the resource usage of this node and its containers. Values without a sample in the last minute are
// omitted.
func (x *collector) usage(e emitter, u api.Usage) {
	for _, n := range u.Nodes {
		node := label{"node", n.Node}
		if n.CPU.Now != nil {
			e.send("kontiki_node_cpu_ratio", *n.CPU.Now/100, node)
		}
		if n.Memory.Now != nil {
			e.send("kontiki_node_memory_used_bytes", *n.Memory.Now, node)
			e.send("kontiki_node_memory_bytes", n.Memory.Limit, node)
		}
	}
	for _, c := range largest(u.Containers) {
		of := []label{{"node", c.Node}, {"project", c.Project}, {"deployment", c.Deployment}}
		if c.CPU.Now != nil {
			e.send("kontiki_container_cpu_cores", *c.CPU.Now/100, of...)
		}
		if c.Memory.Now != nil {
			e.send("kontiki_container_memory_used_bytes", *c.Memory.Now, of...)
		}
		if c.Memory.Limit > 0 {
			e.send("kontiki_container_memory_limit_bytes", c.Memory.Limit, of...)
		}
	}
}

// largest returns the containers that use the most memory, one per deployment: a container and its replacement would
// have the same labels.
func largest(all []api.ContainerUsage) []api.ContainerUsage {
	memory := func(c api.ContainerUsage) float64 {
		if c.Memory.Now == nil {
			return -1
		}
		return *c.Memory.Now
	}
	sorted := slices.Clone(all)
	slices.SortStableFunc(sorted, func(a, b api.ContainerUsage) int { return cmp.Compare(memory(b), memory(a)) })
	type part struct{ project, deployment string }
	seen := map[part]bool{}
	sorted = slices.DeleteFunc(sorted, func(c api.ContainerUsage) bool {
		p := part{c.Project, c.Deployment}
		again := seen[p]
		seen[p] = true
		return again
	})
	return sorted[:min(len(sorted), maxContainers)]
}
