package node

import (
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
	"kontiki/internal/exec"
)

// openExec creates the service for exec sessions. It is closed before the engine, so that it can end their commands.
func (n *Node) openExec() {
	n.exec = exec.New(exec.Config{Engine: n.containers, Node: n.ID(), State: n.fsm.State, Env: n.secrets.Env, Snapshot: n.snapshotWorkload, Inspect: n.snapshots.Inspect,
		SpoolDir: n.cfg.DataDir, Peers: n.peers(), Switches: &n.snapshots.Switches, Logger: n.cfg.Logger,
		Replicate: n.snapshots.Replicate,
		LowDisk:   func(ctx context.Context, g *fsm.DatabaseGroup) string { return n.groupLink.LowDisk(ctx, g) },
		PrepareRun: func(ctx context.Context, w *fsm.Deployment) (map[string]string, error) {
			return n.agent.PrepareRun(ctx, w) // the agent is created later
		}})
	n.onClose(n.exec.Close)
}

// snapshotWorkload implements exec.Config.Snapshot.
func (n *Node) snapshotWorkload(ctx context.Context, w *fsm.Deployment, request fsm.SnapshotCreate) (uint64, error) {
	result, err := n.cluster.Propose(ctx, fsm.NewCommand(request, fsm.NodeActor(n.ID())))
	if err != nil {
		return 0, err
	} else if result.Err != nil {
		return 0, result.Err
	}
	var created fsm.SnapshotsCreated
	if err := result.Decode(&created); err != nil {
		return 0, err
	}
	if err := n.catchUp(ctx); err != nil {
		return 0, err
	}
	for range (loop.Pace{Interval: time.Second, Changed: n.fsm.Changed}).Passes(ctx) {
		failure, pending := "no snapshot includes the service's volumes", false
		for _, number := range created.Numbers {
			v := n.fsm.State().VolumeSnapshot(w.Project, number)
			switch {
			case v == nil || slices.ContainsFunc(w.Spec.Container.Volumes, func(m fsm.Volume) bool { return !slices.Contains(v.Volumes, m.Name) }):
			case v.Status == fsm.SnapshotComplete:
				return number, nil
			case v.Status == fsm.SnapshotFailed:
				failure = v.Error
			default:
				pending = true
			}
		}
		if !pending {
			return 0, errs.New(errs.Conflict, "%s", failure)
		}
	}
	return 0, ctx.Err()
}
