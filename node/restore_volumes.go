package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	"kontiki/internal/base/fault"
	"kontiki/internal/blob"
)

// keptDir holds volume data from a backup until it has been restored to the volumes.
const keptDir = "kept-volumes"

// keepVolumes returns the commands that record which volume data is waiting on a restored cluster's first node.
func keepVolumes(holder string, data []backup.VolumeData) (out []fsm.Body) {
	for _, d := range data {
		kept := fsm.KeptVolumes{Digest: d.Digest, Size: d.Size, Names: d.Names, From: d.Node, Holder: holder}
		if last := len(out) - 1; last >= 0 && out[last].(fsm.VolumesKeep).Project == d.Project {
			out[last] = fsm.VolumesKeep{Project: d.Project, Kept: append(out[last].(fsm.VolumesKeep).Kept, kept)}
			continue
		}
		out = append(out, fsm.VolumesKeep{Project: d.Project, Kept: []fsm.KeptVolumes{kept}})
	}
	return out
}

// putBack restores a deployment's volume data, for agent.Apps. The node claims the data in the state before it writes
// any, and marks it as done only afterwards, so an interrupted restore is repeated.
func (n *Node) putBack(ctx context.Context, d *fsm.Deployment) error {
	p := n.fsm.State().Project(d.Project)
	if p == nil || len(p.Kept) == 0 {
		return nil
	}
	has, err := n.containers.Belongings(ctx)
	if err != nil {
		return err
	}
	claim := fsm.VolumesClaim{Project: d.Project, Node: n.ID(), Fresh: true}
	for _, v := range has.Volumes {
		waits := func(k fsm.KeptVolumes) bool { return !k.Done && slices.Contains(k.Names, v.Name) }
		claim.Fresh = claim.Fresh && (v.Project != d.Project || !slices.ContainsFunc(p.Kept, waits))
	}
	result, err := n.cluster.Propose(ctx, fsm.NewCommand(claim, fsm.NodeActor(n.ID())))
	if err != nil {
		return err
	}
	var kept fsm.KeptVolumes
	if err := result.Decode(&kept); err != nil {
		return fmt.Errorf("decode the volume data claim: %w", err)
	}
	if kept.Digest == "" || kept.Done {
		return n.fsm.Wait(ctx, result.Index)
	}
	if err := fault.Point("restore.volumes.before"); err != nil {
		return err
	}
	if err := n.fillVolumes(ctx, d, kept); err != nil {
		return err
	}
	if err := fault.Point("restore.volumes.after"); err != nil {
		return err
	}
	result, err = n.cluster.Propose(ctx, fsm.NewCommand(fsm.VolumesBack{Project: d.Project, Node: n.ID()}, fsm.NodeActor(n.ID())))
	if err != nil && errs.CodeOf(err) != errs.StaleReport {
		return err
	}
	n.cfg.Logger.Info("volume data restored", "project", d.Project, "deployment", d.ID, "of_node", kept.From, "bytes", kept.Size)
	return n.fsm.Wait(ctx, result.Index) // the agent checks the records next
}

func (n *Node) fillVolumes(ctx context.Context, d *fsm.Deployment, kept fsm.KeptVolumes) error {
	r, err := n.openKeptData(ctx, kept)
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	if err := n.containers.FillVolumes(ctx, d, kept.Names, io.TeeReader(r, sum)); err != nil {
		return err
	}
	if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); got != kept.Digest {
		return errs.New(errs.Digest, "the volume data has the digest %s, expected %s", got, kept.Digest).WithHint("check the disk of node %s; the restore will be retried", kept.Holder)
	}
	return nil
}

func (n *Node) openKeptData(ctx context.Context, kept fsm.KeptVolumes) (io.ReadCloser, error) {
	if kept.Holder == n.ID() {
		store, err := n.kept.existing()
		if err != nil {
			return nil, err
		}
		return store.Get(kept.Digest)
	}
	holder := n.fsm.State().Node(kept.Holder)
	if holder == nil {
		return nil, errs.New(errs.NodeLost, "node %s held the volume data, but is no longer a member of the cluster", kept.Holder).WithHint("restore the cluster from its backup again, or delete the project and redeploy it")
	}
	return blob.Read(ctx, n.port.Client(), cluster.PeerURL(holder.ID, holder.ClusterAddr, "")+"/kept", kept.Digest)
}

// keptLook is how often a node checks whether its stored volume data is still needed.
const keptLook = 2 * time.Second

// dropKept removes volume data once it has been restored, until ctx ends.
func (n *Node) dropKept(ctx context.Context) {
	tick := time.NewTicker(keptLook)
	defer tick.Stop()
	for {
		n.warn("remove volume data that was restored", n.kept.prune(n.fsm.State))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
