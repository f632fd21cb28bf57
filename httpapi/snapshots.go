package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func (s *server) snapshotRoutes() []route {
	const path = "/api/projects/:project/snapshots"
	return append(s.volumeArchiveRoutes(), []route{
		{method: http.MethodGet, path: path, serve: (*server).listSnapshots, about: "Lists the snapshots of the project's volumes, and its most recent restore."},
		{method: http.MethodPost, path: path, write: true, body: jsonBody, serve: (*server).createSnapshot,
			about: "Requests a snapshot on each node that stores the project's volumes, or with the stale field, of a stale volume. Returns the pending snapshots."},
		{method: http.MethodDelete, path: path + "/:number", write: true, serve: (*server).deleteSnapshot, about: "Permanently deletes a snapshot."},
		{method: http.MethodPost, path: path + "/:number/restore", write: true, body: jsonBody, serve: (*server).restoreSnapshot,
			about: "Restores a snapshot: stops the services, saves their current data as a new snapshot, replaces the data and restarts the services. Set the confirm field to the name of the target project."},
		{method: http.MethodPost, path: "/api/projects/:project/volumes/cancel-restore", write: true, serve: (*server).cancelRestore,
			about: "Cancels the project's restore or import, unless it is already replacing the data."},
	}...)
}

// snapshotsOf returns a project's snapshots: those with the given numbers, or all if numbers is nil.
func snapshotsOf(state *fsm.State, project string, numbers []uint64) api.Snapshots {
	out := api.Snapshots{Items: []fsm.VolumeSnapshot{}}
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
		if out.S3 = state.Settings().SnapshotsTo != ""; out.S3 {
			out.UploadError = p.SnapshotUploadError
		}
		for _, v := range state.VolumeSnapshots(project) {
			if numbers == nil || slices.Contains(numbers, v.Number) {
				out.Items = append(out.Items, *v)
			}
		}
	}
	return out
}

func (s *server) listSnapshots(c *call) error {
	state, p, err := s.viewProject(c)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, snapshotsOf(state, p.Name, nil))
}

func (s *server) createSnapshot(c *call) error {
	var in api.CreateSnapshot
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	var b fsm.Body = fsm.SnapshotCreate{Project: c.Param("project"), MaxPause: in.MaxPause, NoHook: in.NoHook}
	if v := in.Stale; v != nil {
		b = fsm.StaleVolumeSnapshot{Project: c.Param("project"), Name: v.Name, Node: v.Node, Generation: v.Generation}
	}
	result, err := s.propose(c, b, c.doc)
	if err != nil {
		return err
	}
	var created fsm.SnapshotsCreated
	if err := result.Decode(&created); err != nil {
		return err
	}
	return c.reply(http.StatusAccepted, snapshotsOf(s.Replica.State(), c.Param("project"), created.Numbers))
}

func (c *call) snapshotNumber() (uint64, error) {
	number, err := strconv.ParseUint(c.Param("number"), 10, 64)
	if err != nil {
		return 0, errs.New(errs.Invalid, "invalid snapshot number %q", errs.Clip(c.Param("number"))).WithField("number").WithHint("list the snapshots with: kontiki volume snapshots <project>")
	}
	return number, nil
}

func (s *server) deleteSnapshot(c *call) error {
	number, err := c.snapshotNumber()
	if err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.SnapshotDelete{Project: c.Param("project"), Number: number}, nil); err != nil {
		return err
	}
	return c.empty()
}

func (s *server) restoreSnapshot(c *call) error {
	var in api.RestoreSnapshot
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	number, err := c.snapshotNumber()
	if err != nil {
		return err
	}
	source := c.Param("project")
	target := cmp.Or(in.Into, source)
	if err := cmp.Or(c.mayIn(target), confirmReplace(in.Confirm, target)); err != nil {
		return err
	}
	b := fsm.RestoreStart{ID: fsm.NewID(), Project: target, Snapshot: number, Volume: in.Volume, To: in.To, Preview: in.Preview}
	numbers := []uint64{number}
	if target != source {
		b.Source, numbers = source, []uint64{}
	}
	if _, err := s.propose(c, b, c.doc); err != nil {
		return err
	}
	return c.reply(http.StatusAccepted, snapshotsOf(s.Replica.State(), target, numbers))
}

func (s *server) cancelRestore(c *call) error {
	if _, err := s.propose(c, fsm.RestoreCancel{Project: c.Param("project")}, nil); err != nil {
		return err
	}
	return c.reply(http.StatusOK, snapshotsOf(s.Replica.State(), c.Param("project"), []uint64{}))
}
