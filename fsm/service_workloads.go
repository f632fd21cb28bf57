package fsm

import (
	"maps"
	"slices"

	"kontiki/internal/base/feature"
)

// A project with several services is deployed as a parent deployment, with one child deployment per service replica.
// Any other deployment is a plain deployment. A workload is a deployment that runs something: a plain deployment or a
// child. Containers, steps, repairs and logs belong to workloads. Deployment numbers, the queue and Project.Active
// refer to plain deployments and parents.

// Workloads returns the child deployments of d, sorted by service and replica, or d itself if it is not a parent. It
// returns nil if d is nil.
func (s *State) Workloads(d *Deployment) []*Deployment {
	if d == nil {
		return nil
	}
	if !d.IsParent() {
		return []*Deployment{d}
	}
	out := make([]*Deployment, 0, len(d.Members))
	for _, m := range d.Members {
		out = append(out, s.replicas(m)...)
	}
	return out
}

// replicas returns the child deployments that run a service's replicas, omitting any that have been pruned.
func (s *State) replicas(m Member) (out []*Deployment) {
	for _, id := range m.Children() {
		if w := s.Deployment(id); w != nil {
			out = append(out, w)
		}
	}
	return out
}

// ActiveWorkloads returns the workloads of the project's active deployment, without one-shot services.
func (s *State) ActiveWorkloads(p *Project) []*Deployment {
	return slices.DeleteFunc(s.Workloads(s.ActiveOf(p)), func(w *Deployment) bool { return w.OneShot })
}

// WorkloadsOn returns the workloads whose containers can use the project's volumes on a node now, without one-shot services. The
// live ones come first, unless they have been displaced. Those that a deployment in progress has started follow.
func (s *State) WorkloadsOn(p *Project, node string) []*Deployment {
	all := s.ActiveWorkloads(p)
	for w := range s.DeploymentsIn(StatusRunning) {
		if w.Project == p.Name && !w.Preview && !w.OneShot && !w.Stopped && w.Serves(node) {
			all = append(slices.DeleteFunc(all, func(old *Deployment) bool { return old.Status == StatusActive && s.Excludes(w, old) }), w)
		}
	}
	return slices.DeleteFunc(all, func(w *Deployment) bool { return w.Stopped || !w.Serves(node) })
}

// Workload returns the workload of d that runs the first replica of a service, or nil. A plain deployment runs the service "". d may be nil.
func (s *State) Workload(d *Deployment, service string) *Deployment {
	if d == nil {
		return nil
	}
	if m := d.Member(service); m != nil {
		return s.Deployment(m.Deployment)
	}
	if d.IsParent() || d.Service != service {
		return nil
	}
	return d
}

// ActiveFor returns the active workload of the same project and service as w, which may be w itself, or nil. It picks
// the replica with the same index as w, or the first replica if the active service has no such index.
func (s *State) ActiveFor(w *Deployment) *Deployment {
	owner := s.ActiveOf(s.Project(w.Project))
	active := s.Workload(owner, w.Service)
	if active == nil || active.OneShot {
		return nil
	}
	if m := owner.Member(w.Service); m != nil && w.Replica > 0 && w.Replica <= len(m.Replicas) {
		return s.Deployment(m.Replicas[w.Replica-1])
	}
	return active
}

// WorkloadsOf iterates over a project's workloads, highest number first.
func (s *State) WorkloadsOf(project string) func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.GetReverse(tableDeployments, byWorkload+"_prefix", key(project)))
}

// ParentsIn iterates over the parents that are running, active or retained previews, oldest first. DeploymentsIn returns
// their children instead. A queued parent has no children yet, and is returned by DeploymentsIn.
func (s *State) ParentsIn(status Status) func(yield func(*Deployment) bool) {
	return walk[Deployment](s.txn.Get(tableDeployments, byStatus+"_prefix", key(parentPrefix+string(status))))
}

// MaskedEnv returns the sets of variables whose values may appear in a workload's output, starting with its own. A service's values can
// contain its parent's, as in JAVA_OPTS: -Dpassword=${PASSWORD}, and a proxy without variables may log those of other services. An
// unchanged service keeps running in later deployments, so their variables count too.
func (s *State) MaskedEnv(w *Deployment) []map[string]Sealed {
	sets := []map[string]Sealed{w.Spec.Env}
	if w.IsChild() {
		for d := range s.DeploymentsOf(w.Project, 0) {
			same := func(env map[string]Sealed) bool { return maps.EqualFunc(env, d.Spec.Env, Sealed.equal) }
			if len(d.Spec.Env) > 0 && (d.ID == w.Parent || d.Includes(w) && d.Status != StatusFailed && d.Status != StatusCancelled) && !slices.ContainsFunc(sets, same) {
				sets = append(sets, d.Spec.Env)
			}
		}
	}
	if len(sets) == 1 && len(w.Spec.Env) == 0 {
		return nil
	}
	return sets
}

// Owner returns the deployment that workload w currently belongs to. In order of preference, that is the active parent
// if it includes w, the newest superseded parent that includes w, or the parent that created w. A plain deployment is
// its own owner.
func (s *State) Owner(w *Deployment) *Deployment {
	if !w.IsChild() {
		return w
	}
	if active := s.ActiveOf(s.Project(w.Project)); active.Includes(w) {
		return active
	}
	if w.Status == StatusSuperseded || w.IsJob() {
		for d := range s.DeploymentsOf(w.Project, 0) {
			if d.Status == StatusSuperseded && d.Includes(w) {
				return d
			}
		}
	}
	return s.Deployment(w.Parent)
}

// Peer is a service replica that a workload's containers can reach; see View.
type Peer struct {
	ServiceConfig
	Workload *Deployment
}

// View returns the services that w's containers can reach, including w's own service, sorted by name. It returns nil for a
// plain deployment. The services are the members of w's owner, so the services of a new deployment can reach each other
// before it goes live, while the old services cannot reach the new ones. There are two exceptions. A service that was
// stopped to make way for its successor resolves to that successor once the successor is healthy. For a workload that is
// draining, a service that has already stopped resolves to the same service of the active deployment.
func (s *State) View(w *Deployment) []Peer {
	owner := s.Owner(w)
	if owner == nil {
		return nil
	}
	var next *Deployment
	for d := range s.ParentsIn(StatusRunning) {
		if d.Project == w.Project && !d.Preview && !w.Preview {
			next = d
		}
	}
	active := s.ActiveOf(s.Project(w.Project))
	var out []Peer
	for _, m := range owner.Members {
		peers := s.replicas(m)
		stopped := func(peer *Deployment) bool { // old services stop without waiting for a job's run
			return peer.Status == StatusSuperseded && (w.IsJob() || len(peer.Instances) == 0 || peer.Spec.Exclusive())
		}
		if n := s.Workload(active, m.Name); n != nil && active.IsParent() && !n.OneShot && every(peers, stopped) {
			peers = s.replicas(*active.Member(m.Name))
		}
		if n := s.Workload(next, m.Name); n != nil && n.StandsIn() {
			peers = []*Deployment{n}
		}
		for _, peer := range peers {
			out = append(out, Peer{m.ServiceConfig, peer})
		}
	}
	return out
}

// StandsIn reports whether a child deployment that is not live yet receives the connections of the live services, because its
// predecessor had to stop; see View.
func (d *Deployment) StandsIn() bool {
	return d.Spec.Exclusive() && !d.OneShot && (d.awaitsSwitch() || d.Rechecked && d.Status == StatusRunning)
}

// awaitsSwitch reports whether a child deployment has passed its health check, or run to completion, and is waiting for
// the other services so that all go live together.
func (d *Deployment) awaitsSwitch() bool {
	return d.Status == StatusRunning && d.Phase == PhaseHealthCheck && d.WaitingFor != ""
}

// Displaced returns the active workloads that must stop before w starts, because w needs exclusive use of its volumes. These
// are the workloads of the same service, and the workloads of other services that mount one of w's volumes now but not in
// the new deployment. So are removed services with which w shares a host path, a driver volume or the host's network. An unchanged service that keeps running is never returned. Displaced returns nil if w is a one-shot
// service or a child of a preview.
func (s *State) Displaced(w *Deployment) (out []*Deployment) {
	if !w.IsImage() || !w.Spec.Exclusive() || w.OneShot || w.IsChild() && w.Preview {
		return nil
	}
	owner := s.Owner(w)
	for _, old := range s.ActiveWorkloads(s.Project(w.Project)) {
		next := s.Workload(owner, old.Service)
		handsOver := old.Spec.SharesVolume(w.Spec) && (next == nil || !next.Spec.SharesVolume(w.Spec))
		samePorts := w.Spec.Container.Options().HostNetwork && old.Spec.Container.Options().HostNetwork
		renamed := s.Has(feature.ReplacedData) && (old.HasUnmanagedData() && w.takesOverMount(old, next) ||
			next == nil && !old.OneShot && (w.sharesUnmanaged(old) || samePorts))
		if old.ID != w.ID && old.IsImage() && (old.Service == w.Service || handsOver || renamed) {
			out = append(out, old)
		}
	}
	return out
}
