package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Values of WaitingFor that do not name a dependency.
const (
	waitingForImages    = "the images of the other services"
	waitingForSwitch    = "the other services"
	waitingForScheduler = "the scheduler"
)

// store saves a deployment that was queued or running. If the deployment is part of a multi-service deployment, store then
// advances the parent and its children.
func (t *tx) store(d *Deployment) {
	put(t, tableDeployments, d, &d.Indexes)
	switch {
	case d.IsChild():
		t.coordinate(t.state().Deployment(d.Parent).clone())
	case d.IsParent():
		t.coordinate(d.clone())
	}
	t.dissolveUnusedGroups(d.Project)
}

// hold pauses a deployment that has finished its phase but must wait for other services or for the scheduler, and reports
// whether it did. Only coordinate and DeploymentPlace resume it.
func (d *Deployment) hold() bool {
	switch {
	case d.IsChild() && d.Phase == PhaseBuilding:
		d.WaitingFor = waitingForImages
	case d.IsChild() && d.Phase == PhaseHealthCheck:
		d.WaitingFor = waitingForSwitch
	case d.Unplaced && d.IsImage() && d.Phase == PhaseBuilding:
		d.WaitingFor = waitingForScheduler
	}
	return d.WaitingFor != ""
}

// awaitsStart reports whether a child has its image and has not started yet.
func (d *Deployment) awaitsStart() bool {
	return d.Status == StatusRunning && d.Phase == PhaseBuilding && d.WaitingFor != ""
}

// coordinate advances the parent deployment d after a change to d or to one of its children. d is modified, so it must
// be a copy.
func (t *tx) coordinate(d *Deployment) {
	s := t.state()
	if d.Status == StatusRunning {
		t.failWithChild(d)
	}
	if d.Status == StatusRunning && d.Phase.Order() <= PhaseBuilding.Order() && !d.AwaitsPlacement() && every(s.children(d), (*Deployment).awaitsStart) {
		t.schedule(d)
	}
	switch {
	case d.Status.InVain():
		t.abortChildren(d)
	case d.Phase.Order() < PhaseCopyingFiles.Order():
	case every(s.children(d), (*Deployment).awaitsSwitch):
		if err := s.checkDroppedGroups(d); err != nil { // a node's removal began after schedule
			t.giveUp(d, "", err)
			t.abortChildren(d)
		} else if !t.recheck(d) {
			t.switchServices(d)
		}
	default:
		t.openGates(d)
		if t.failWithChild(d); d.Status.InVain() { // a child deployment can fail while it is being started, and no node would report that failure
			t.abortChildren(d)
		} else {
			t.followChildren(d)
		}
	}
	if d.Status == StatusRunning {
		d.PhaseUpdatedAt = t.now
	}
	put(t, tableDeployments, d, &d.Indexes)
}

// schedule decides which child deployments run, once all of their images are known. They then wait to be placed.
func (t *tx) schedule(d *Deployment) {
	t.dropUnchanged(d)
	t.addReplicas(d)
	if t.failWithChild(d); d.Status != StatusRunning {
		return
	}
	var err *errs.Error
	if s := t.state(); slices.ContainsFunc(s.children(d), func(c *Deployment) bool { return s.TaskCount(c) > 0 }) {
		err = s.CheckTaskLock(d) // fail now, so that no database is stopped for a deployment that cannot finish
	}
	if err = cmp.Or(err, t.state().checkStoppedDependencies(d), t.state().checkDroppedGroups(d)); err == nil && !d.Unplaced {
		err = t.placeChildren(d)
	}
	if d.NodeUsage = nil; err != nil {
		t.giveUp(d, "", err)
	} else if d.Unplaced && len(t.state().children(d)) > 0 {
		d.WaitingFor = waitingForScheduler
	} else {
		t.startServices(d)
	}
}

// startServices moves a parent whose children have been placed to the phase in which they start.
func (t *tx) startServices(d *Deployment) {
	d.Unplaced = false
	t.follow(d, PhaseCopyingFiles)
	for _, c := range t.state().children(d) {
		if c.Stopped {
			c = c.clone()
			t.skipStart(c)
			put(t, tableDeployments, c, &c.Indexes)
		}
	}
	t.failWithChild(d)
}

func every(children []*Deployment, is func(*Deployment) bool) bool {
	return !slices.ContainsFunc(children, func(c *Deployment) bool { return !is(c) })
}

// failWithChild ends a parent if one of its children has failed or was cancelled.
func (t *tx) failWithChild(d *Deployment) {
	for _, c := range t.state().children(d) {
		if !c.Status.InVain() {
			continue
		}
		if c.Failure != nil {
			f := *c.Failure
			f.Message = c.Qualify(f.Message)
			d.Failure = &f
		}
		d.Stuck += c.Stuck
		t.abort(d, c.Status, eventServiceEnded, cmp.Or(c.Service, c.Project), c.Events[len(c.Events)-1].coded())
		return
	}
}

// abortChildren cancels the child deployments of a parent that has ended, each before its dependencies. Services reused
// from an earlier deployment are not affected.
func (t *tx) abortChildren(d *Deployment) {
	for _, c := range slices.Backward(t.state().children(d)) {
		if c.Status == StatusRunning {
			c = c.clone()
			t.abort(c, StatusCancelled, eventCancelledWithParent, string(d.Status))
			put(t, tableDeployments, c, &c.Indexes)
		}
	}
}

// dropUnchanged cancels the new child deployment of each service that turns out to be unchanged once its image is
// pulled. The service's live containers keep running.
func (t *tx) dropUnchanged(d *Deployment) {
	for _, c := range t.state().children(d) {
		if c.Replica == 0 && t.state().keepsRunning(d, c) {
			dropped := c.clone()
			t.finish(dropped, StatusCancelled, eventNotNeeded)
			put(t, tableDeployments, dropped, &dropped.Indexes)
			t.carryOver(d, c, eventServiceUnchanged)
		}
	}
}

// openGates starts the child deployments whose dependencies are met. An unchanged service that keeps running satisfies
// every depends_on condition as soon as its own dependencies are met.
func (t *tx) openGates(d *Deployment) {
	s := t.state()
	blocked := map[string]string{} // what each service waits for
	for _, m := range StartOrder(d.Members) {
		for _, dep := range m.DependsOn {
			blocked[m.Name] = cmp.Or(blocked[m.Name], s.unmet(d, dep), blocked[dep.Service])
		}
		if m.OneShot && !d.Replaces(m) {
			continue
		}
		waitingFor, children := blocked[m.Name], s.replicas(m)
		if d.Replaces(m) && !children[0].awaitsStart() {
			delete(blocked, m.Name)
			waitingFor = ""
		}
		t.setGate(d, children[0], waitingFor)
		if waitingFor == "" && !children[0].started() { // the first replica runs the release commands for all replicas
			waitingFor = "the first replica to start"
		}
		for _, c := range children[1:] {
			t.setGate(d, c, waitingFor)
		}
	}
}

// setGate starts the waiting child c of d if waitingFor is "". Otherwise it records what c is waiting for.
func (t *tx) setGate(d, c *Deployment, waitingFor string) {
	if !c.awaitsStart() || c.WaitingFor == waitingFor {
		return
	}
	c = c.clone()
	if c.WaitingFor = waitingFor; waitingFor == "" {
		t.event(d, "", eventServiceStarting, cmp.Or(c.Service, c.Project), strings.Join(c.Targets, ", "), c.PlacementReason)
		t.enter(c, t.level().Next(PhaseBuilding))
	} else {
		t.event(c, "", eventWaiting, waitingFor)
	}
	put(t, tableDeployments, c, &c.Indexes)
}

// started reports whether a child's containers have been started.
func (d *Deployment) started() bool { return d.Phase.Order() > PhaseCopyingFiles.Order() }

// unmet describes the condition of a dependency that is not met yet in the parent d, or returns "".
func (s *State) unmet(d *Deployment, dep Dependency) string {
	m := *d.Member(dep.Service)
	switch children := s.replicas(m); {
	case !d.Replaces(m) || every(children, (*Deployment).awaitsSwitch):
		return ""
	case m.OneShot:
		return dep.Service + " to complete"
	case dep.Condition != ServiceStarted:
		return dep.Service + " to be healthy"
	case !every(children, (*Deployment).started):
		return dep.Service + " to start"
	}
	return ""
}

// followChildren moves a parent deployment to the phase of its least advanced child.
func (t *tx) followChildren(d *Deployment) {
	slowest := PhaseHealthCheck
	for _, c := range t.state().children(d) {
		if c.Phase.Order() < slowest.Order() {
			slowest = c.Phase
		}
	}
	t.follow(d, slowest)
}

// follow advances a parent deployment to the given phase. A parent has no steps of its own in the phases that it passes
// through.
func (t *tx) follow(d *Deployment, to Phase) {
	for d.Phase.Order() < to.Order() {
		d.Phase, d.Attempt = t.level().Next(d.Phase), 1
		d.PhaseProgress = d.Phase.Progress()
		t.event(d, "", eventEntered, string(d.Phase))
	}
}

// staleCheck is the age, in milliseconds, after which a passed health check is too old for the services to go live.
const staleCheck = 5_000

// recheck repeats the health check of each child deployment that has waited longer than staleCheck for the other
// services, because it may have crashed in the meantime. It reports whether any check is repeated. Each child is
// rechecked at most once, so going live cannot be postponed forever.
func (t *tx) recheck(d *Deployment) (started bool) {
	for _, c := range t.state().children(d) {
		if c.OneShot || c.Rechecked {
			continue
		}
		c = c.clone()
		for _, node := range c.Targets {
			if s := c.Step(PhaseHealthCheck, node); s != nil && t.now-s.FinishedAt > staleCheck {
				s.Attempt, s.State, s.StartedAt, s.FinishedAt, s.Term = s.Attempt+1, StepPending, t.now, 0, t.term
				c.Attempt, c.PhaseUpdatedAt, c.WaitingFor, c.Rechecked = max(c.Attempt, s.Attempt), t.now, "", true
			}
		}
		if c.Rechecked {
			t.event(c, "", eventRechecking)
			put(t, tableDeployments, c, &c.Indexes)
			started = true
		}
	}
	return started
}

// switchServices makes a parent and all of its children live in this log entry.
func (t *tx) switchServices(d *Deployment) {
	t.follow(d, PhaseHealthCheck)
	t.releaseFolders(d)
	d.Targets = nil
	for _, c := range t.state().children(d) {
		c = c.clone()
		t.activateChild(c)
		put(t, tableDeployments, c, &c.Indexes)
	}
	for _, w := range t.state().Workloads(d) {
		for _, node := range w.nodes() {
			d.Targets = with(d.Targets, node)
		}
	}
	t.enter(d, PhaseActive)
}

// activateChild sets the final status of a child deployment that was waiting for all services to go live.
func (t *tx) activateChild(c *Deployment) {
	c.Phase, c.PhaseProgress, c.PhaseUpdatedAt, c.FinishedAt, c.WaitingFor = PhaseActive, PhaseActive.Progress(), t.now, t.now, ""
	c.setHandover(false)
	t.clearLeftOut(c)
	if c.IsJob() { // a job has no volumes to record until its first run creates them
		c.Status, c.Instances = StatusCompleted, nil
		t.event(c, "", eventReadyToRun, strings.Join(c.Targets, ", "))
		return
	}
	t.recordVolumes(c, c.nodes()...)
	if c.OneShot {
		for _, node := range c.Targets {
			t.orderOnce(&Repair{Kind: RepairRetire, Node: node, Project: c.Project, Deployment: c.ID, Reason: "the one-shot service completed"})
		}
		c.Status, c.Instances = StatusCompleted, nil
		t.event(c, "", eventCompleted, strings.Join(c.Targets, ", "))
		return
	}
	for i := range c.Instances {
		c.Instances[i].Condition = c.Instances[i].withStatus(HealthHealthy, "", t.now)
	}
	c.Status, c.Health = StatusActive, c.Health.withStatus(HealthHealthy, "", t.now)
	if c.Stopped {
		c.Health = c.Health.withStatus(HealthStopped, "", t.now)
	}
	if c.Preview {
		c.Status = StatusPreview
	} else if old := t.state().ActiveFor(c); old != nil {
		if c.Replaced = old.ID; c.Stopped && old.Stopped && t.has(feature.SafetySnapshots) {
			c.Health.Since = cmp.Or(old.Health.Since, t.state().Project(c.Project).Health.Since) // see StoppedSince; a single container has no health of its own
		}
	}
	if c.Stopped && c.Replaced == "" {
		if old := t.state().stoppedMain(t.state().Owner(c)); old != nil && t.state().Owner(c).isMain(c) {
			c.Health.Since = old.Health.Since
		}
	}
	if !c.Stopped {
		t.replacePreviews(c)
		t.event(c, "", eventReady, strings.Join(c.Targets, ", "))
	}
}

// servicesHealth returns the health of a parent deployment, which is the worst health of its services. A service is
// essential if it handles requests or is a dependency of an essential service. If there are essential services, a failure of
// any other service, except a replicated database, makes the parent degraded but not unhealthy. Stopped services do not count,
// unless all are stopped.
func (s *State) servicesHealth(d *Deployment) (HealthStatus, string) {
	essential := map[string]bool{}
	for _, m := range slices.Backward(StartOrder(d.Members)) {
		if len(m.Routes) > 0 || m.Passthrough.Enabled() || essential[m.Name] {
			essential[m.Name] = true
			for _, dep := range m.DependsOn {
				essential[dep.Service] = true
			}
		}
	}
	bySeverity := []HealthStatus{HealthHealthy, HealthDegraded, HealthStarting, HealthUnknown, HealthUnhealthy}
	worst, reason := HealthHealthy, ""
	var stopped []string
	for _, w := range s.Workloads(d) {
		status := w.Health.Status
		if w.Stopped {
			stopped = with(stopped, w.Service)
		}
		if w.OneShot || w.Stopped || status == HealthHealthy {
			continue
		}
		otherServes := slices.ContainsFunc(s.replicas(*d.Member(w.Service)), func(o *Deployment) bool { return o.Health.Status.Serving() })
		if otherServes || len(essential) > 0 && !essential[w.Service] && !w.Replicated() {
			status = HealthDegraded
		}
		if slices.Index(bySeverity, status) > slices.Index(bySeverity, worst) {
			worst, reason = status, w.Qualify(w.Health.Reason)
		}
	}
	switch {
	case len(stopped) == len(d.serviceNames()):
		return HealthStopped, ""
	case len(stopped) > 0 && worst == HealthHealthy:
		stopped[0] = cmp.Or(stopped[0], "the application") // a single container has no name
		return worst, "stopped: " + join(stopped)
	}
	return worst, reason
}
