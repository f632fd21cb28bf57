package dashboard

import (
	"cmp"
	"context"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// container is a container and its resource usage.
type container struct {
	api.ContainerUsage
	CPU, Memory chart
	ServiceName string
	State       string // "" if it is not part of the live deployment
}

func containerOf(u api.ContainerUsage) container {
	return container{ContainerUsage: u, CPU: drawCPU(u.CPU), Memory: drawMemory(u.Memory)}
}

// usage returns the resource usage of all nodes and containers. On error it returns no data, so that the page still
// renders.
func (v *request) usage() api.Usage {
	found, err := v.server.usage.get(v, func(a *apiClient, ctx context.Context) (api.Usage, error) { return a.Usage(ctx, "", "") })
	if err != nil {
		return api.Usage{}
	}
	return found
}

// projectUsage returns the resource usage of a project's containers. On error it returns none, which is shown as unknown.
func (v *request) projectUsage(project string) []api.ContainerUsage {
	used, _ := v.api.Usage(v.Context(), "", project)
	return used.Containers
}

// containerIn returns a deployment's container on a node. If there is none, it returns the project's static file server
// on that node, or nil.
func containerIn(usage []api.ContainerUsage, deployment, node string) *container {
	for _, id := range []string{deployment, ""} {
		if i := slices.IndexFunc(usage, func(u api.ContainerUsage) bool { return u.Node == node && u.Deployment == id }); i >= 0 {
			return new(containerOf(usage[i]))
		}
	}
	return nil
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

// addHealth sets the health and the service of the containers that belong to live deployments.
func (v *request) addHealth(containers []container) error {
	found, err := v.server.projectIndex.get(v, readProjectIndex)
	if err != nil {
		return err
	}
	for i := range containers {
		d := found.active[containers[i].Project]
		if d == nil {
			continue
		}
		c := &containers[i]
		for _, s := range d.ServiceStatuses() {
			if s.Deployment != cmp.Or(c.Deployment, d.ID) {
				continue
			}
			c.ServiceName = s.Name
			if at := slices.IndexFunc(s.Instances, func(in fsm.Instance) bool { return in.Node == c.Node }); at >= 0 {
				c.State = string(api.ReplicaHealth(s.Instances[at], v.node(c.Node)))
			}
		}
	}
	return nil
}
