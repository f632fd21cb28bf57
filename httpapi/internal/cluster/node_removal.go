package cluster

import (
	"context"
	"net/http"
	"path"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/inventory"
)

// paramReport makes the response to a node removal describe what happens to the node's containers and volumes.
const paramReport = "report"

// paramDiscard discards backup data that is staged on the node and has not been restored to a volume yet.
const paramDiscard = "discard_kept_volumes"

// queryOwner is how long a node may take to list its containers and volumes.
const queryOwner = 10 * time.Second

func (s *Handlers) RemovePeer(c *rest.Call) error {
	id := c.Param("id")
	report, err := c.Query.Flag(paramReport)
	if err != nil {
		return err
	}
	discard, err := c.Query.Flag(paramDiscard)
	if err != nil {
		return err
	}
	var out api.PeerRemoval
	if report {
		out, err = s.removalOf(c.Request.Context(), c.Replica.State(), id)
	}
	if err != nil {
		return err
	}
	// If the node is already gone this may be a retry, which the state machine detects.
	if c.Replica.State().Node(id) != nil {
		if err := s.Members.CheckRemoval(id); err != nil {
			return err
		}
	}
	if discard {
		if err := s.discardKept(c, id); err != nil {
			return err
		}
	}
	if _, err := c.Propose(fsm.NodeRemove{ID: id}, nil); err != nil {
		return err
	}
	if report {
		return c.Reply(http.StatusOK, out)
	}
	return c.Empty()
}

// discardKept discards backup data that is staged on a node and has not been restored to a volume yet. It does so only
// if nothing else prevents the node's removal.
func (s *Handlers) discardKept(c *rest.Call, node string) error {
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	if state.CheckKept(node) == nil {
		return nil
	}
	if err := state.CheckLast(node); err != nil {
		return err
	}
	kept := state.KeptOn(node)
	for _, k := range kept {
		if state.PutsBack(k) {
			return errs.New(errs.Conflict, "cannot remove the node: the volumes of project %q are still being restored from data on node %q", k.Project, node).
				WithHint("wait for the restore to finish (see kontiki status %s). To discard the data instead, stop node %s, wait until it is marked as lost, and remove it", k.Project, node)
		}
	}
	for i, k := range kept {
		if i > 0 && kept[i-1].Project == k.Project {
			continue
		}
		keep := fsm.VolumesKeep{Project: k.Project}
		for _, other := range state.Project(k.Project).Kept {
			if other.Holder != node && !other.Done {
				keep.Kept = append(keep.Kept, other)
			}
		}
		if _, err := c.Commit(c.Command(keep)); err != nil && errs.CodeOf(err) != errs.NotFound {
			return err
		}
	}
	return nil
}

// PlanRemoval reports what happens, or has happened, to a node's containers and volumes when it is removed.
func (s *Handlers) PlanRemoval(c *rest.Call, state *fsm.State) error {
	out, err := s.removalOf(c.Request.Context(), state, c.Param("id"))
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}

// addStoredData lists the volumes and backups that leave with a node.
func addStoredData(state *fsm.State, out *api.PeerRemoval) {
	staying := slices.DeleteFunc(slices.Collect(state.Nodes()), func(n *fsm.Node) bool { return n.ID == out.Node || n.State == fsm.NodeLeaving })
	for p := range state.Projects("") {
		if len(staying) == 1 && state.Node(out.Node) != nil && state.Settings().SnapshotsTo == "" && len(p.Volumes) > 0 && state.SnapshotPolicy(p).Enabled() {
			out.Uncopied = append(out.Uncopied, p.Name)
		}
		for _, v := range state.CurrentVolumes(p) {
			if v.Node == out.Node && v.Missing == "" && state.GroupOfVolume(p.Name, v.Name) == nil { // a replicated database moves by itself
				out.Current = append(out.Current, p.Name+"/"+v.Name)
			}
		}
		for _, v := range p.StaleVolumes {
			if v.Node == out.Node && !v.Deleting {
				out.Stale = append(out.Stale, p.Name+"/"+v.Name)
			}
		}
	}
	for _, e := range state.TrashLosses(func(id string) bool { return id != out.Node }) {
		out.Trash = append(out.Trash, e.Project+"/"+e.Name)
	}
	for d := range state.DeploymentsIn(fsm.StatusActive) {
		if d.Stopped && slices.Contains(state.UnmanagedDataNodes(d), out.Node) {
			out.Unmanaged = append(out.Unmanaged, path.Join(d.Project, d.Service))
		}
	}
	for b := range state.Backups() {
		if b.Node == out.Node && b.State == fsm.BackupWhole && fsm.BucketOf(b.To) == "" {
			out.Backups++
		}
	}
}

func (s *Handlers) removalOf(ctx context.Context, state *fsm.State, id string) (api.PeerRemoval, error) {
	out := api.PeerRemoval{Node: id, State: api.StateRemoved, Containers: []inventory.Belonging{}, Volumes: []inventory.Belonging{}, Kept: state.KeptOn(id),
		Snapshots: state.SnapshotsOnlyOn(id), UnsentWAL: state.UnsentWALOn(id)}
	n := state.Node(id)
	if n == nil && !state.Removed(id) {
		return out, errs.New(errs.NotFound, "node %q not found", errs.Clip(id)).WithHint("list the nodes with: kontiki peers")
	}
	if n != nil {
		out.State = n.State
	}
	addStoredData(state, &out)
	var err error
	switch {
	case n == nil || s.OwnedResources == nil:
		out.Unknown = "the node is no longer a member of the cluster"
	default:
		ctx, cancel := context.WithTimeout(ctx, queryOwner)
		defer cancel()
		var has inventory.Belongings
		if out.Engine, has, err = s.OwnedResources(ctx, id); err != nil {
			out.Unknown = errs.From(err).Message
		}
		out.Containers, out.Volumes = append(out.Containers, has.Containers...), append(out.Volumes, has.Volumes...)
	}
	if out.Unknown != "" && s.CleanupLine != nil && (n == nil || n.Engine != fsm.EngineEmbedded) {
		out.Cleanup = s.CleanupLine(state.Cluster().ID, id)
	}
	return out, nil
}
