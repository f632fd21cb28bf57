package httpapi

import (
	"net/http"
	"slices"
	"strconv"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

func (s *server) snapshotRoutes() []route {
	const path = "/api/projects/:project/snapshots"
	return []route{
		{method: http.MethodGet, path: path, serve: (*server).listSnapshots, about: "Lists the snapshots of the project's volumes, and its most recent restore."},
		{method: http.MethodPost, path: path, write: true, body: jsonBody, serve: (*server).createSnapshot,
			about: "Requests a snapshot on each node that has volumes of the project. Returns the pending snapshots."},
		{method: http.MethodDelete, path: path + "/:number", write: true, serve: (*server).deleteSnapshot, about: "Permanently deletes a snapshot."},
		{method: http.MethodPost, path: path + "/:number/restore", write: true, body: jsonBody, serve: (*server).restoreSnapshot,
			about: "Starts a restore: verifies the snapshot, stops the services, snapshots and replaces their data, and starts them again. confirm must be the project's name."},
	}
}

// snapshotsOf returns a project's snapshots: those with the given numbers, or all if numbers is nil.
func snapshotsOf(state *fsm.State, project string, numbers []uint64) api.Snapshots {
	out := api.Snapshots{Items: []fsm.VolumeSnapshot{}}
	if p := state.Project(project); p != nil {
		out.Restore = p.Restore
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
	result, err := s.propose(c, fsm.SnapshotCreate{Project: c.Param("project"), MaxPause: in.MaxPause}, c.doc)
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
	project := c.Param("project")
	if in.Confirm != project {
		return errs.New(errs.Invalid, "replacing a volume's data requires confirmation").WithField("confirm").WithHint("enter %s to confirm", errs.Clip(project))
	}
	if _, err := s.propose(c, fsm.RestoreStart{ID: fsm.NewID(), Project: project, Snapshot: number, Volume: in.Volume, To: in.To}, c.doc); err != nil {
		return err
	}
	return c.reply(http.StatusAccepted, snapshotsOf(s.Replica.State(), project, []uint64{number}))
}
