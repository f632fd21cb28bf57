package agent

import (
	"context"
	"fmt"
	"slices"

	"kontiki/fsm"
)

// removeVolumes removes, with a deployment that has come to nothing, the volumes that were made for it, and those that others like
// it have left because it had them.
func (a *Agent) removeVolumes(ctx context.Context, d *fsm.Deployment) error {
	if len(d.Spec.Container.Volumes) == 0 {
		return nil
	}
	return a.cfg.Apps.Containers.RemoveVolumes(ctx, d.Project, func(v Volume) bool {
		return v.Deployment != d.ID && !a.leftInVain(v) || a.inUse(v)
	})
}

// leftInVain reports whether the volume was made for a deployment that has come to nothing, so lately that none of those after it,
// which may have had the volume too, is forgotten.
func (a *Agent) leftInVain(v Volume) bool {
	s := a.cfg.Replica.State()
	p, maker := s.Project(v.Project), s.Deployment(v.Deployment)
	return p != nil && maker != nil && maker.Status.InVain() && maker.Number+fsm.KeepDeployments >= p.NextNumber
}

// inUse reports whether a deployment of the project may have its data in the volume: one that names it and works, has worked or has
// begun here.
func (a *Agent) inUse(v Volume) bool {
	for d := range a.cfg.Replica.State().DeploymentsOf(v.Project, 0) {
		under := d.Status == fsm.StatusQueued || d.Status == fsm.StatusRunning
		if !d.Status.InVain() && (!under || a.prepares(d)) &&
			slices.ContainsFunc(d.Spec.Container.Volumes, func(o fsm.Volume) bool { return o.Name == v.Name }) {
			return true
		}
	}
	return false
}

// removeVolumesBefore removes the volumes of a deleted project. They are told from those of one of the same name that was made
// since by the log index: the state forgets a project's old deployments while their volumes are in use.
func (a *Agent) removeVolumesBefore(ctx context.Context, project string, index uint64) error {
	err := a.cfg.Apps.Containers.RemoveVolumes(ctx, project, func(v Volume) bool { return v.Index >= index })
	if err != nil {
		return fmt.Errorf("remove the volumes of the deleted project %s: %w", project, err)
	}
	return nil
}

// ensureOwnVolumes removes what an earlier project of the same name has left, before a container could get it.
func (a *Agent) ensureOwnVolumes(ctx context.Context, d *fsm.Deployment) error {
	p := a.cfg.Replica.State().Project(d.Project)
	if len(d.Spec.Container.Volumes) == 0 || p == nil {
		return nil
	}
	return a.removeVolumesBefore(ctx, d.Project, p.CreateIndex)
}
