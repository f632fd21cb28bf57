package dashboard

import (
	"cmp"
	"net/url"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// box is a container with what it uses.
type box struct {
	api.ContainerUsage
	CPU, Memory chart
	State       string // "" for one that the project's present version does not need
}

func boxOf(u api.ContainerUsage) box {
	return box{ContainerUsage: u, CPU: drawCPU(u.CPU), Memory: drawMemory(u.Memory)}
}

// usage gives what all nodes and containers use. A node that does not measure is no reason to show no page: then nothing is known.
func (v *visit) usage() api.Usage {
	found, err := v.site.usage.get(v, answerTo[api.Usage]("/api/monitoring/usage"))
	if err != nil {
		return api.Usage{}
	}
	return found
}

// boxesOf gives by node the containers that serve a version of a project.
func (v *visit) boxesOf(project, deployment string) map[string]*box {
	var used api.Usage
	_ = v.ask.get("/api/monitoring/usage", url.Values{"project": {project}}, &used) // what does not answer is shown as not known
	out := map[string]*box{}
	for _, u := range used.Containers {
		if u.Deployment == deployment || u.Deployment == "" && out[u.Node] == nil {
			b := boxOf(u)
			out[u.Node] = &b
		}
	}
	return out
}

// busiest sorts containers by the CPU that they use now, those of one node together with byNode. What is not known comes last.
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

// states says how the containers are that the projects' present versions need.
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
