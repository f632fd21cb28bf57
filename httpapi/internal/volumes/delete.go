package volumes

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// measureTimeout limits how long a plan waits for nodes to measure their volumes.
const measureTimeout = 8 * time.Second

func (s *Handlers) PlanVolumeDelete(c *rest.Call, state *fsm.State) error {
	p := state.Project(c.Param("project"))
	if p == nil {
		return fsm.NotFound("project", c.Param("project"))
	}
	records, stale := state.Volumes(p), p.StaleVolumes
	if name := c.Query["name"]; name != "" {
		if !state.Has(feature.Trash) {
			return fsm.UpgradePending(fsm.Level(feature.Trash), state.Level(), nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
		}
		var err error
		if records, err = (fsm.VolumeDelete{Project: p.Name, Name: name, Node: c.Query["node"]}).Select(state); err != nil {
			return err
		}
		stale = nil
	}
	out := api.VolumeDeletePlan{Items: make([]api.DeletedVolume, len(records)+len(stale)), Permanent: c.Query["name"] == "" && !state.UsesTrash(p)}
	out.Limited = c.Query["name"] == "" && !out.Permanent && !c.Rights.Role("").Covers(fsm.Operator)
	if c.Query["name"] == "" && state.Has(feature.PlanDigests) {
		out.Digest = state.DeletionDigest(p)
	}
	if set := state.Settings(); set.SnapshotsTo != "" || fsm.BucketOf(set.BackupTo) != "" {
		out.ServesS3 = state.S3Owner() == p.Name
	}
	ctx, cancel := context.WithTimeout(c.Request.Context(), measureTimeout)
	defer cancel()
	var wg sync.WaitGroup
	measure := func(v *api.DeletedVolume, generation uint64) {
		if v.Unreachable = !v.Missing && unreachable(state, v.Node); s.VolumeReader == nil || v.Missing || v.Unreachable {
			return
		}
		wg.Go(func() {
			size, err := s.VolumeReader.Size(ctx, p.Name, v.Name, v.Node, generation)
			if err == nil { // otherwise the plan says that the size is uncertain
				v.Size, v.Estimated = &size, false
				return
			}
			// A timeout may only mean that the volume is large, but a node that has just failed is away by then.
			v.Unreachable = ctx.Err() == nil && errs.CodeOf(err) == errs.Unavailable || unreachable(c.Replica.State(), v.Node)
		})
	}
	for i, r := range records {
		v := &out.Items[i]
		*v = api.DeletedVolume{Name: r.Name, Node: r.Node, Path: r.Path, Missing: r.Missing != "", Standbys: state.StandbyVolumes(p.Name, r.Name)}
		if last := state.SurvivingSnapshot(p, r); last != nil && c.Query["name"] == "" {
			v.Snapshot, v.SnapshotAt = last.Number, last.DataTime()
		}
		v.WALArchived = c.Query["name"] == "" && state.LatestBase(p.Name, r.Name, r.Node) != nil
		if known := s.describeVolume(state, p, r); known.Size > 0 && !v.Missing { // a volume that was empty at its last snapshot may have data now
			v.Size, v.Estimated = &known.Size, true
		}
		measure(v, p.VolumeGeneration(r.Name, r.Node))
	}
	for i, old := range stale {
		v := &out.Items[len(records)+i]
		*v = api.DeletedVolume{Name: old.Name, Node: old.Node, Stale: true}
		measure(v, old.Generation)
	}
	wg.Wait()
	for i := range records {
		v := &out.Items[i]
		if v.Unreachable = v.Unreachable && len(state.ReplicatingNodes(p.Name, v.Name)) == 0; v.Unreachable {
			plan := state.PlanFailover(p, v.Node, "", 0)
			v.CanFailOver = plan.Refused == nil && slices.Contains(plan.Volumes, v.Name) &&
				(plan.Snapshot.Number > v.Snapshot || slices.Contains(plan.RolledForward(), v.Name))
		}
	}
	return c.Reply(http.StatusOK, out)
}

// unreachable reports whether a node is away, lost or removed.
func unreachable(state *fsm.State, node string) bool { return state.CheckUnreachable(node) == nil }

func (s *Handlers) DeleteVolume(c *rest.Call, in api.VolumeDelete) error {
	project := c.Param("project")
	if err := confirm("deleting a volume", in.Confirm, project); err != nil {
		return err
	}
	return s.changeVolumes(c, fsm.VolumeDelete{Project: project, Name: in.Name, Node: in.Node}, c.Doc)
}
