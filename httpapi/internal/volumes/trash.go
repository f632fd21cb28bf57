package volumes

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// VolumeReader reads volumes on any node.
type VolumeReader interface {
	// Size returns the number of bytes in one generation of a volume.
	Size(ctx context.Context, project, name, node string, generation uint64) (int64, error)
	// Export writes the data of a trash entry as a tar archive.
	Export(ctx context.Context, e *fsm.TrashEntry, w io.Writer) error
}

// mayAccess reports whether the caller has a role for an entry. Rights on a project are granted by name, so they do not extend
// to the data of a deleted project with that name.
func mayAccess(c *rest.Call, state *fsm.State, e *fsm.TrashEntry, role fsm.UserRole) bool {
	if state.ProjectDeleted(e) {
		return c.Rights.Role("").Covers(role)
	}
	return c.Rights.Role(e.Project).Covers(role)
}

func (s *Handlers) ListTrash(c *rest.Call, state *fsm.State) error {
	// Commands choose the entries to restore or purge from this list, often right after a deletion through another node.
	if c.RefreshState(state.Index) {
		state = c.Replica.State()
	}
	return replyTrash(c, state, c.Query["project"])
}

// replyTrash responds with the entries of a project name, or of all projects for "".
func replyTrash(c *rest.Call, state *fsm.State, project string) error {
	out := api.Trash{Items: []api.TrashEntry{}, Limited: !c.Rights.Role("").Covers(fsm.Viewer)}
	for _, e := range state.Trash() {
		if (project == "" || e.Project == project) && mayAccess(c, state, e, fsm.Viewer) {
			out.Items = append(out.Items, api.TrashEntry{TrashEntry: *e, ProjectDeleted: state.ProjectDeleted(e), Variables: slices.Sorted(maps.Keys(e.Env)),
				Unreachable: unreachable(state, e.Node), UndoesDeletion: state.UndoesDeletion(e), OtherSnapshots: state.HasOtherSnapshots(e)})
		}
	}
	return c.Reply(http.StatusOK, out)
}

// changeTrash commits a command about an entry, if the caller may use it.
func (s *Handlers) changeTrash(c *rest.Call, body fsm.Body, id string) error {
	if err := s.authorizeTrash(c, id); err != nil {
		return err
	}
	_, err := c.Propose(body, c.Doc)
	return err
}

// authorizeTrash returns an error unless the caller has the route's role for the entries. An entry that no longer exists is left
// for the command to report, because the request may be the retry of one that has succeeded.
func (s *Handlers) authorizeTrash(c *rest.Call, ids ...string) error {
	if err := c.CatchUp(); err != nil {
		return err
	}
	state := c.Replica.State()
	for _, id := range ids {
		switch e := state.TrashEntry(id); {
		case e == nil || mayAccess(c, state, e, c.Route.Role):
		case mayAccess(c, state, e, fsm.Viewer):
			return errs.New(errs.Forbidden, "trash entry %s belongs to a deleted project or to another project", id).
				WithHint("ask a user who has the %s role on the whole cluster", c.Route.Role)
		default:
			return fsm.TrashEntryNotFound(id)
		}
	}
	return nil
}

// missingEntries returns the entries whose node reports that the data is gone, so that a restore does not replace a volume
// with nothing. If the node cannot tell now, it reports a missing volume before a service starts.
func (s *Handlers) missingEntries(c *rest.Call, ids []string) (missing []string) {
	ctx, cancel := context.WithTimeout(c.Request.Context(), measureTimeout)
	defer cancel()
	for _, id := range ids {
		e := c.Replica.State().TrashEntry(id)
		if e == nil || e.Missing || s.VolumeReader == nil {
			continue
		}
		if _, err := s.VolumeReader.Size(ctx, e.Project, e.Name, e.Node, e.Generation); errs.CodeOf(err) == errs.NotFound {
			missing = append(missing, id)
		}
	}
	return missing
}

func (s *Handlers) RestoreTrash(c *rest.Call, in api.TrashRestore) error {
	project := c.Param("project")
	if err := confirm(replaceData, in.Confirm, project); err != nil {
		return err
	}
	if err := s.authorizeTrash(c, in.IDs...); err != nil {
		return err
	}
	b := fsm.TrashRestore{Project: project, IDs: in.IDs, KeepVariables: in.KeepVariables, ReplaceVariables: in.ReplaceVariables,
		Missing: s.missingEntries(c, in.IDs)}
	if state := c.Replica.State(); state.Project(project) != nil {
		p := state.Project(project)
		b.Same, b.SameRunning = sameVariables(c, state, b, p.Env), sameVariables(c, state, b, state.RunningVariables(p))
	}
	if _, err := c.Propose(b, c.Doc); err != nil {
		return err
	}
	return s.replyVolumes(c, c.Replica.State())
}

// sameVariables returns the variables in env that have the values of the deleted ones. A restore of the project or a key rotation encrypts the values again.
func sameVariables(c *rest.Call, state *fsm.State, b fsm.TrashRestore, env map[string]fsm.Sealed) map[string]fsm.Sealed {
	same := maps.Clone(env)
	maps.DeleteFunc(same, func(name string, sealed fsm.Sealed) bool {
		compared := false
		for _, id := range b.IDs {
			if e := state.TrashEntry(id); e != nil && e.Project == b.Project && e.Env[name].Key != "" {
				now, err := c.Unseal("env/"+name, sealed)
				deleted, other := c.Unseal("env/"+name, e.Env[name])
				if compared = true; err != nil || other != nil || now != deleted {
					return true
				}
			}
		}
		return !compared
	})
	return same
}

func (s *Handlers) PurgeTrash(c *rest.Call) error {
	b := fsm.TrashPurge{Project: c.Param("project"), ID: c.Param("entry")}
	if err := s.changeTrash(c, b, b.ID); err != nil {
		return err
	}
	return replyTrash(c, c.Replica.State(), b.Project)
}

func (s *Handlers) ExportTrash(c *rest.Call) error {
	b := fsm.TrashExport{Project: c.Param("project"), ID: c.Param("entry")}
	if err := s.changeTrash(c, b, b.ID); err != nil {
		return err
	}
	e := c.Replica.State().TrashEntry(b.ID)
	if e == nil {
		return fsm.TrashEntryNotFound(b.ID)
	}
	if s.VolumeReader == nil {
		return rest.NotConfigured("volume data storage")
	}
	return c.Attach(api.ContentTypeTar, fmt.Sprintf("%s-%s.tar", e.Project, e.ID), func(w io.Writer) error {
		return s.VolumeReader.Export(c.Request.Context(), e, w)
	})
}
