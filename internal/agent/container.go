package agent

import (
	"context"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// errReplaced is returned for a container that must not start because another deployment replaces it.
var errReplaced = errs.New(errs.StaleReport, "replaced by another deployment of the project")

// ensureApp ensures that the deployment's container is running. A project's containers start one at a time, so that two
// that must not overlap always detect each other.
func (a *Agent) ensureApp(ctx context.Context, d *fsm.Deployment, log *stepLog) (inst fsm.Instance, held []fsm.Held, err error) {
	if held, err = a.ensureImage(ctx, d, log); err != nil {
		return inst, nil, err
	}
	env, err := a.openEnv(ctx, d, log)
	if err != nil {
		return inst, nil, err
	}
	release, err := a.starts.Alone(ctx, d.Project, nil)
	if err != nil {
		return inst, nil, err
	}
	defer release()
	if a.mustNotStart(d) {
		return inst, nil, errReplaced
	}
	if err := a.requirePort(ctx, d); err != nil {
		return inst, nil, err
	}
	if err := a.checkVolumeChange(d, log); err != nil {
		return inst, nil, err
	}
	if err := a.keepData(ctx, d); err != nil {
		return inst, nil, err
	}
	if err := a.requireVolumes(ctx, d); err != nil {
		return inst, nil, err
	}
	if d.Spec.Exclusive() {
		if err := a.stopOthers(ctx, d, log); err != nil {
			return inst, nil, err
		}
	}
	if err := a.ensureOwnVolumes(ctx, d); err != nil {
		return inst, nil, err
	}
	if err := fault.Point("agent.container.before"); err != nil {
		return inst, nil, err
	}
	made, err := a.withKeptData(ctx, d)
	if err != nil {
		return inst, nil, err
	}
	if err := a.restoreVolumes(ctx, made); err != nil {
		return inst, nil, err
	}
	if inst, err = a.cfg.Apps.Containers.EnsureContainer(ctx, made, env); err != nil {
		return inst, nil, fmt.Errorf("start the container of deployment %s: %w", d.ID, err)
	}
	return inst, held, fault.Point("agent.container.after")
}

// requirePort rejects a deployment without a port if the active one has a port. Usually the image has lost its EXPOSE,
// and every request would fail. Rollbacks are exempt, because the user asked for that earlier deployment.
func (a *Agent) requirePort(ctx context.Context, d *fsm.Deployment) error {
	s := a.cfg.Replica.State()
	active := s.ActiveOf(s.Project(d.Project))
	if d.Status != fsm.StatusRunning || d.RollbackOf != "" || active == nil || !active.Listens() {
		return nil
	}
	o, err := a.cfg.Apps.Containers.ExpectedContainer(ctx, d)
	if err != nil || o.Listens {
		return err
	}
	return errs.New(errs.Invalid, "the image exposes no port, but the live deployment does: requests would not reach the new one").WithField("port").
		WithHint("set the port that it listens on, such as port: 8080, or EXPOSE it in the Dockerfile; deploy a worker without a port as a separate project")
}

// mustNotStart reports whether the deployment must not start here: it has ended, or it is live and a running deployment
// needs exclusive use of its volumes.
func (a *Agent) mustNotStart(d *fsm.Deployment) bool {
	s := a.cfg.Replica.State()
	now := s.Deployment(d.ID)
	if now == nil || now.Status != fsm.StatusRunning && !now.Live() {
		return true
	}
	other, under := a.exclusive(s, d.Project)
	return under && now.Live() && !apart(other, now)
}

// exclusive returns the project's deployment that is starting on this node and must not overlap with others, if there
// is one.
func (a *Agent) exclusive(s *fsm.State, project string) (*fsm.Deployment, bool) {
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if d.Project == project && d.IsImage() && d.Spec.Exclusive() && d.Phase.Order() >= fsm.PhaseCopyingFiles.Order() &&
			slices.Contains(d.Targets, a.cfg.Node) {
			return d, true
		}
	}
	return nil, false
}

// apart reports whether two deployments may overlap even though one is exclusive: one of them serves only its own
// hostname, and they share no volume.
func apart(d, other *fsm.Deployment) bool {
	return other != nil && (d.OwnHostOnly() || other.OwnHostOnly()) && !d.Spec.SharesVolume(other.Spec)
}

// stopOthers stops the project's other containers on this node that have volumes, because all its deployments share
// them.
func (a *Agent) stopOthers(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	all, err := a.cfg.Apps.Containers.Containers(ctx)
	if err != nil {
		return fmt.Errorf("list containers that use the same volumes: %w", err)
	}
	for _, c := range all {
		other := a.cfg.Replica.State().Deployment(c.Deployment)
		if c.Project != d.Project || c.Deployment == d.ID || other != nil && len(other.Spec.Container.Volumes) == 0 || apart(d, other) {
			continue
		}
		if d.Preview {
			return errs.New(errs.Conflict, "the preview needs volumes that deployment %s is using", c.Deployment).
				WithHint("set overlap: true if the application can share its volumes, or deploy the preview without volumes")
		}
		log.line("info", fmt.Sprintf("stopping the container of deployment %s first, because both use the project's volumes", c.Deployment))
		if err := fault.Point("agent.container.stop.before"); err != nil {
			return err
		}
		if err := a.stopApp(ctx, d.Project, c.Deployment, other, a.graceOf(other)); err != nil {
			return fmt.Errorf("stop the container of deployment %s: %w", c.Deployment, err)
		}
		if err := fault.Point("agent.container.stop.after"); err != nil {
			return err
		}
	}
	return nil
}
