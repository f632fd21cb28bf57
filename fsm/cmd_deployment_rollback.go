package fsm

import (
	"cmp"
	"reflect"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// DeploymentRollback queues a deployment with the artifact and spec of an earlier deployment of the same project. Its
// result is a DeploymentCreated.
type DeploymentRollback struct {
	ID        string `cbor:"id"` // ULID of the new deployment, chosen by the proposer
	Project   string `cbor:"project"`
	Target    string `cbor:"target,omitempty"` // deployment ID; "" selects the previous live deployment
	Automatic bool   `cbor:"automatic,omitempty"`
	Reason    string `cbor:"reason,omitempty"` // reason for the rollback, shown in the timeline
	// From is the deployment that failed. If it is set, the rollback is rejected when a different deployment is live.
	From string `cbor:"from,omitempty"`
	// Missing, if set, is the ID of a deployment whose image the proposer found to be unavailable. Because describes the
	// attempts to find the image. A rollback to that deployment is rejected.
	Missing string `cbor:"missing,omitempty"`
	Because string `cbor:"because,omitempty"`
	// Variables redeploys the live deployment with the project's current variables. Target must then be "".
	Variables bool `cbor:"variables,omitempty" level:"6"`
	// ConfirmStateful allows the rollback to change the images of stateful services; see State.StatefulChanges.
	ConfirmStateful bool `cbor:"confirm_stateful,omitempty" level:"8"`
	// KeepVariables runs the target with the current variables instead of its own.
	KeepVariables bool `cbor:"keep_variables,omitempty" level:"9"`
	// KeepEnvironment promotes a preview into the live deployment's environment instead of the preview's.
	KeepEnvironment bool `cbor:"keep_environment,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (DeploymentRollback) Kind() Kind { return "deployment.rollback" }

func init() {
	register(true, applyDeploymentRollback, func(b DeploymentRollback) string { return b.Project })
}

func applyDeploymentRollback(t *tx, cmd Command, b DeploymentRollback) (any, error) {
	s := t.state()
	if err := checkNewID(s, b.ID); err != nil {
		return nil, err
	}
	if len(b.Reason) > 1000 || !Printable(b.Reason) || len(b.Because) > 1000 || !Printable(b.Because) {
		return nil, errs.New(errs.BadCommand, "the reason is too long or contains control characters")
	}
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	if b.From != "" && p.Active != b.From {
		return nil, errs.New(errs.StaleReport, "deployment %s is no longer the live deployment of project %q", clip(b.From), p.Name)
	}
	if b.Automatic && p.Stopped() {
		return nil, errs.New(errs.StaleReport, "project %q has been stopped", p.Name)
	}
	d, err := s.Redeployment(p, b)
	if err != nil {
		return nil, err
	}
	if t.has(feature.PreviewPromotion) && s.Promotes(d) && s.mayRevertAccess(d) {
		return nil, s.checkNoDeployment(p)
	}
	target := s.Deployment(cmp.Or(d.RollbackOf, d.Rebuilds))
	if missing := s.Deployment(b.Missing); missing != nil && target.Includes(missing) {
		return nil, ImageGone(target, b.Because)
	}
	if err := s.CheckStateful(d); err != nil {
		return nil, err
	}
	older, err := t.checkQueue(p.Name)
	if err != nil {
		return nil, err
	}
	if b.Automatic && s.busy(p.Name) {
		return nil, errs.New(errs.Conflict, "project %q has a newer deployment in progress", p.Name)
	}
	switch {
	case b.Variables, b.KeepVariables, t.has(feature.InheritedSettings) && s.Promotes(d):
		d.EnvIndex = t.index
	case t.has(feature.VariableHistory):
		d.EnvIndex = cmp.Or(target.EnvIndex, s.envSince(target))
	}
	if b.Reason != "" {
		t.enqueue(d, cmd.Actor, older, eventReason, b.Reason)
	} else {
		t.enqueue(d, cmd.Actor, older, eventQueuedRollback, target.ID)
	}
	if failed := s.ActiveOf(p); b.Automatic && failed != nil {
		t.notifyRollback(failed, b.Reason)
	}
	return DeploymentCreated{ID: d.ID, Number: d.Number}, nil
}

// mayRevertAccess reports whether d would replace a deployment in progress that may have other access rules. Only a rollback's rules
// are certain before its source has been read.
func (s *State) mayRevertAccess(d *Deployment) bool {
	return slices.ContainsFunc(collect(s.DeploymentsOf(d.Project, 0)), func(o *Deployment) bool {
		return !o.Preview && !o.Status.Terminal() && (o.RollbackOf == "" || !reflect.DeepEqual(o.Spec.Edge.Access, d.Spec.Edge.Access))
	})
}

// ImageGone returns the error for a rollback to an image that is no longer available.
func ImageGone(target *Deployment, because string) error {
	return errs.New(errs.Conflict, "the content of deployment #%d is no longer available: %s", target.Number, because).WithField("deployment").
		WithHint("start a node or the registry that has the image, or choose another deployment from: kontiki deployments --project %s", target.Project)
}

// busy reports whether the project has a queued or running deployment that is not a preview.
func (s *State) busy(project string) bool {
	for _, status := range []Status{StatusQueued, StatusRunning} {
		for d := range s.DeploymentsIn(status) {
			if d.Project == project && !d.Preview {
				return true
			}
		}
	}
	return false
}

// RollbackTo returns the deployment with the given ID if the project can roll back to it, or RollbackTarget if id is
// "". Otherwise it returns a NotFound or Conflict error.
func (s *State) RollbackTo(p *Project, id string) (*Deployment, error) {
	if id == "" {
		if d := s.RollbackTarget(p); d != nil {
			return d, nil
		}
		return nil, errs.New(errs.Conflict, "project %q has no earlier successful deployment to roll back to", p.Name).
			WithField("deployment").WithHint("deploy the source code of the earlier deployment again")
	}
	d := s.Deployment(id)
	refuse := func(code errs.Code, format string, args ...any) (*Deployment, error) {
		return nil, errs.New(code, format, args...).WithField("deployment").WithHint("list earlier deployments with: kontiki deployments --project %s", p.Name)
	}
	switch {
	case d == nil:
		return refuse(errs.NotFound, "deployment %q not found", clip(id))
	case d.Project != p.Name:
		return refuse(errs.NotFound, "deployment %s does not belong to project %q", id, p.Name)
	case d.IsChild():
		return refuse(errs.Conflict, "%s is only one service of deployment #%d, and services cannot be rolled back individually", id, d.Number)
	case d.ID == p.Active:
		return refuse(errs.Conflict, "deployment #%d is already live", d.Number)
	case d.Status == StatusQueued || d.Status == StatusRunning:
		return refuse(errs.Conflict, "deployment #%d is %s and has not been live yet", d.Number, d.Status)
	case d.Status != StatusSuperseded && d.Status != StatusPreview:
		return refuse(errs.Conflict, "deployment #%d was never live: its status is %s", d.Number, d.Status)
	case d.OnlyDatabases():
		return refuse(errs.Conflict, "deployment #%d has only databases, and no application to roll back to", d.Number)
	case !s.runnable(d):
		return refuse(errs.Conflict, "the files or image of deployment #%d have been deleted: only the last %d successful deployments are kept", d.Number, s.Settings().Keep)
	}
	return d, nil
}

// RollbackTarget returns the default target of a rollback: the most recent previously live deployment that is still
// retained. It returns nil if there is none.
func (s *State) RollbackTarget(p *Project) *Deployment {
	fit := func(d *Deployment) bool { return d.Status == StatusSuperseded && s.runnable(d) }
	active := s.ActiveOf(p)
	if active == nil {
		return nil
	}
	before := uint64(0)
	// Search from the last deployment that changed the code. Rolling back to a restart or scale of it would change
	// nothing.
	if base := s.Deployment(active.Base); base != nil {
		active, before = base, base.Number
	}
	for d := s.Deployment(active.Replaced); d != nil && d.Number < active.Number; d = s.Deployment(d.Replaced) {
		if fit(d) {
			return d
		}
		active = d // deployment numbers decrease, so the loop terminates
	}
	for d := range s.DeploymentsOf(p.Name, before) {
		if fit(d) {
			return d
		}
	}
	return nil
}

// runnable reports whether a successful deployment can be run again: its artifact has not been garbage collected and,
// for a static site, some node holds its content.
func (s *State) runnable(d *Deployment) bool {
	if d.IsParent() {
		return !d.Collected && !d.OnlyDatabases() && !slices.ContainsFunc(d.Members, func(m Member) bool {
			w := s.Deployment(m.Deployment)
			return !m.OneShot && !m.Attached && (w == nil || !s.runnable(w))
		})
	}
	a := d.Artifact
	if d.Collected || a == nil {
		return false
	}
	if a.Kind == ArtifactImage {
		return a.Content == "" || s.Blob(a.Content) != nil
	}
	return s.Blob(a.Content) != nil && s.Blob(a.Manifest) != nil
}

// RollbackInto returns the queued or running rollback that needs the deployment's artifact, or nil. The artifact is not
// garbage collected while such a rollback exists.
func (s *State) RollbackInto(id string) *Deployment {
	for _, status := range []Status{StatusRunning, StatusQueued} {
		for d := range s.DeploymentsIn(status) {
			if d.RollbackOf == id || d.Reverts == id {
				return d
			}
		}
	}
	for d := range s.ParentsIn(StatusRunning) {
		if d.RollbackOf == id || d.Reverts == id {
			return d
		}
	}
	return nil
}
