package httpapi

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// VolumeReader reads volumes on any node.
type VolumeReader interface {
	// Size returns the number of bytes in one generation of a volume.
	Size(ctx context.Context, project, name, node string, generation uint64) (int64, error)
	// Export writes the data of a trash entry as a tar archive.
	Export(ctx context.Context, e *fsm.TrashEntry, w io.Writer) error
}

func (s *server) trashRoutes() []route {
	const path = "/api/projects/:project"
	return []route{
		{method: http.MethodGet, path: path + "/volumes/delete", query: []string{"name", "node"}, serve: (*server).planVolumeDelete,
			about: "Measures the volumes that deleting the project would move to the trash or, with the name parameter, deleting one volume."},
		{method: http.MethodPost, path: path + "/volumes/delete", write: true, body: jsonBody, serve: (*server).deleteVolume,
			about: "Moves a volume that no running service mounts to the trash. Set confirm to the project's name."},
		{method: http.MethodGet, path: "/api/trash", query: []string{"project"}, serve: (*server).listTrash,
			about: "Lists the deleted volumes that the caller may view. Those of deleted projects require a role on the whole cluster."},
		{method: http.MethodPost, path: path + "/trash/restore", write: true, body: jsonBody, serve: (*server).restoreTrash,
			about: "Makes trash entries the project's volumes again, and creates the project if necessary. Set confirm to the project's name."},
		{method: http.MethodPost, path: path + "/trash/:entry/export", write: true, serve: (*server).exportTrash, about: "Downloads a trash entry as a tar archive."},
		{method: http.MethodDelete, path: path + "/trash/:entry", write: true, serve: (*server).purgeTrash, about: "Permanently deletes the data of a trash entry."},
	}
}

// mayAccess reports whether the caller has a role for an entry. Rights on a project are granted by name, so they do not extend
// to the data of a deleted project with that name.
func (c *call) mayAccess(state *fsm.State, e *fsm.TrashEntry, role fsm.UserRole) bool {
	if state.ProjectDeleted(e) {
		return c.rights.Role("").Covers(role)
	}
	return c.rights.Role(e.Project).Covers(role)
}

func (s *server) listTrash(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	return replyTrash(c, state, c.query["project"])
}

// replyTrash responds with the entries of a project name, or of all projects for "".
func replyTrash(c *call, state *fsm.State, project string) error {
	out := api.Trash{Items: []api.TrashEntry{}}
	for _, e := range state.Trash() {
		if (project == "" || e.Project == project) && c.mayAccess(state, e, fsm.Viewer) {
			out.Items = append(out.Items, api.TrashEntry{TrashEntry: *e, ProjectDeleted: state.ProjectDeleted(e), Variables: slices.Sorted(maps.Keys(e.Env))})
		}
	}
	return c.reply(http.StatusOK, out)
}

// changeTrash commits a command about an entry, if the caller may use it.
func (s *server) changeTrash(c *call, body fsm.Body, id string) error {
	if err := s.authorizeTrash(c, id); err != nil {
		return err
	}
	_, err := s.propose(c, body, c.doc)
	return err
}

// authorizeTrash returns an error unless the caller has the route's role for the entries. An entry that no longer exists is left
// for the command to report, because the request may be the retry of one that has succeeded.
func (s *server) authorizeTrash(c *call, ids ...string) error {
	if err := s.catchUp(c); err != nil {
		return err
	}
	state := s.Replica.State()
	for _, id := range ids {
		switch e := state.TrashEntry(id); {
		case e == nil || c.mayAccess(state, e, c.route.rule.Role):
		case c.mayAccess(state, e, fsm.Viewer):
			return errs.New(errs.Forbidden, "trash entry %s belongs to a deleted project or to another project", id).
				WithHint("ask a user who has the %s role on the whole cluster", c.route.rule.Role)
		default:
			return fsm.TrashEntryNotFound(id)
		}
	}
	return nil
}

// checkTrashData returns an error if an entry's node reports that the data is gone, so that a restore does not replace a volume
// with nothing. If the node cannot tell now, it reports a missing volume before a service starts.
func (s *server) checkTrashData(ctx context.Context, ids []string) error {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	for _, id := range ids {
		e := s.Replica.State().TrashEntry(id)
		if e == nil || s.VolumeReader == nil {
			continue
		}
		if _, err := s.VolumeReader.Size(ctx, e.Project, e.Name, e.Node, e.Generation); errs.CodeOf(err) == errs.NotFound {
			return errs.New(errs.Conflict, "cannot restore trash entry %s: its Docker volume is no longer on node %s", id, e.Node).
				WithHint("it was removed outside Kontiki, for example by docker volume prune. Restore a backup instead, and remove the entry: kontiki volume trash purge %s", id)
		}
	}
	return nil
}

func (s *server) restoreTrash(c *call) error {
	var in api.TrashRestore
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	project := c.Param("project")
	if err := confirmReplace(in.Confirm, project); err != nil {
		return err
	}
	if err := s.authorizeTrash(c, in.IDs...); err != nil {
		return err
	}
	if err := s.checkTrashData(c.Request.Context(), in.IDs); err != nil {
		return err
	}
	if _, err := s.propose(c, fsm.TrashRestore{Project: project, IDs: in.IDs, KeepVariables: in.KeepVariables}, c.doc); err != nil {
		return err
	}
	return s.replyVolumes(c, s.Replica.State())
}

func (s *server) purgeTrash(c *call) error {
	b := fsm.TrashPurge{Project: c.Param("project"), ID: c.Param("entry")}
	if err := s.changeTrash(c, b, b.ID); err != nil {
		return err
	}
	return replyTrash(c, s.Replica.State(), b.Project)
}

func (s *server) exportTrash(c *call) error {
	b := fsm.TrashExport{Project: c.Param("project"), ID: c.Param("entry")}
	if err := s.changeTrash(c, b, b.ID); err != nil {
		return err
	}
	e := s.Replica.State().TrashEntry(b.ID)
	if e == nil {
		return fsm.TrashEntryNotFound(b.ID)
	}
	if s.VolumeReader == nil {
		return notConfigured("volume data storage")
	}
	c.extend(time.Time{}, time.Time{})
	out := &archiveResponse{call: c, filename: fmt.Sprintf("%s-%s.tar", e.Project, e.ID)}
	err := s.VolumeReader.Export(c.Request.Context(), e, out)
	if err != nil && out.started {
		s.Logger.Warn("volume export was interrupted", "project", e.Project, "error", err, "request_id", c.id)
		panic(http.ErrAbortHandler) // ending the response normally would make a partial archive look complete
	}
	c.extend(time.Time{}, time.Time{}) // the connection may serve other requests
	return err
}

// archiveResponse sends the headers with the first data, so that an earlier error can still be the response.
type archiveResponse struct {
	call     *call
	filename string
	started  bool
}

func (a *archiveResponse) Write(b []byte) (int, error) {
	if w := a.call.Writer; !a.started {
		a.started = true
		w.Header().Set("Content-Type", api.ContentTypeTar)
		w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", a.filename))
		w.WriteHeader(http.StatusOK)
	}
	return deadlineWriter{a.call}.Write(b)
}
