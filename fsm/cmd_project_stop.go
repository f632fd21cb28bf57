package fsm

import (
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ProjectStop stops some services of a project, or all if Services is empty. Their containers get no new requests from this
// log entry on, and then drain and stop. Volumes, images and previews are kept. A stopped workload never runs again: a
// start replaces it with a new deployment. Services may also name jobs, which then start no runs.
type ProjectStop struct {
	Project  string   `cbor:"project"`
	Services []string `cbor:"services,omitempty"`
}

// Kind implements Body.
func (ProjectStop) Kind() Kind { return "project.stop" }

func init() {
	registerAt(Level8, true, applyProjectStop, func(b ProjectStop) string { return b.Project })
}

func (b ProjectStop) changes(*State) []string { return selection(b.Services) }

// Stopped reports whether all services of the project are stopped.
func (p *Project) Stopped() bool { return p.Health.Status == HealthStopped }

// applicationStopped reports whether the project is stopped, or its single container is while its attached databases run.
func (s *State) applicationStopped(p *Project) bool {
	w := s.Workload(s.ActiveOf(p), "")
	return p.Stopped() || w != nil && w.IsChild() && w.Stopped
}

// StoppedWithVolumesOn reports whether d is a stopped workload that can start again only on the node, which has its volumes.
func (s *State) StoppedWithVolumesOn(d *Deployment, node string) bool {
	return d.Stopped && slices.Contains(s.VolumeNodes(d), node)
}

// IdleWithVolumesOn returns the stopped workloads and Compose jobs that can run only on the node, which has their volumes.
func (s *State) IdleWithVolumesOn(node string) (idle []*Deployment) {
	for d := range s.DeploymentsIn(StatusActive) {
		if s.StoppedWithVolumesOn(d, node) {
			idle = append(idle, d)
		}
	}
	for j := range s.Jobs() {
		if w := s.Deployment(j.Deployment); w != nil && w.IsJob() && slices.Contains(s.VolumeNodes(w), node) {
			idle = append(idle, w)
		}
	}
	return idle
}

func applyProjectStop(t *tx, cmd Command, b ProjectStop) (any, error) {
	s := t.state()
	old := s.Project(b.Project)
	if old == nil {
		return nil, notFound("project", b.Project)
	}
	if old.Restore.moveHasStopped() { // the move would resume the services
		return nil, old.movingError()
	}
	live, err := s.operable(old)
	if err != nil {
		return nil, err
	}
	if !live.HasContainers() {
		return nil, notContainers(old, "stop")
	}
	names, jobs := s.splitJobs(b.Project, b.Services)
	for i := range names {
		if names[i], err = live.resolveService(names[i]); err != nil {
			return nil, err
		}
	}
	t.setJobsStopped(b.Project, true, func(job string) bool { return slices.Contains(jobs, job) })
	if len(names) == 0 && len(jobs) > 0 {
		return nil, nil
	}
	if t.has(feature.SafetySnapshots) && !old.Stopped() && s.SnapshotPolicy(old).Enabled() {
		// Retention spares the snapshots from before a stop, so it must also run between stops.
		var nodes []string
		for _, v := range s.VolumeSnapshots(old.Name) {
			nodes = with(nodes, v.Node)
		}
		for _, node := range slices.DeleteFunc(nodes, func(id string) bool { return s.Node(id) == nil }) {
			t.pruneSnapshots(old, node)
		}
	}
	for _, w := range s.ActiveWorkloads(old) {
		if !w.Stopped && (len(names) == 0 || slices.Contains(names, w.Service)) {
			t.stop(w, "stopped by "+cmd.Actor)
		}
	}
	p := t.afterStop(old)
	// The restore must not start these services again, or count them as left stopped.
	if t.has(feature.Recovery) && p.Restore != nil {
		r, named := *p.Restore, func(name string) bool { return len(names) == 0 || slices.Contains(names, name) }
		if start := s.Deployment(r.ID); r.Active() && r.Move == nil || start != nil && start.Status.InVain() {
			r.Services = slices.DeleteFunc(slices.Clone(r.Services), named)
		}
		r.LeftStopped = withoutServices(r.LeftStopped, named)
		p.Restore = &r
	}
	put(t, tableProjects, &p, &p.Indexes)
	for _, d := range collect(t.state().OnDemand()) {
		if d.Project == p.Name && t.state().applicationStopped(&p) {
			t.stopOnDemand(d, "the project was stopped")
		}
	}
	return nil, nil
}

// afterStop returns p with the health that follows from stopping some of its live workloads.
func (t *tx) afterStop(old *Project) Project {
	status, reason := HealthStopped, ""
	if live := t.state().ActiveOf(old); live.IsParent() {
		status, reason = t.state().servicesHealth(live)
	}
	p := *old
	p.Health, p.UpdatedAt = p.Health.withStatus(status, reason, t.now), t.now
	return p
}

// stop stops an active workload. Its instances stay in the state until their nodes report that the containers are gone.
func (t *tx) stop(w *Deployment, reason string) {
	c := w.clone()
	// Save the nodes in Targets. Once the instances are gone, VolumeNodes uses Targets to find the volumes.
	if c.Stopped = true; len(c.Instances) > 0 {
		c.Targets = t.state().replicaNodes(w)
	}
	if c.IsChild() {
		c.Health = c.Health.withStatus(HealthStopped, "", t.now)
	}
	for i, x := range c.Instances {
		c.Instances[i].Condition = x.withStatus(HealthStopped, "", t.now)
		t.orderOnce(&Repair{Kind: RepairRetire, Node: x.Node, Project: c.Project, Deployment: c.ID, Reason: reason})
	}
	t.event(c, "", eventReason, reason)
	put(t, tableDeployments, c, &c.Indexes)
}

// StoppingOn reports whether a stopped workload may still have a container on a node. That includes a container whose start was
// ordered before the stop.
func (s *State) StoppingOn(w *Deployment, node string) bool {
	return w.Stopped && (w.Serves(node) || s.placing(w, node))
}

// skipStart advances c, the new child deployment of a stopped service, without starting a container. c then waits to go
// live with the other services.
func (t *tx) skipStart(c *Deployment) {
	// Check the volumes now, because starting the service later reuses c without another check.
	if err := t.state().CheckVolumeChange(c); err != nil {
		t.giveUp(c, "", errs.From(err))
		return
	}
	if err := t.state().checkStoppedDissolution(c); err != nil {
		t.giveUp(c, "", err)
		return
	}
	for _, v := range c.Spec.Container.Volumes {
		for _, node := range c.Targets {
			if err := t.state().checkNotLeftBehind(t.state().Project(c.Project), c, v.Name, node); err != nil {
				t.giveUp(c, "", err)
				return
			}
		}
	}
	c.Phase, c.PhaseProgress, c.WaitingFor = PhaseHealthCheck, PhaseHealthCheck.Progress(), waitingForSwitch
	t.event(c, "", eventNotStarted)
}

// LastStarted returns the workload that last ran the service of live, which differs from live if that was deployed while the service
// was stopped. It returns live if there is no record of one.
func (s *State) LastStarted(live *Deployment) *Deployment {
	if !live.skippedStart() {
		return live
	}
	for w := range s.WorkloadsOf(live.Project) {
		if w.Service == live.Service && w.Status == StatusSuperseded && !w.Preview && w.IsImage() && !w.skippedStart() {
			return w
		}
	}
	return live
}

// skippedStart reports whether the workload was deployed while its service was stopped.
func (d *Deployment) skippedStart() bool {
	return slices.ContainsFunc(d.Events, func(e Event) bool {
		return e.Coded == eventNotStarted.with() || e.Message == frozenEventFormats[eventNotStarted]
	})
}

// checkStoppedDependencies returns an error if a child of d has tasks to run, and depends on a service that stays stopped.
func (s *State) checkStoppedDependencies(d *Deployment) *errs.Error {
	for _, c := range s.children(d) {
		for _, dep := range d.Member(c.Service).DependsOn {
			if w := s.Workload(d, dep.Service); w != nil && w.Stopped && !c.Stopped && s.TaskCount(c) > 0 {
				hint := "start the stopped service with `kontiki start %s %s`, then try again"
				if s.Has(feature.ReplacedData) { // its restored data may require this deployment's image
					hint += ". If it cannot start as it is, run `kontiki stop %[1]s` and deploy again, which starts all services"
				}
				return errs.New(errs.Conflict, "the %s depends on service %s, which is stopped", c.TaskName(0), dep.Service).WithHint(hint, d.Project, dep.Service)
			}
		}
	}
	return nil
}
