package trash

import (
	"context"
	"fmt"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
	"kontiki/internal/engine"
)

// Replica is a node's copy of the state.
type Replica interface {
	State() *fsm.State
	Changed() <-chan struct{}
}

// Leftovers handles the volumes that deleted projects have left on a node.
type Leftovers struct {
	Node          string
	Replica       Replica
	Propose       func(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	RemoveVolumes func(ctx context.Context, project string, keep func(engine.Volume) bool) error
}

// Collect puts the project's volumes from before a log index into the trash, unless the state lists them already. A later
// project with the same name then uses other Docker volumes. It removes the volumes of previews and, below fsm.Level9, all
// of them.
//
// Deployment IDs cannot take the place of the index, because old deployments are pruned while their volumes are still in use.
func (l Leftovers) Collect(ctx context.Context, project string, before uint64) error {
	var found []engine.Volume
	s := l.Replica.State()
	err := l.RemoveVolumes(ctx, project, func(v engine.Volume) bool {
		switch {
		case v.Index >= before:
		case !s.Has(feature.Trash) || fsm.IsPreviewName(project) || fsm.Volume{Name: v.Name}.OfPreview():
			return false
		case !s.HasVolumeData(project, v.Name, l.Node, v.Generation):
			found = append(found, v)
		}
		return true
	})
	for _, v := range found {
		if err == nil {
			err = commit(ctx, l.Replica, l.Propose, l.Node,
				fsm.TrashAdd{Project: project, Name: v.Name, Node: l.Node, Generation: v.Generation, Index: v.Index, Reason: fsm.TrashedLeftover})
		}
	}
	if err != nil {
		return fmt.Errorf("failed to clean up the volumes of the deleted project %s: %w", project, err)
	}
	return nil
}

// SetAsideUntracked makes stale volumes of those that a restore, move or failover is bringing from another node, if they exist here although
// neither that operation nor a deployment in the state has created them. They may be newer than a restored state, and would be overwritten
// without a snapshot.
func (l Leftovers) SetAsideUntracked(ctx context.Context, project, operation string) error {
	s := l.Replica.State()
	p := s.Project(project)
	if p == nil || !s.Has(feature.Trash) || !(p.Restore.Active() && p.Restore.ID == operation || p.Failover.Active() && p.Failover.ID == operation) {
		return nil
	}
	var found []fsm.VolumeStray
	err := l.RemoveVolumes(ctx, project, func(v engine.Volume) bool {
		stray := fsm.VolumeStray{Project: project, ProjectIndex: p.CreateIndex, Name: v.Name, Node: l.Node, Generation: v.Generation, Untracked: true, Creator: v.Creator()}
		if slices.Contains(p.Incoming(l.Node), v.Name) && v.Generation == p.VolumeGeneration(v.Name, l.Node) && v.Index >= p.CreateIndex &&
			v.Deployment != engine.StageOwner+operation && s.Deployment(v.Deployment) == nil && s.IsStray(stray) {
			found = append(found, stray)
		}
		return true
	})
	for _, stray := range found {
		if err == nil {
			err = commit(ctx, l.Replica, l.Propose, l.Node, stray)
		}
	}
	if err != nil {
		return fmt.Errorf("failed to check for other data in the volumes of project %s: %w", project, err)
	}
	return nil
}
