package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Restore restores a deployment's volume data, for agent.Apps. The node claims the data in the state before it starts
// writing, and marks the restore as done only afterwards, so an interrupted restore is repeated. From level 9 on it does
// nothing, because an fsm.Restore writes the data; see ExportQueued.
func (t *Volumes) Restore(ctx context.Context, d *fsm.Deployment) error {
	p := t.Replica.State().Project(d.Project)
	if p == nil || len(p.Kept) == 0 || t.Replica.Level().Has(feature.Recovery) {
		return nil
	}
	if d.Service == "" { // each replica of a single container takes one node's volumes as a set
		return t.restoreSet(ctx, d, "")
	}
	for _, v := range d.Spec.Container.Volumes {
		if err := t.restoreVolume(ctx, d, v.Name); err != nil {
			return err
		}
	}
	return nil
}

// restoreVolume restores the staged backup data that contains one volume of a service, if there is any. That data may
// include the volumes of other services, so restores are serialized: no service may start while its data is being written.
func (t *Volumes) restoreVolume(ctx context.Context, d *fsm.Deployment, name string) error {
	waiting := func() bool {
		p := t.Replica.State().Project(d.Project)
		return p != nil && slices.ContainsFunc(p.Kept, func(k fsm.KeptVolumes) bool { return !k.Done && k.Contains(name) })
	}
	if !waiting() {
		return nil
	}
	t.restoring.Lock()
	defer t.restoring.Unlock()
	if err := t.restoreSet(ctx, d, name); err != nil || !waiting() {
		return err
	}
	return errs.New(errs.Conflict, "cannot restore volume %q of project %q on node %s: either another node is restoring it, or this node already has volumes from the same backup", name, d.Project, t.Node).
		WithHint("to check the progress of the restore, run: kontiki volume list %s", d.Project)
}

// restoreSet claims and restores one set of staged backup data. It chooses a set that contains the volume, or any set
// if volume is "".
func (t *Volumes) restoreSet(ctx context.Context, d *fsm.Deployment, volume string) error {
	p := t.Replica.State().Project(d.Project)
	if p == nil {
		return nil
	}
	var pending []string
	for _, k := range p.Kept {
		if !k.Done && k.Contains(volume) {
			pending = append(pending, k.Names...)
		}
	}
	found, err := t.Engine.FindVolumes(ctx, d.Project, pending) // ignores stale volumes, which the restore does not overwrite
	if err != nil {
		return err
	}
	claim := fsm.VolumesClaim{Project: d.Project, Node: t.Node, Fresh: !slices.ContainsFunc(found, func(f fsm.FoundVolume) bool { return f.ID != "" }), Volume: volume}
	result, err := t.Propose(ctx, fsm.NewCommand(claim, fsm.NodeActor(t.Node)))
	if err != nil {
		return err
	}
	var kept fsm.KeptVolumes
	if err := result.Decode(&kept); err != nil {
		return fmt.Errorf("failed to decode the volume restore metadata: %w", err)
	}
	if kept.Digest == "" || kept.Done {
		return t.Replica.Wait(ctx, result.Index)
	}
	if err := restoring(func() error { return t.fillVolumes(ctx, d, kept) }); err != nil {
		return err
	}
	result, err = t.Propose(ctx, fsm.NewCommand(fsm.VolumesBack{Project: d.Project, Node: t.Node, Volume: volume}, fsm.NodeActor(t.Node)))
	if err != nil && errs.CodeOf(err) != errs.StaleReport {
		return err
	}
	t.Logger.Info("volume data restored", "project", d.Project, "deployment", d.ID, "of_node", kept.From, "bytes", kept.Size)
	return t.Replica.Wait(ctx, result.Index) // wait until the result is applied locally, because the agent checks the volume records next
}

func (t *Volumes) fillVolumes(ctx context.Context, d *fsm.Deployment, kept fsm.KeptVolumes) error {
	r, err := t.OpenStaged(ctx, kept)
	if err != nil {
		return err
	}
	defer r.Close()
	sum := sha256.New()
	if err := t.Engine.FillVolumes(ctx, d, kept.Names, io.TeeReader(r, sum)); err != nil {
		return err
	}
	if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); got != kept.Digest {
		return errs.New(errs.Digest, "the volume data has the digest %s, expected %s", got, kept.Digest).WithHint("check the disk of node %s; the restore will be retried", kept.Holder)
	}
	return nil
}
