package dashboard

import (
	"cmp"
	"net/url"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// box is a container and its resource usage.
type box struct {
	api.ContainerUsage
	CPU, Memory chart
	State       string // "" if it is not part of the live deployment
}

func boxOf(u api.ContainerUsage) box {
	return box{ContainerUsage: u, CPU: drawCPU(u.CPU), Memory: drawMemory(u.Memory)}
}

// usage returns the resource usage of all nodes and containers. On error it returns no data, so that the page still
// renders.
func (v *visit) usage() api.Usage {
	found, err := v.site.usage.get(v, cachedResponse[api.Usage]("/api/monitoring/usage"))
	if err != nil {
		return api.Usage{}
	}
	return found
}

// boxesOf returns the containers of a deployment by node.
func (v *visit) boxesOf(project, deployment string) map[string]*box {
	var used api.Usage
	_ = v.ask.get("/api/monitoring/usage", url.Values{"project": {project}}, &used) // missing usage is shown as unknown
	out := map[string]*box{}
	for _, u := range used.Containers {
		if u.Deployment == deployment || u.Deployment == "" && out[u.Node] == nil {
			b := boxOf(u)
			out[u.Node] = &b
		}
	}
	return out
}

// busiest sorts containers by current CPU usage, grouped by node if byNode is set. Containers without data come last.
func busiest(all []api.ContainerUsage, byNode bool) []api.ContainerUsage {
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

// states sets the health of the containers that belong to live deployments.
func (v *visit) states(boxes []box) error {
	found, err := v.site.deployed.get(v, readDeployed)
	if err != nil {
		return err
	}
	for i := range boxes {
		d := found.active[boxes[i].Project]
		if d == nil || boxes[i].Deployment != "" && boxes[i].Deployment != d.ID {
			continue
		}
		if at := slices.IndexFunc(d.Instances, func(in fsm.Instance) bool { return in.Node == boxes[i].Node }); at >= 0 {
			boxes[i].State = string(api.ReplicaHealth(d.Instances[at], v.node(boxes[i].Node)))
		}
	}
	return nil
}
