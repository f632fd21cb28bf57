package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
	"kontiki/internal/engine"
)

// findUntrackedVolumes checks each project with volumes once, until ctx is done. If the data directories were restored without Docker's
// disk, the node can have volumes that are newer than the state.
func (a *Agent) findUntrackedVolumes(ctx context.Context) {
	checked := map[uint64]bool{} // by the project's CreateIndex
	for range loop.Every(ctx, time.Minute) {
		s := a.cfg.Replica.State()
		for p := range s.Projects("") {
			if !s.Has(feature.Trash) || len(p.Volumes) == 0 || fsm.IsPreviewName(p.Name) || checked[p.CreateIndex] {
				continue
			}
			err := a.reportStrays(ctx, p.Name, a.isUntracked)
			if checked[p.CreateIndex] = err == nil; err != nil { // the node reports an unreachable engine or leader elsewhere
				a.cfg.Logger.Debug("cannot check for untracked volumes", "project", p.Name, "error", err)
				break
			}
		}
	}
}

// isUntracked selects the volumes that were created by an operation, or for a generation, that the state does not have.
func (a *Agent) isUntracked(s *fsm.State, v engine.Volume) (stray, untracked bool) {
	p := s.Project(v.Project)
	switch {
	case v.Index < p.CreateIndex || (fsm.Volume{Name: v.Name}).OfPreview() || slices.Contains(p.Incoming(a.cfg.Node), v.Name):
	case v.Generation > p.VolumeGeneration(v.Name, a.cfg.Node), strings.HasPrefix(v.Deployment, engine.StageOwner):
		untracked = true
	case v.Deployment != "" && s.Deployment(v.Deployment) == nil: // an operator's copy for kontiki volume restore --manual has none
		for w := range s.WorkloadsOf(p.Name) {
			if w.UsesFiles(v.Deployment) { // a source folder that trashFolder has saved, and is about to add to the trash
				return false, false
			}
		}
		for d := range s.DeploymentsOf(p.Name, 0) { // a pruned deployment is older than all of these
			untracked = untracked || d.CreateIndex <= v.Index || d.Number == 1
		}
	}
	return untracked, untracked
}

// reportStrayVolumes runs after a repair that leaves this node without a container of a deployment. It reports the volumes that
// the project's containers have created too late to be recorded.
func (a *Agent) reportStrayVolumes(ctx context.Context, r *fsm.Repair) error {
	s := a.cfg.Replica.State()
	d := s.Deployment(r.Deployment)
	if !s.Has(feature.Trash) || !a.hasEngine() || fsm.IsPreviewName(r.Project) || d == nil || !d.HasVolumes() ||
		d.Live() && (d.Serves(a.cfg.Node) || r.Kind == fsm.RepairPlace) {
		return nil
	}
	return a.reportStrays(ctx, r.Project, func(s *fsm.State, v engine.Volume) (stray, untracked bool) {
		maker := s.Deployment(v.Deployment)
		if maker == nil || maker.Preview || !mounts(maker, v) {
			return false, false
		}
		// See removeVolumes. An earlier failed deployment may have created the volume, which was then kept for d.
		cleaned := maker.Status.InVain() && d.Status.InVain() && mounts(d, v) && r.Kind == fsm.RepairCleanup
		return cleaned || maker.Status == fsm.StatusActive || maker.Status == fsm.StatusSuperseded, false
	})
}

// reportStrays reports those of the project's volumes that the state does not list and that choose selects.
func (a *Agent) reportStrays(ctx context.Context, project string, choose func(*fsm.State, engine.Volume) (stray, untracked bool)) error {
	s := a.cfg.Replica.State() // before the list, so that a volume that is being deleted is either known or gone
	if s.Project(project) == nil {
		return nil
	}
	var strays []fsm.VolumeStray
	err := a.cfg.Apps.Containers.RemoveVolumes(ctx, project, func(v engine.Volume) bool {
		chosen, untracked := choose(s, v)
		stray := fsm.VolumeStray{Project: project, ProjectIndex: s.Project(project).CreateIndex, Name: v.Name, Node: a.cfg.Node, Generation: v.Generation,
			Untracked: untracked, Creator: v.Creator()}
		if chosen && s.IsStray(stray) {
			strays = append(strays, stray)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("failed to list the volumes of project %s: %w", project, err)
	}
	for _, v := range strays {
		if err := a.propose(ctx, v); err != nil && !stale(err) {
			return fmt.Errorf("failed to record volume %s: %w", v.Name, err)
		}
	}
	return nil
}
