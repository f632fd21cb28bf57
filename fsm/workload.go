package fsm

import (
	"cmp"
	"iter"
	"slices"
)

// This file gives one view of the two shapes in which deployments are stored; see service_workloads.go. Outside this
// package, every deployment has services, and every service has workloads that run its replicas. A single container or a
// site has one service, whose name is "". Its only workload is the deployment itself, unless several replicas share a node.

// AllServices returns the deployment's services, sorted by name. For a workload, it returns the one service that it runs.
func (d *Deployment) AllServices() []Member {
	if d.IsParent() {
		return d.Members
	}
	return []Member{{Name: d.Service, OneShot: d.OneShot, Deployment: d.ID}}
}

// ServiceNames returns the sorted names of the services that a compose file or a Procfile declared. The service of a single
// container or a site has no name, and attached databases are omitted. d may be nil.
func (d *Deployment) ServiceNames() (names []string) {
	if d != nil && d.hasNamedServices() {
		for _, m := range d.Members {
			if !m.Attached {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// ServiceConfig returns the routes and dependencies of a service. They are empty if d is nil or has no such service.
func (d *Deployment) ServiceConfig(service string) ServiceConfig {
	if d == nil || d.Member(service) == nil {
		return ServiceConfig{}
	}
	return d.Member(service).ServiceConfig
}

// ServicesKnown reports whether AllServices is final. Until a source has been built, it may turn out to be anything.
func (d *Deployment) ServicesKnown() bool { return d.HasContainers() || d.Artifact != nil }

// ServiceStatuses returns the status of each workload of a deployment in an API response.
func (d *Deployment) ServiceStatuses() []ServiceStatus {
	if len(d.Services) > 0 {
		return d.Services
	}
	status := d.serviceStatus()
	if d.Stopped {
		status.Health.Status = HealthStopped
	}
	return []ServiceStatus{status}
}

func (d *Deployment) serviceStatus() ServiceStatus {
	status := ServiceStatus{Name: d.Service, Replica: d.Replica, Deployment: d.ID, Number: d.Number, OneShot: d.OneShot, Job: d.IsJob(), Attached: d.Attached,
		Volumes: d.Spec.Container.Volumes, Global: d.Spec.Replicas == ReplicasAll, Status: d.Status, Phase: d.Phase,
		WaitingFor: d.WaitingFor, Health: d.Health, Instances: d.Instances, PlacementReason: d.PlacementReason}
	if d.Source.Image != nil {
		status.Image = d.Source.Image.Reference
	}
	return status
}

// CreatedBy returns the ID of the numbered deployment that created a workload. State.Owner returns the one that it belongs
// to now. For a numbered deployment, both are the deployment itself.
func (d *Deployment) CreatedBy() string { return cmp.Or(d.Parent, d.ID) }

// Qualify prefixes a message about a workload with the name of its service, if that has one.
func (d *Deployment) Qualify(message string) string {
	if d.Service == "" {
		return message
	}
	return d.DisplayName() + ": " + message
}

// HasPreviewVolumes reports whether the workload mounts a preview's disposable volumes instead of the project's.
func (d *Deployment) HasPreviewVolumes() bool { return d.IsChild() && d.Preview }

// Numbered keeps only the deployments that users see, and omits the workloads that run their services.
func Numbered(all iter.Seq[*Deployment]) iter.Seq[*Deployment] {
	return func(yield func(*Deployment) bool) {
		for d := range all {
			if !d.IsChild() && !yield(d) {
				return
			}
		}
	}
}

// WithWorkloads returns the workloads that d created, followed by d, without duplicates. These record d's steps.
func (s *State) WithWorkloads(d *Deployment) []*Deployment {
	return append(slices.DeleteFunc(s.Workloads(d), func(w *Deployment) bool { return w.Parent != d.ID }), d)
}

// ServiceWorkloads returns the workloads that run the replicas of one of d's services. d may be nil.
func (s *State) ServiceWorkloads(d *Deployment, service string) []*Deployment {
	return slices.DeleteFunc(s.Workloads(d), func(w *Deployment) bool { return w.Service != service })
}

// HealthOf returns the committed health of a live workload, across its replicas.
func (s *State) HealthOf(w *Deployment) Condition {
	if p := s.Project(w.Project); p != nil && !w.IsChild() {
		return p.Health
	}
	return w.Health
}

// Reachable returns the services that w's containers can reach by name, including its own, each as a list of workloads.
// See View for which deployment's services those are.
func (s *State) Reachable(w *Deployment) (services [][]*Deployment) {
	if !w.IsChild() {
		return [][]*Deployment{{w}}
	}
	for _, peer := range s.View(w) {
		if len(services) == 0 || services[len(services)-1][0].Service != peer.Name {
			services = append(services, nil)
		}
		services[len(services)-1] = append(services[len(services)-1], peer.Workload)
	}
	return services
}

// Excludes reports whether the container of other must stop before that of next starts on the same node, and must stay
// stopped while next is in progress. Both are workloads of one project; other is nil if it is no longer in the state.
// Services that are deployed together may share volumes, so they do not exclude each other.
func (s *State) Excludes(next, other *Deployment) bool {
	switch {
	case !next.IsImage() || !next.Spec.Exclusive() || next.OneShot || next.HasPreviewVolumes():
		return false
	case other == nil:
		return true
	case other.ID == next.ID || other.OneShot || other.HasPreviewVolumes():
		return false
	case !next.IsChild() && !other.IsChild():
		apart := (next.OwnHostOnly() || other.OwnHostOnly()) && !next.Spec.SharesVolume(other.Spec)
		return !apart && (len(other.Spec.Container.Volumes) > 0 || other.Spec.Container.Options().exclusive())
	case other.Status == StatusActive:
		return next.Status == StatusRunning && slices.ContainsFunc(s.Displaced(next), func(w *Deployment) bool { return w.ID == other.ID })
	case other.Status.InVain() && slices.ContainsFunc(s.Displaced(other), func(w *Deployment) bool { return w.ID == next.ID }):
		return true // other took over the data of next, and then failed
	case other.Service == next.Service:
		return other.Spec.Exclusive() || other.Spec.SharesVolume(next.Spec)
	}
	owner := s.Owner(next)
	return other.Status != StatusRunning && other.Spec.SharesVolume(next.Spec) && (owner == nil || owner.Member(other.Service) == nil)
}

// AllInstances returns the replicas of all services of a deployment in an API response.
func (d *Deployment) AllInstances() (all []Instance) {
	for _, s := range d.ServiceStatuses() {
		all = append(all, s.Instances...)
	}
	return all
}
