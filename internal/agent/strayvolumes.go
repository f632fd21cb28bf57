package agent

import (
	"context"
	"fmt"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
)

// findUnknownVolumes runs once at the start. If the data directories were restored without Docker's disk, the node can have volumes that are
// newer than the state. A move or failover to this node would overwrite them, unless they are recorded first.
func (a *Agent) findUnknownVolumes(ctx context.Context) {
	s := a.cfg.Replica.State()
	for p := range s.Projects("") {
		if !s.Has(feature.Trash) || len(p.Volumes) == 0 || fsm.IsPreviewName(p.Name) {
			continue
		}
		for try := 1; ; try++ {
			err := a.reportUnknownVolumes(ctx, p.Name)
			if err == nil {
				break
			}
			a.cfg.Logger.Debug("cannot check for unknown volumes", "project", p.Name, "error", err) // the node reports an unreachable engine or leader elsewhere
			if backoff.For(ctx, backoff.Exponential(time.Second, try, 10*time.Second)) != nil {
				return
			}
		}
	}
}

// reportUnknownVolumes reports the project's volumes that the state does not list, and that no deployment in the state has created.
func (a *Agent) reportUnknownVolumes(ctx context.Context, project string) error {
	return a.reportStrays(ctx, project, func(s *fsm.State, v engine.Volume) (stray, unknown bool) {
		unknown = s.Deployment(v.Deployment) == nil && v.Index >= s.Project(project).CreateIndex && !(fsm.Volume{Name: v.Name}).OfPreview()
		return unknown, unknown
	})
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
	return a.reportStrays(ctx, r.Project, func(s *fsm.State, v engine.Volume) (stray, unknown bool) {
		maker := s.Deployment(v.Deployment)
		if maker == nil || maker.Preview || !mounts(maker, v) {
			return false, false
		}
		cleaned := maker.Status.InVain() && maker.ID == d.ID && r.Kind == fsm.RepairCleanup // see removeVolumes
		return cleaned || maker.Status == fsm.StatusActive || maker.Status == fsm.StatusSuperseded, false
	})
}

// reportStrays reports those of the project's volumes that the state does not list and that choose selects.
func (a *Agent) reportStrays(ctx context.Context, project string, choose func(*fsm.State, engine.Volume) (stray, unknown bool)) error {
	s := a.cfg.Replica.State() // before the list, so that a volume that is being deleted is either known or gone
	if s.Project(project) == nil {
		return nil
	}
	var strays []fsm.VolumeStray
	err := a.cfg.Apps.Containers.RemoveVolumes(ctx, project, func(v engine.Volume) bool {
		chosen, unknown := choose(s, v)
		if stray := (fsm.VolumeStray{Project: project, Name: v.Name, Node: a.cfg.Node, Generation: v.Generation, Unknown: unknown}); chosen && s.IsStray(stray) {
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
