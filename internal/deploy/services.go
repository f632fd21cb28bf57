package deploy

import (
	"fmt"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// hasNamedServices reports whether a compose file or a Procfile declared the services of d, which may be nil.
func hasNamedServices(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.ServiceNames(), func(name string) bool { return name != "" })
}

func removeService(name string) api.PlanChange {
	return api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeService, Name: name, Warning: true, Message: fmt.Sprintf("remove service %s; its volumes are kept", name)}
}

// removedJobs lists the jobs of the live compose file for which kept returns false.
func removedJobs(s *fsm.State, live *fsm.Deployment, kept func(name string) bool) (out []api.PlanChange) {
	for _, m := range live.Members {
		if w := s.Deployment(m.Deployment); w != nil && w.IsJob() && !kept(m.Name) {
			out = append(out, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeService, Name: m.Name, Warning: true, Message: "remove job " + m.Name})
		}
	}
	return out
}

// rebuiltServices returns the services that the source of from, which may be nil, declares. A preview omits those without replicas
// and all but the first process of a Procfile, so the live ones are assumed to remain.
func rebuiltServices(s *fsm.State, live, from *fsm.Deployment) []string {
	names := from.ServiceNames()
	if len(names) == 0 || !from.Preview {
		return names
	}
	procfile := slices.ContainsFunc(s.Workloads(from), func(w *fsm.Deployment) bool { return w.Spec.Build.Auto })
	for _, m := range live.Members {
		if m.ZeroReplicas || procfile && !m.OneShot {
			names = append(names, m.Name)
		}
	}
	return names
}

// WithServices completes the changes of a deployment that is not built yet. services names the services of that
// deployment. A removal is added for each job and long-running service of the live deployment that is not in services.
// live may be nil.
func WithServices(s *fsm.State, changes []api.PlanChange, live *fsm.Deployment, services []string) []api.PlanChange {
	if live == nil || len(services) == 0 {
		return changes
	}
	for _, m := range live.Members {
		removal := removeService(m.Name)
		if m.Name == "" || m.OneShot || m.Attached || slices.Contains(services, m.Name) || slices.Contains(changes, removal) {
			continue
		}
		changes = append(slices.DeleteFunc(changes, func(c api.PlanChange) bool { return c.Kind == api.ChangeService && c.Name == m.Name }), removal)
	}
	return append(changes, removedJobs(s, live, func(name string) bool {
		return slices.Contains(services, name) || slices.ContainsFunc(changes, func(c api.PlanChange) bool { return c.Kind == api.ChangeService && c.Name == name })
	})...)
}

// serviceChanges lists the service differences between the live deployment and the pending deployment (next). A
// rollback's services are known in advance. For any other deployment, they can be compared only after the build.
func serviceChanges(s *fsm.State, live, next *fsm.Deployment, replaced []string) (out changeList) {
	known := next.ServicesKnown()
	if !known && hasNamedServices(live) {
		out.add(api.PlanUpdate, false, "", "replace only the services that changed. New background workers may start before traffic switches to the new deployment")
	}
	stateful := s.StatefulChanges(next)
	for _, old := range s.ActiveWorkloads(s.Project(next.Project)) {
		w := s.Workload(next, old.Service)
		switch {
		case old.Service == "" && !hasNamedServices(next) && w != nil && slices.Contains(stateful, old):
			out.add(api.PlanUpdate, true, "", "start the database with an earlier image, which may not be able to read the current data")
		case old.Service == "" || old.Replica > 0 || old.Attached != "":
		case !known && old.Replicated():
			out.add(api.PlanUpdate, false, old.Service, "if service %s changed, replace its members one at a time, with a switchover", old.Service)
		case !known && old.Spec.Exclusive():
			out.add(api.PlanUpdate, false, old.Service, "if service %s changed, stop its old containers before starting the new ones, because they cannot run at the same time", old.Service)
		case !known:
		case w == nil || w.OneShot:
			out = append(out, removeService(old.Service))
		case slices.Contains(stateful, old) && old.Stopped && w.Stopped:
			out.add(api.PlanUpdate, true, old.Service, "switch service %s to the image of deployment #%d, which may not be able to read the service's current data", old.Service, w.Number)
		case slices.Contains(stateful, old):
			out.add(api.PlanUpdate, true, old.Service, "stop service %s and start it with the image of deployment #%d, which may not be able to read the service's current data", old.Service, w.Number)
		case !slices.Contains(replaced, old.Service), old.Stopped && w.ID == old.ID:
		case old.Replicated() && w.Replicated():
			out.add(api.PlanUpdate, false, old.Service, "replace the members of service %s one at a time with those of deployment #%d; the data is kept", old.Service, w.Number)
		case w.Spec.Exclusive():
			out.add(api.PlanUpdate, false, old.Service, "stop service %s, then start it as it was in deployment #%d", old.Service, w.Number)
		case w.ID == old.ID:
			out.add(api.PlanUpdate, false, old.Service, "restart service %s", old.Service)
		default:
			out.add(api.PlanUpdate, false, old.Service, "replace service %s with its version from deployment #%d", old.Service, w.Number)
		}
	}
	for _, w := range stateful {
		if !slices.Contains(s.ActiveWorkloads(s.Project(next.Project)), w) {
			out.add(api.PlanUpdate, true, w.Service, "start %s with the image of deployment #%d, which may not be able to read the data that another image has written since", w.DisplayName(), w.Number)
		}
	}
	if known {
		out = append(out, removedJobs(s, live, func(name string) bool { return next.Member(name) != nil })...)
	}
	for _, m := range next.Members {
		if w := s.Deployment(m.Deployment); w != nil && w.IsJob() {
			if !live.Includes(w) {
				out.add(api.PlanUpdate, false, m.Name, "restore job %s as it was in deployment #%d", m.Name, w.Number)
			}
		} else if m.OneShot {
			out.add(api.PlanUpdate, false, m.Name, "skip one-shot service %s: a rollback does not run or undo migrations", m.Name)
		} else if live.Member(m.Name) == nil && !m.Attached {
			out.add(api.PlanAdd, false, m.Name, "add service %s", m.Name)
		}
	}
	return out
}

// republished warns about the ports and routes that are public in an earlier deployment, which may be nil, but not in the live one.
func republished(s *fsm.State, live, earlier *fsm.Deployment) (out changeList) {
	if earlier == nil || earlier.Preview {
		return nil
	}
	open := s.Exposures(live)
	for _, e := range s.Exposures(earlier) {
		switch {
		case slices.Contains(open, e):
		case e.Service != "":
			out.add(api.PlanUpdate, true, e.Service, "service %s: publish %s again", e.Service, e.Address)
		case e.Address != "route "+fsm.Route{}.String(): // an unnamed service's route is implicit
			out.add(api.PlanUpdate, true, "", "publish %s again", e.Address)
		}
	}
	return out
}
