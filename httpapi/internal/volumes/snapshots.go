package volumes

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// snapshotsOf returns a project's snapshots: those with the given numbers, or all if numbers is nil.
func snapshotsOf(state *fsm.State, project string, numbers []uint64) api.Snapshots {
	out := api.Snapshots{Items: []fsm.VolumeSnapshot{}, ConditionalDelete: state.Has(feature.PlanDigests)}
	if p := state.Project(project); p != nil {
		if p.Restore != nil && p.Restore.Move == nil {
			out.Restore = p.Restore
		}
		if live := state.ActiveOf(p); live != nil && !fsm.IsPreviewName(project) && len(state.ExpectedVolumes(p)) > 0 {
			out.Every, out.Default = state.SnapshotPolicy(p).Every, p.SnapshotsByDefault(live.Spec)
			if out.Every == 0 && !live.Spec.Snapshots.Off {
				out.Hint = `to protect the volumes, add "snapshots: 1h" to kontiki.yaml and redeploy`
			}
		}
		if out.S3 = state.Settings().SnapshotsTo != "" && state.S3Project() != project; out.S3 {
			out.UploadError = p.SnapshotUploadError
		}
		for _, v := range state.VolumeSnapshots(project) {
			if numbers == nil || slices.Contains(numbers, v.Number) {
				out.Items = append(out.Items, *state.WithS3Status(v))
			}
		}
	}
	return out
}

func (s *Handlers) ListSnapshots(c *rest.Call, state *fsm.State, p *fsm.Project) error {
	return c.Reply(http.StatusOK, snapshotsOf(state, p.Name, nil))
}

func (s *Handlers) CreateSnapshot(c *rest.Call, in api.CreateSnapshot) error {
	var b fsm.Body = fsm.SnapshotCreate{Project: c.Param("project"), MaxPause: in.MaxPause, NoHook: in.NoHook, Volume: in.Volume}
	if v := in.Stale; v != nil {
		b = fsm.StaleVolumeSnapshot{Project: c.Param("project"), Name: v.Name, Node: v.Node, Generation: v.Generation}
	}
	result, err := c.Propose(b, c.Doc)
	if err != nil {
		return err
	}
	var created fsm.SnapshotsCreated
	if err := result.Decode(&created); err != nil {
		return err
	}
	return c.Reply(http.StatusAccepted, snapshotsOf(c.Replica.State(), c.Param("project"), created.Numbers))
}

func snapshotNumber(c *rest.Call) (uint64, error) {
	number, err := strconv.ParseUint(c.Param("number"), 10, 64)
	if err != nil {
		return 0, errs.New(errs.Invalid, "invalid snapshot number %q", errs.Clip(c.Param("number"))).WithField("number").WithHint("list the snapshots with: kontiki volume snapshots <project>")
	}
	return number, nil
}

func (s *Handlers) DeleteSnapshot(c *rest.Call) error {
	number, err := snapshotNumber(c)
	if err != nil {
		return err
	}
	index, err := c.Query.Number("create_index", 0, 1, math.MaxInt)
	if err != nil {
		return err
	}
	return c.Submit(fsm.SnapshotDelete{Project: c.Param("project"), Number: number, Index: uint64(index)})
}

func (s *Handlers) RestoreSnapshot(c *rest.Call, in api.RestoreSnapshot) error {
	number, err := snapshotNumber(c)
	if err != nil {
		return err
	}
	source := c.Param("project")
	target := cmp.Or(in.Into, source)
	if err := cmp.Or(c.MayIn(target), confirm(replaceData, in.Confirm, target)); err != nil {
		return err
	}
	b := fsm.RestoreStart{ID: fsm.NewID(), Project: target, Snapshot: number, Volume: in.Volume, To: in.To, Preview: in.Preview}
	numbers := []uint64{number}
	if target != source {
		b.Source, numbers = source, []uint64{}
	}
	if err := s.checkOwnerEngines(c, b); err != nil {
		return err
	}
	if _, err := c.Propose(b, c.Doc); err != nil {
		return err
	}
	return c.Reply(http.StatusAccepted, snapshotsOf(c.Replica.State(), target, numbers))
}

// checkOwnerEngines refuses a restore to another node if Docker is down on the volumes' current node. The restore would mark services
// that may still be running as stopped, and could neither continue nor start them again.
func (s *Handlers) checkOwnerEngines(c *rest.Call, b fsm.RestoreStart) error {
	state := c.Replica.State()
	p, v := state.Project(b.Project), state.VolumeSnapshot(cmp.Or(b.Source, b.Project), b.Snapshot)
	if b.To == "" || p == nil || v == nil {
		return nil
	}
	hosts := s.Observer.Hosts(c.Request.Context())
	for _, r := range state.CurrentVolumes(p) {
		if r.Node != b.To && r.Missing == "" && slices.Contains(v.Volumes, r.Name) && cmp.Or(b.Volume, r.Name) == r.Name && hosts[r.Node].Engine != "" {
			hint := "start Docker on " + r.Node
			if slices.Contains(state.PlanFailover(p, r.Node, "", 0).Volumes, r.Name) { // replicas do not fail over
				hint += ", or power that node off and run: kontiki node failover " + r.Node + " " + p.Name
			}
			return errs.New(errs.Conflict, "cannot restore volume %q on another node while Docker is not responding on node %s, which has it", r.Name, r.Node).
				WithHint("%s", hint)
		}
	}
	return nil
}

func (s *Handlers) CancelRestore(c *rest.Call) error {
	if _, err := c.Propose(fsm.RestoreCancel{Project: c.Param("project")}, nil); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, snapshotsOf(c.Replica.State(), c.Param("project"), []uint64{}))
}
