package agent

import (
	"context"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
	"kontiki/internal/volume/trash"
)

// removeVolumes cleans up the volumes that were created for a failed or canceled deployment, and those of earlier failed
// deployments that were kept only for this one. It removes the empty ones, and records the others so that a retry finds their
// data. For a Compose preview, it removes the volumes once all of the preview's services are gone.
func (a *Agent) removeVolumes(ctx context.Context, d *fsm.Deployment) error {
	if len(d.Spec.Container.Volumes) == 0 || !d.Status.InVain() && !d.HasPreviewVolumes() {
		return nil
	}
	var unused []engine.Volume
	err := a.cfg.Apps.Containers.RemoveVolumes(ctx, d.Project, func(v engine.Volume) bool {
		if d.HasPreviewVolumes() {
			return !mounts(d, v) || !(fsm.Volume{Name: v.Name}).OfPreview() || a.inUse(v)
		}
		if !a.leftUnused(d, v) {
			return true
		}
		if fsm.IsPreviewName(d.Project) || d.Preview && v.Deployment == d.ID || (fsm.Volume{Name: v.Name}).OfPreview() {
			return false
		}
		unused = append(unused, v)
		return true
	})
	for _, v := range unused {
		if err == nil {
			err = a.removeIfEmpty(ctx, d, v)
		}
	}
	return err
}

// leftUnused reports whether only failed deployments, such as d, have used the volume, and the state does not list it.
func (a *Agent) leftUnused(d *fsm.Deployment, v engine.Volume) bool {
	s := a.cfg.Replica.State()
	p := s.Project(d.Project)
	if p != nil && p.Restore != nil && (p.Restore.Active() || p.Restore.Incomplete) && p.Restore.Node == a.cfg.Node && slices.Contains(p.Restore.Volumes, v.Name) {
		return false // the restore records the volume only after it has written to it
	}
	if maker := s.Deployment(v.Deployment); maker != nil && !mounts(maker, v) {
		return false // a container's saved data, which is about to be added to the trash
	}
	return v.Generation == p.VolumeGeneration(v.Name, a.cfg.Node) && (v.Deployment == d.ID || a.fromFailedDeployment(v)) &&
		!a.inUse(v) && !s.HasVolumeData(d.Project, v.Name, a.cfg.Node, v.Generation)
}

// removeIfEmpty removes a volume that the failed deployment d has left, unless it has or may have content.
func (a *Agent) removeIfEmpty(ctx context.Context, d *fsm.Deployment, v engine.Volume) error {
	usage, err := a.cfg.Apps.Containers.MeasureVolume(ctx, engine.VolumeRef{Project: v.Project, Name: v.Name, Generation: v.Generation})
	switch {
	case err == nil && usage.Entries == 0 || errs.CodeOf(err) == errs.NotFound:
		return a.cfg.Apps.Containers.RemoveVolumes(ctx, d.Project, func(o engine.Volume) bool { return o != v || !a.leftUnused(d, v) })
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		a.cfg.Logger.Warn("cannot check whether a failed deployment's volume is empty; keeping it", "project", d.Project, "volume", v.Name, "error", err)
	}
	if !a.cfg.Replica.State().Has(feature.Trash) {
		return nil
	}
	if err := a.propose(ctx, fsm.VolumeKeep{Project: d.Project, Deployment: d.ID, Name: v.Name, Node: a.cfg.Node, Generation: v.Generation}); err != nil && !stale(err) {
		return fmt.Errorf("failed to record volume %s: %w", v.Name, err)
	}
	return nil
}

// fromFailedDeployment reports whether the volume was created for a failed or canceled deployment. It returns false if
// any later deployment has been pruned from the state, because that deployment may have stored data in the volume.
func (a *Agent) fromFailedDeployment(v engine.Volume) bool {
	s := a.cfg.Replica.State()
	p, maker := s.Project(v.Project), s.Deployment(v.Deployment)
	return p != nil && maker != nil && maker.Status.InVain() && maker.Number+fsm.KeepDeployments >= p.NextNumber
}

// inUse reports whether a deployment of the project may have data in the volume. That is the case if the deployment
// mounts the volume and is live, was live or has started on this node.
func (a *Agent) inUse(v engine.Volume) bool {
	for d := range a.cfg.Replica.State().WorkloadsOf(v.Project) {
		under := d.Status == fsm.StatusQueued || d.Status == fsm.StatusRunning
		ended := d.Status.InVain() || d.HasPreviewVolumes() && d.Collected
		// A deployment from before the volume was created had another volume of that name, which has since been deleted.
		earlier := !under && !d.Live() && !d.IsJob() && !d.Preview && d.CreateIndex < v.Index
		if !ended && !earlier && (!under || a.prepares(d)) && mounts(d, v) {
			return true
		}
	}
	return false
}

func mounts(d *fsm.Deployment, v engine.Volume) bool {
	return slices.ContainsFunc(d.Spec.Container.Volumes, func(o fsm.Volume) bool { return o.Name == v.Name })
}

// trashVolumesBefore moves the volumes that a deleted project created before a log index to the trash.
func (a *Agent) trashVolumesBefore(ctx context.Context, project string, index uint64) error {
	return trash.Leftovers{Node: a.cfg.Node, Replica: a.cfg.Replica, Propose: a.cfg.Proposer.Propose, RemoveVolumes: a.cfg.Apps.Containers.RemoveVolumes}.Collect(ctx, project, index)
}

// ensureOwnVolumes sets aside the volumes of an earlier project with the same name, before a container can mount them.
func (a *Agent) ensureOwnVolumes(ctx context.Context, d *fsm.Deployment) error {
	p := a.cfg.Replica.State().Project(d.Project)
	if len(d.Spec.Container.Volumes) == 0 || p == nil {
		return nil
	}
	return a.trashVolumesBefore(ctx, d.Project, p.CreateIndex)
}
