package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// enter moves the deployment into a phase and creates its steps. It passes straight through phases that have no work or
// whose work was completed early.
func (t *tx) enter(d *Deployment, phase Phase) {
	if !d.IsParent() && !d.IsChild() && (phase == PhaseCopyingFiles || phase == PhaseActive) { // schedule and coordinate check a parent
		if err := t.state().checkDroppedGroups(d); err != nil {
			t.giveUp(d, "", err)
			return
		}
	}
	d.Phase, d.PhaseProgress, d.PhaseUpdatedAt, d.Attempt = phase, phase.Progress(), t.now, 1
	t.inheritPrivateImage(d)
	if phase == PhaseActive {
		t.inheritBuildRecords(d)
		t.activate(d)
		t.recordVolumes(d, d.nodes()...)
		t.snapshotAfterMigration(d)
		return
	}
	t.event(d, "", eventEntered, string(phase))
	if !t.claimPorts(d) {
		return
	}
	if phase == PhaseCopyingFiles {
		t.targetMembers(d)
		t.prepareExclusive(d)
	}
	over := false
	for _, node := range t.participants(d, phase) {
		s, ahead := t.step(d, phase, node)
		d.Steps = append(d.Steps, s)
		over = over || ahead
	}
	if d.RoleIn(phase) == RoleNone {
		d.Steps = append(d.Steps, Step{Phase: phase, Attempt: 1, State: StepSkipped, StartedAt: t.now, FinishedAt: t.now, Term: t.term})
		over = true
	}
	if over {
		t.advance(d)
	}
}

// prepareExclusive prepares for a deployment that must stop the active deployment before it starts (see Spec.Exclusive). It
// cancels pending repairs that would place the active deployment on the new deployment's targets, and stops on-demand
// deployments that share the new deployment's volumes.
func (t *tx) prepareExclusive(d *Deployment) {
	if !d.IsImage() || !d.Spec.Exclusive() {
		return
	}
	t.stopOnDemandFor(d)
	displaced := t.state().Displaced(d)
	for _, n := range d.Targets {
		for _, r := range collect(t.state().PendingRepairs(n)) {
			other := t.state().Deployment(r.Deployment)
			if other != nil && (other.IsChild() || d.IsChild() && !other.OwnHostOnly()) && !slices.Contains(displaced, other) {
				continue // d does not displace this deployment, so keep its repair
			}
			if r.Kind == RepairPlace && r.Project == d.Project && (other == nil || !other.OwnHostOnly() || d.Spec.SharesVolume(other.Spec)) {
				c := *r
				c.State, c.FinishedAt, c.Message = StepAbandoned, t.now, t.sprintf("replaced by the newer deployment %s", t.deploymentName(d))
				put(t, tableRepairs, &c, &c.Indexes)
			}
		}
	}
}

// participants returns the nodes that work in a phase.
func (t *tx) participants(d *Deployment, phase Phase) []string {
	switch d.RoleIn(phase) {
	case RoleBuilder:
		return []string{d.Builder}
	case RoleTarget:
		return d.Targets
	}
	return nil
}

// advance moves the deployment to the next phase once every participant has reported success.
func (t *tx) advance(d *Deployment) {
	d.WaitingFor = ""
	for i := range d.Steps {
		if s := &d.Steps[i]; s.Phase == d.Phase && (s.State == StepPending || s.State == StepFailed) {
			return
		}
	}
	if !d.hold() {
		t.enter(d, t.level().Next(d.Phase))
	}
}

// activate makes the deployment live. From this log entry on, every node routes the project's requests to it.
func (t *tx) activate(d *Deployment) {
	d.FinishedAt = t.now
	for i := range d.Instances { // each instance has just passed its health check
		d.Instances[i].Condition = d.Instances[i].withStatus(HealthHealthy, "", t.now)
	}
	if d.Preview {
		d.Status = StatusPreview
		t.event(d, "", eventReady, strings.Join(d.Targets, ", "))
		t.notifyDeployment(d, NoticeDeployed)
		t.clearLeftOut(d)
		return
	}
	p := *t.state().Project(d.Project)
	if old := t.state().Deployment(p.Active); old != nil && old.ID != d.ID {
		t.supersede(old, d)
		d.Replaced = old.ID
	}
	// Add volumes for the image's VOLUME paths, which are missing if the deployment was built below Level4.
	if t.has(feature.ImageVolumes) {
		d.Spec = d.Keeping().Spec
	}
	t.replacePreviews(d)
	health, reason := HealthHealthy, ""
	if d.IsParent() { // an unchanged service that kept running may be unhealthy
		health, reason = t.state().servicesHealth(d)
	}
	p.Active, p.UpdatedAt, p.Health = d.ID, t.now, p.Health.withStatus(health, reason, t.now)
	d.Status = StatusActive
	if len(d.Targets) == 0 && t.has(feature.CodedEvents) {
		t.event(d, "", eventActiveNowhere)
	} else {
		t.event(d, "", eventActive, strings.Join(d.Targets, ", "))
	}
	t.notifyDeployment(d, NoticeDeployed)
	if d.Spec.Domains != nil {
		p.Domains = t.free(&p, d)
	}
	put(t, tableProjects, &p, &p.Indexes)
	t.clearLeftOut(d)
	t.syncJobs(d)
	t.finishDatabaseChange(d)
}

// supersede retires an active deployment. It also retires the services that next does not reuse, each before its
// dependencies.
func (t *tx) supersede(old, next *Deployment) {
	c := old.clone()
	t.finish(c, StatusSuperseded, eventReplaced, next.ID)
	// Save the current nodes in Targets, because the replicas may have moved since the start. Once the instances are
	// gone, VolumeNodes uses Targets to find the volumes.
	if (c.HasVolumes() || t.has(feature.ReplacedData) && c.HasUnmanagedData()) && len(c.Instances) > 0 && !c.Stopped {
		c.Targets = t.state().replicaNodes(c)
	}
	c.Stopped = false
	put(t, tableDeployments, c, &c.Indexes)
	if c.IsImage() {
		for _, i := range c.Instances {
			t.retireOn(i.Node, c)
		}
	}
	for _, m := range slices.Backward(StartOrder(old.Members)) {
		for _, w := range t.state().replicas(m) {
			if w.Status == StatusActive && !next.Includes(w) {
				t.supersede(w, next)
			}
		}
	}
}

// replacePreviews garbage collects the previews that were stopped for the exclusive deployment d (see Spec.Exclusive),
// because they cannot run while d is live. A preview that is being promoted keeps its artifact, but stops serving.
func (t *tx) replacePreviews(d *Deployment) {
	for _, p := range t.stoppedPreviews(d, d.Targets) {
		c := p.clone()
		if d.RollbackOf == p.ID {
			c.Instances = slices.DeleteFunc(c.Instances, func(i Instance) bool { return slices.Contains(d.Targets, i.Node) })
			put(t, tableDeployments, c, &c.Indexes)
			continue
		}
		reason := t.sprintf("the project's volumes are now in use by deployment %s", t.deploymentName(d))
		c.Collected = true
		t.event(c, "", eventCollected, reason)
		put(t, tableDeployments, c, &c.Indexes)
		t.orderCleanups(c, t.nodesWithData(c), reason)
	}
}

// stoppedPreviews returns the project's previews on the given nodes that cannot run alongside the deployment.
func (t *tx) stoppedPreviews(d *Deployment, nodes []string) (out []*Deployment) {
	if !d.IsImage() || !d.Spec.Exclusive() {
		return nil
	}
	for p := range t.state().DeploymentsOf(d.Project, 0) {
		if p.ID != d.ID && p.Status == StatusPreview && !p.Collected && p.IsImage() && d.Spec.SharesVolume(p.Spec) &&
			slices.ContainsFunc(nodes, p.Serves) {
			out = append(out, p)
		}
	}
	return out
}

// free returns the domains that the project will have once d is live. It omits new domains that another project has
// claimed in the meantime.
func (t *tx) free(p *Project, d *Deployment) []string {
	var out []string
	for _, domain := range t.state().DomainsAfter(p, d) {
		kept := t.has(feature.DomainOwnership) && slices.Contains(p.Domains, domain)
		if _, err := t.domains(d.Project, []string{domain}); err != nil && !kept {
			t.event(d, "", eventDomainSkipped, t.worded(err).Message)
			continue
		}
		out = with(out, domain)
	}
	return out
}

// retireOn orders a node to drain and stop the containers of a deployment that was replaced.
func (t *tx) retireOn(node string, d *Deployment) {
	t.orderOnce(&Repair{Kind: RepairRetire, Node: node, Project: d.Project, Deployment: d.ID, Reason: "the deployment was replaced"})
}

// clearLeftOut orders cleanup on nodes that were removed from the deployment's targets, because the state keeps no other
// record that those nodes have the deployment's data. If such a node has to serve the deployment later, a placement repair
// follows the cleanup. A member of a replicated database keeps its container, because it may have recovered, or even be the primary.
func (t *tx) clearLeftOut(d *Deployment) {
	var nodes []string
	for i := range d.Steps {
		s := &d.Steps[i]
		if s.State == StepAbandoned && d.RoleIn(s.Phase) == RoleTarget && !slices.Contains(d.Targets, s.Node) {
			nodes = with(nodes, s.Node)
		}
	}
	if g := t.state().GroupOf(d); g != nil {
		nodes = slices.DeleteFunc(nodes, func(n string) bool {
			m := g.MemberOn(n)
			if m == nil || m.State == MemberDiscarded || !t.state().isReady(n) {
				return false
			}
			t.orderOnce(&Repair{Kind: RepairPlace, Node: n, Project: d.Project, Deployment: d.ID, Reason: "the node has member " + m.Name + " of the database"})
			return true
		})
	}
	t.orderCleanups(d, nodes, t.sprintf("the node is no longer a target of the deployment"))
}

// finish sets the deployment's final status. A superseded deployment stays in PhaseActive; every other status moves it
// to PhaseFailed.
func (t *tx) finish(d *Deployment, status Status, code eventCode, args ...string) {
	d.Status, d.FinishedAt, d.PhaseUpdatedAt, d.WaitingFor = status, t.now, t.now, ""
	d.Database = nil
	if status != StatusSuperseded {
		d.Phase, d.PhaseProgress = PhaseFailed, PhaseFailed.Progress()
	}
	t.event(d, "", code, args...)
}

// abort ends an unsuccessful deployment and orders every node that took part to clean up.
func (t *tx) abort(d *Deployment, status Status, code eventCode, args ...string) {
	var nodes []string
	for i := range d.Steps {
		s := &d.Steps[i]
		if s.Node != "" {
			nodes = with(nodes, s.Node)
		}
		if s.State == StepPending {
			s.State, s.FinishedAt = StepAbandoned, t.now
		}
	}
	d.Instances = nil
	t.finish(d, status, code, args...)
	if status == StatusFailed && !d.IsChild() {
		t.notifyDeployment(d, NoticeFailed)
	}
	reason := "the deployment " + string(status)
	if status != StatusFailed && t.has(feature.RepairWording) {
		reason = "the deployment was " + string(status)
	}
	for _, n := range nodes {
		if !t.state().staying(n) {
			t.recordUnreported(d, n)
		}
	}
	t.orderCleanups(d, nodes, reason)
	t.restartReplaced(d)
}

// restartReplaced restarts the active deployment, and previews with the same volumes, on nodes where an aborted exclusive
// deployment may have stopped their containers.
func (t *tx) restartReplaced(d *Deployment) {
	if !d.IsImage() || !d.Spec.Exclusive() {
		return
	}
	var nodes []string
	for i := range d.Steps {
		if s := &d.Steps[i]; d.RoleIn(s.Phase) == RoleTarget && s.Node != "" {
			nodes = with(nodes, s.Node)
		}
	}
	for _, was := range append(t.stoppedPreviews(d, nodes), t.state().Displaced(d)...) {
		for _, n := range nodes {
			if was.Serves(n) {
				t.orderOnce(&Repair{Kind: RepairPlace, Node: n, Project: d.Project, Deployment: was.ID,
					Reason: t.sprintf("stopped for deployment %s, which did not go live", t.deploymentName(d))})
			}
		}
	}
}

// giveUp fails a deployment because of an error that Apply detected, rather than an error that a node reported.
func (t *tx) giveUp(d *Deployment, node string, err *errs.Error) {
	err = t.worded(err)
	d.Failure = &Failure{Phase: d.Phase, Node: node, Code: err.Code, Message: err.Message, Hint: err.Hint}
	t.abort(d, StatusFailed, eventFailed, string(d.Phase), err.Message)
}

// instance returns the deployment's instances, updated with the instance i that a node reported. The reported health is
// ignored, because only the leader sets the health.
func (t *tx) instance(d *Deployment, i Instance) []Instance {
	i.PlacedAt, i.PlacedIndex, i.Condition, i.Restarts, i.Run = t.now, t.index, Condition{}, 0, ContainerRun{}
	for _, old := range d.Instances {
		if old.Node == i.Node {
			i.PlacedAt, i.PlacedIndex, i.Condition, i.Restarts, i.Run = old.PlacedAt, old.PlacedIndex, old.Condition, old.Restarts, old.Run
		}
	}
	return withInstance(d.Instances, i)
}

func withInstance(set []Instance, i Instance) []Instance {
	at, found := slices.BinarySearchFunc(set, i.Node, func(a Instance, node string) int { return strings.Compare(a.Node, node) })
	rest := set[at:]
	if found {
		rest = rest[1:]
	}
	return slices.Concat(set[:at], []Instance{i}, rest)
}

func withoutInstance(set []Instance, node string) []Instance {
	return slices.DeleteFunc(slices.Clone(set), func(i Instance) bool { return i.Node == node })
}
