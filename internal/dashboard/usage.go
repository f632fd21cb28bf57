package dashboard

import (
	"cmp"
	"net/url"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// container is a container and its resource usage.
type container struct {
	api.ContainerUsage
	CPU, Memory chart
	State       string // "" if it is not part of the live deployment
}

func containerOf(u api.ContainerUsage) container {
	return container{ContainerUsage: u, CPU: drawCPU(u.CPU), Memory: drawMemory(u.Memory)}
}

// usage returns the resource usage of all nodes and containers. On error it returns no data, so that the page still
// renders.
func (v *request) usage() api.Usage {
	found, err := v.server.usage.get(v, cachedResponse[api.Usage]("/api/monitoring/usage"))
	if err != nil {
		return api.Usage{}
	}
	return found
}

// containersOf returns the containers of a deployment by node.
func (v *request) containersOf(project, deployment string) map[string]*container {
	var used api.Usage
	_ = v.api.get("/api/monitoring/usage", url.Values{"project": {project}}, &used) // missing usage is shown as unknown
	out := map[string]*container{}
	for _, u := range used.Containers {
		if u.Deployment == deployment || u.Deployment == "" && out[u.Node] == nil {
			b := containerOf(u)
			out[u.Node] = &b
		}
	}
	return out
}

// sortByCPU sorts containers by current CPU usage, grouped by node if byNode is set. Containers without data come last.
func sortByCPU(all []api.ContainerUsage, byNode bool) []api.ContainerUsage {
	all = slices.Clone(all)
	now := func(m api.Measured) float64 {
		if m.Now == nil {
			return -1
		}
		return *m.Now
	}
	slices.SortStableFunc(all, func(a, b api.ContainerUsage) int {
		if order := compareNodes(a.Node, b.Node); byNode && order != 0 {
			return order
		}
		return cmp.Or(cmp.Compare(now(b.CPU), now(a.CPU)), cmp.Compare(now(b.Memory), now(a.Memory)))
	})
	return all
}

// addHealth sets the health of the containers that belong to live deployments.
func (v *request) addHealth(containers []container) error {
	found, err := v.server.projectIndex.get(v, readProjectIndex)
	if err != nil {
		return err
	}
	for i := range containers {
		d := found.active[containers[i].Project]
		if d == nil || containers[i].Deployment != "" && containers[i].Deployment != d.ID {
			continue
		}
		if at := slices.IndexFunc(d.Instances, func(in fsm.Instance) bool { return in.Node == containers[i].Node }); at >= 0 {
			containers[i].State = string(api.ReplicaHealth(d.Instances[at], v.node(containers[i].Node)))
		}
	}
	return nil
}
