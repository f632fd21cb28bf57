package monitoring

import (
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// ListReplicas combines the committed state of the replicas with the usage that their nodes measure.
func (s *Handlers) ListReplicas(c *rest.Call, state *fsm.State) error {
	project := c.Query["project"]
	if project != "" && (state.Project(project) == nil || !c.CanView(project)) {
		return fsm.NotFound("project", project)
	}
	var usage api.Usage
	if s.Usage != nil {
		usage = s.collectUsage(c, state, "", project)
	}
	measured := map[[3]string]api.ContainerUsage{}
	for _, u := range usage.Containers {
		measured[[3]string{u.Project, u.Deployment, u.Node}] = u
	}
	out := api.Replicas{Items: []api.Replica{}, Unknown: usage.Unknown}
	for p := range state.Projects("") {
		if project != "" && p.Name != project || !c.CanView(p.Name) {
			continue
		}
		for _, w := range state.ActiveWorkloads(p) {
			for _, r := range replicasOf(w) {
				key := [3]string{r.Project, r.Deployment, r.Node}
				if !w.IsImage() { // a site's deployments share one server, so its usage has no deployment ID
					key[1] = ""
				}
				u := measured[key]
				r.CPU, r.Memory, r.MemoryLimit = u.CPU.Now, u.Memory.Now, u.Memory.Limit
				if n := state.Node(r.Node); n != nil && !w.Stopped && (n.State.Unreachable() || usage.Unknown[n.ID] != "") {
					r.Health, r.Reason = fsm.HealthUnknown, "node "+n.ID+" is unreachable"
				}
				out.Items = append(out.Items, r)
			}
		}
	}
	return c.Reply(http.StatusOK, out)
}

// replicasOf returns a replica for each instance of a workload. If there are fewer instances than desired, it adds an
// unscheduled replica for each missing one.
func replicasOf(w *fsm.Deployment) []api.Replica {
	instances := slices.Clone(w.Instances)
	for len(instances) < max(1, int(w.Spec.Replicas)) {
		instances = append(instances, fsm.Instance{Status: fsm.HealthUnhealthy, Reason: "not scheduled on a node"})
	}
	out := make([]api.Replica, len(instances))
	for i, x := range instances {
		r := api.Replica{Project: w.Project, Service: w.Service, Replica: w.Replica + i + 1, Deployment: w.ID, Number: w.Number, Node: x.Node,
			Container: x.Container, Health: x.Status, Reason: x.Reason, Restarts: x.Restarts, PlacedAt: x.PlacedAt}
		switch {
		case w.Stopped && x.Node != "":
			r.Health, r.Reason = fsm.HealthStopped, "waiting for the container to exit"
		case w.Stopped:
			r.Health, r.Reason = fsm.HealthStopped, ""
		case x.Status == "":
			r.Health = fsm.HealthUnknown
		}
		out[i] = r
	}
	return out
}
