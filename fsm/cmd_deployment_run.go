package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// DeploymentStart starts a queued deployment on the nodes that the leader has chosen.
type DeploymentStart struct {
	ID      string   `cbor:"id"`
	Builder string   `cbor:"builder"`
	Targets []string `cbor:"targets"`
	// PlaceLater makes a deployment of containers wait for a DeploymentPlace once its images are known. Targets is final
	// only for a static site. From Level9, a leader's command is rejected without it.
	PlaceLater bool `cbor:"place_later,omitempty" level:"9"`
	// Usage is the nodes' measured resource usage, by node ID. Apply uses it to place services if PlaceLater is not set.
	Usage map[string]NodeUsage `cbor:"usage,omitempty" level:"8"`
}

// Kind implements Body.
func (DeploymentStart) Kind() Kind { return "deployment.start" }

// DeploymentAssign changes the nodes of a running deployment. It is rejected if the deployment is no longer in Phase.
type DeploymentAssign struct {
	ID      string   `cbor:"id"`
	Phase   Phase    `cbor:"phase"`
	Builder string   `cbor:"builder"`
	Targets []string `cbor:"targets"`
	Reason  string   `cbor:"reason"`
}

// Kind implements Body.
func (DeploymentAssign) Kind() Kind { return "deployment.assign" }

// DeploymentRetry retries a failed or stuck step. It is rejected if Attempt is no longer the step's current attempt.
type DeploymentRetry struct {
	ID      string `cbor:"id"`
	Phase   Phase  `cbor:"phase"`
	Node    string `cbor:"node"`
	Attempt int    `cbor:"attempt"`
	Reason  string `cbor:"reason"`
	// Code is Stuck if the step showed no progress or heartbeat.
	Code errs.Code `cbor:"code,omitempty"`
}

// Kind implements Body.
func (DeploymentRetry) Kind() Kind { return "deployment.retry" }

// DeploymentFail fails a running or queued deployment. It is rejected if the deployment is no longer in Phase.
type DeploymentFail struct {
	ID      string  `cbor:"id"`
	Phase   Phase   `cbor:"phase"`
	Failure Failure `cbor:"failure"`
}

// Kind implements Body.
func (DeploymentFail) Kind() Kind { return "deployment.fail" }

// DeploymentCancel cancels a deployment at a user's request.
type DeploymentCancel struct {
	ID string `cbor:"id"`
}

// Kind implements Body.
func (DeploymentCancel) Kind() Kind { return "deployment.cancel" }

func init() {
	register(false, applyDeploymentStart, func(b DeploymentStart) string { return b.ID })
	register(true, applyDeploymentAssign, func(b DeploymentAssign) string { return b.ID })
	register(false, applyDeploymentRetry, func(b DeploymentRetry) string { return b.ID })
	register(false, applyDeploymentFail, func(b DeploymentFail) string { return b.ID })
	register(true, applyDeploymentCancel, func(b DeploymentCancel) string { return b.ID })
}

// running returns a copy of a deployment, or an error unless it is running and in the given phase.
func (t *tx) running(id string, phase Phase) (*Deployment, error) {
	d := t.state().Deployment(id)
	if d == nil {
		return nil, notFound("deployment", id)
	}
	if d.IsParent() {
		return nil, errs.New(errs.StaleReport, "deployment %s has no steps: steps run separately for each of its services", id)
	}
	if d.Status != StatusRunning || d.Phase != phase {
		return nil, errs.New(errs.StaleReport, "outdated report: deployment %s is now %s in phase %s, but the report is for phase %s", id, d.Status, d.Phase, phase)
	}
	return d.clone(), nil
}

// checkAssignment validates the builder and the targets, and returns the targets sorted.
func (t *tx) checkAssignment(builder string, targets []string) ([]string, error) {
	s := t.state()
	var sorted []string
	for _, n := range targets {
		sorted = with(sorted, n)
	}
	if len(sorted) == 0 {
		return nil, errs.New(errs.BadCommand, "a deployment needs at least one target node")
	}
	for _, n := range append([]string{builder}, sorted...) {
		if s.Node(n) == nil {
			return nil, notFound("node", n)
		}
	}
	return sorted, nil
}

func applyDeploymentStart(t *tx, cmd Command, b DeploymentStart) (any, error) {
	s := t.state()
	d := s.Deployment(b.ID)
	if d == nil {
		return nil, notFound("deployment", b.ID)
	}
	if d.Status != StatusQueued {
		return nil, errs.New(errs.StaleReport, "cannot start deployment %s: it is %s and no longer queued", b.ID, d.Status)
	}
	if cmd.Term != 0 && !b.PlaceLater && t.has(feature.LeaderPlacement) {
		return nil, errs.New(errs.StaleReport, "cannot start deployment %s: the cluster was upgraded after the leader had chosen its nodes", b.ID)
	}
	for r := range s.DeploymentsIn(StatusRunning) {
		if r.Project == d.Project {
			return nil, errs.New(errs.Conflict, "deployment %s of project %q is still in progress", r.ID, d.Project)
		}
	}
	targets, err := t.checkAssignment(b.Builder, b.Targets)
	if err != nil {
		return nil, err
	}
	c := d.clone()
	c.Status, c.StartedAt, c.StartedIndex, c.Builder, c.Targets = StatusRunning, t.now, t.index, b.Builder, targets
	c.NodeUsage, c.Unplaced = b.Usage, b.PlaceLater
	if databases := s.databaseChildren(c, nil); c.Operation == OperationAddDatabase || s.ActiveOf(s.Project(ParentProject(c.Project))).HasAttached() || len(databases) > 0 {
		c.connect(databases) // the build and a compose file may use the URLs
		c.Unplaced = true
	}
	if err := cmp.Or(s.checkInherited(c), s.CheckStateful(c), s.checkBesideDatabases(c)); err != nil { // the live deployment may have changed while this deployment was queued
		t.giveUp(c, "", errs.From(err))
	} else if c.IsParent() {
		t.startRollback(c)
	} else if err := t.fixTargets(c); err != nil { // a rollback's artifact is known from the start
		t.giveUp(c, "", err)
	} else {
		t.enter(c, t.level().Next(PhaseQueued))
		t.attachToContainer(c, nil)
	}
	t.store(c)
	return nil, nil
}

func applyDeploymentAssign(t *tx, _ Command, b DeploymentAssign) (any, error) {
	d, err := t.running(b.ID, b.Phase)
	if err != nil {
		return nil, err
	}
	targets, err := t.checkAssignment(b.Builder, b.Targets)
	if err != nil {
		return nil, err
	}
	if d.AwaitsPlacement() {
		return nil, errs.New(errs.StaleReport, "deployment %s is waiting to be placed", d.ID)
	}
	// The update of a replicated database may continue with fewer members, and take its primary or an eligible standby back.
	g := t.state().GroupOf(d)
	returns := func(n string) bool {
		return g != nil && (n == g.PrimaryNode() || g.MemberOn(n) != nil && g.MemberOn(n).State == MemberEligible)
	}
	added := func(n string) bool { return !slices.Contains(d.Targets, n) && !returns(n) }
	if d.Immovable() && (!d.Replicated() || d.awaitsStart() || slices.ContainsFunc(targets, added)) {
		return nil, errs.New(errs.StaleReport, "service %s of deployment %s cannot be moved to another node in phase %s", d.Service, d.Parent, d.Phase)
	}
	d.Builder, d.Targets = b.Builder, targets
	d.Instances = slices.DeleteFunc(d.Instances, func(i Instance) bool { return !slices.Contains(targets, i.Node) })
	now := t.participants(d, d.Phase)
	for i := range d.Steps {
		s := &d.Steps[i]
		if s.Phase == d.Phase && s.State != StepAbandoned && !slices.Contains(now, s.Node) {
			s.State, s.FinishedAt, s.Message = StepAbandoned, t.now, b.Reason
		}
	}
	attempt := 1
	for _, s := range d.Steps {
		if s.Phase == d.Phase {
			attempt = max(attempt, s.Attempt+1)
		}
	}
	for _, node := range now {
		last := d.Step(d.Phase, node)
		if last != nil && last.State != StepAbandoned {
			continue
		}
		d.Attempt = attempt
		d.Steps = append(d.Steps, Step{Phase: d.Phase, Node: node, Attempt: attempt, State: StepPending, StartedAt: t.now, Term: t.term})
	}
	d.PhaseUpdatedAt = t.now
	t.event(d, "", eventReassigned, b.Reason)
	t.explainTaskLock(d)
	t.advance(d)
	t.store(d)
	return nil, nil
}

func applyDeploymentRetry(t *tx, _ Command, b DeploymentRetry) (any, error) {
	d, err := t.running(b.ID, b.Phase)
	if err != nil {
		return nil, err
	}
	s := d.Step(b.Phase, b.Node)
	if s == nil || s.Attempt != b.Attempt || s.State != StepFailed && s.State != StepPending {
		return nil, errs.New(errs.StaleReport, "attempt %d of phase %s on node %q has already ended", b.Attempt, b.Phase, b.Node)
	}
	s.Attempt++
	s.State, s.StartedAt, s.FinishedAt, s.Term = StepPending, t.now, 0, t.term
	d.Attempt, d.PhaseUpdatedAt = max(d.Attempt, s.Attempt), t.now
	d.countStuck(b.Code)
	t.event(d, b.Node, eventReason, b.Reason)
	put(t, tableDeployments, d, &d.Indexes)
	return nil, nil
}

func applyDeploymentFail(t *tx, _ Command, b DeploymentFail) (any, error) {
	d := t.state().Deployment(b.ID)
	if d == nil {
		return nil, notFound("deployment", b.ID)
	}
	if d.Status.Terminal() || d.Phase != b.Phase {
		return nil, errs.New(errs.StaleReport, "outdated report: deployment %s is now %s in phase %s, but the report was sent for phase %s", b.ID, d.Status, d.Phase, b.Phase)
	}
	d = d.clone()
	f := b.Failure
	f.Phase = b.Phase
	d.Failure = &f
	d.countStuck(f.Code)
	t.abort(d, StatusFailed, eventFailed, string(b.Phase), f.Message)
	t.store(d)
	return nil, nil
}

// countStuck increments the deployment's stuck count if code is Stuck.
func (d *Deployment) countStuck(code errs.Code) {
	if code == errs.Stuck {
		d.Stuck++
	}
}

func applyDeploymentCancel(t *tx, cmd Command, b DeploymentCancel) (any, error) {
	d := t.state().Deployment(b.ID)
	if d == nil {
		return nil, notFound("deployment", b.ID)
	}
	if d.Status.Terminal() {
		return nil, errs.New(errs.Conflict, "cannot cancel deployment %s: its status is %s", b.ID, d.Status).WithHint("only a queued or running deployment can be cancelled")
	}
	c := d.clone()
	t.abort(c, StatusCancelled, eventCancelledBy, cmd.Actor)
	t.store(c)
	return nil, nil
}
