package volumes

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// Imports reads projects from backups and snapshots from S3.
type Imports interface {
	// Import stores the content of a project archive, and calls commit with the commands that create the project.
	Import(ctx context.Context, project string, archive io.Reader, commit func(b fsm.ProjectImport, older []fsm.SnapshotsImport, warnings []string) error) error
	// Remaining returns the commands that finish the project's UnfinishedImport, given the archive that it was restored from.
	Remaining(ctx context.Context, p *fsm.Project, archive io.Reader) ([]fsm.SnapshotsImport, error)
	// Warnings returns the warnings that Import has given for an archive.
	Warnings(ctx context.Context, archive io.Reader) []string
	// ImportSnapshots reads the snapshot catalogs in S3, and calls commit for each command that imports them.
	ImportSnapshots(ctx context.Context, in api.ImportSnapshots, compare func(*fsm.SnapshotsImport) error, commit func(fsm.Body) error) (api.ImportedSnapshots, error)
}

// checkImports returns an error unless this node is up to date and the cluster supports imports.
func (s *Handlers) checkImports(c *rest.Call) error {
	if s.Imports == nil {
		return rest.NotConfigured("importing")
	}
	if err := c.CatchUp(); err != nil {
		return err
	}
	if level := c.Replica.State().Level(); !level.Has(feature.ProjectRestore) {
		return fsm.UpgradePending(fsm.Level(feature.ProjectRestore), level, nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	return nil
}

func (s *Handlers) RestoreProject(c *rest.Call) error {
	if _, err := rest.ArchiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := s.checkImports(c); err != nil {
		return err
	}
	project := c.Param("project")
	warnings, err := s.importProject(c, project)
	if err != nil {
		return err
	}
	state := c.Replica.State()
	p := state.Project(project)
	if p == nil {
		return fsm.NotFound("project", project)
	}
	out := api.ImportedProjectOf(state, p)
	out.Warnings = append(out.Warnings, warnings...)
	for _, w := range state.ActiveWorkloads(p) {
		if w.HasUnmanagedData() {
			out.Warnings = append(out.Warnings, unmanagedWarning(state, w))
		}
	}
	return c.Reply(http.StatusCreated, out)
}

// unmanagedWarning says what to do about a restored workload whose data is in a host path or driver volume.
func unmanagedWarning(s *fsm.State, w *fsm.Deployment) string {
	warning := w.DisplayName() + " keeps its data in a host path or driver volume, which backups do not include. "
	if !w.Stopped {
		return warning + "It may start on a node without that data; to stop it, run: " + w.StopCommand()
	}
	where := "every node that can run it"
	if nodes := s.UnmanagedDataNodes(w); len(nodes) > 0 {
		where = "node " + strings.Join(nodes, ", ")
	}
	return warning + strings.TrimSpace(fmt.Sprintf("It is stopped. Check that the data is on %s, then run: kontiki start %s %s", where, w.Project, w.Service))
}

func (s *Handlers) importProject(c *rest.Call, project string) (warnings []string, err error) {
	body := c.DataBody()
	var older []fsm.SnapshotsImport
	var head bytes.Buffer
	p := c.Replica.State().Project(project)
	if p != nil && p.UnfinishedImport != "" { // an earlier request was interrupted after it had created the project
		older, err = s.Imports.Remaining(c.Request.Context(), p, io.TeeReader(body, &head))
		c.Uploaded()
	}
	switch {
	case p == nil:
		created := false
		err = s.Imports.Import(c.Request.Context(), project, body, func(b fsm.ProjectImport, rest []fsm.SnapshotsImport, skipped []string) error {
			c.Uploaded()
			_, err := c.Propose(b, project)
			older, warnings, created = rest, skipped, err == nil
			return err
		})
		if err != nil && created {
			warnings, err = append(warnings, err.Error()), nil
		}
	case err == nil && len(older) == 0:
		// If this is a retry of the request that created the project, its result is replayed. Otherwise the command is rejected.
		_, err = c.Propose(fsm.ProjectImport{Project: fsm.Project{Name: project}}, project)
	}
	for i := 0; err == nil && i < len(older); i++ {
		_, err = c.Commit(c.Command(older[i]))
	}
	if err == nil && p != nil { // the user has not seen those of the first attempt
		warnings = s.Imports.Warnings(c.Request.Context(), io.MultiReader(&head, body))
	}
	if err != nil && body.Err != nil {
		return nil, body.Err
	}
	return warnings, err
}

func (s *Handlers) ImportSnapshots(c *rest.Call, in api.ImportSnapshots) error {
	if err := s.checkImports(c); err != nil {
		return err
	}
	c.Uploaded()
	out, err := s.Imports.ImportSnapshots(c.Request.Context(), in, nil, func(b fsm.Body) error {
		_, err := c.Commit(c.Command(b)) // an import can be repeated, so it needs no idempotency key
		return err
	})
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, out)
}
