package httpapi

import (
	"context"
	"io"
	"math"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Imports reads projects from backups and snapshots from S3.
type Imports interface {
	// Import stores the content of a project archive, and calls commit with the commands that create the project.
	Import(ctx context.Context, project string, archive io.Reader, commit func(fsm.ProjectImport, []fsm.SnapshotsImport) error) error
	// Remaining returns the commands that finish the project's UnfinishedImport, given the archive that it was restored from.
	Remaining(ctx context.Context, p *fsm.Project, archive io.Reader) ([]fsm.SnapshotsImport, error)
	// ImportSnapshots reads the snapshot catalogs in S3, and calls commit for each command that imports them.
	ImportSnapshots(ctx context.Context, in api.ImportSnapshots, backupAt fsm.Time, commit func(fsm.Body) error) (api.ImportedSnapshots, error)
}

func (s *server) importRoutes() []route {
	return []route{
		{method: http.MethodPost, path: "/api/projects/:project/restore", write: true, body: []string{"application/x-tar"}, serve: (*server).restoreProject,
			about: "Creates a project from a backup. The request body is the project's data, extracted from the backup by the CLI."},
		{method: http.MethodPost, path: "/api/snapshots/import", write: true, body: jsonBody, serve: (*server).importSnapshots,
			about: "Imports volume snapshots from S3 that are not yet known to the cluster. Creates their projects if necessary."},
	}
}

// checkImports returns an error unless this node is up to date and the cluster supports imports.
func (s *server) checkImports(c *call) error {
	if s.Imports == nil {
		return notConfigured("importing")
	}
	if err := s.catchUp(c); err != nil {
		return err
	}
	if level := s.Replica.State().Level(); !level.Has(feature.ProjectRestore) {
		return fsm.UpgradePending(fsm.Level(feature.ProjectRestore), level, nil).WithHint("finish the upgrade first: kontiki upgrade --finish")
	}
	return nil
}

func (s *server) restoreProject(c *call) error {
	if _, err := archiveMedia(c.Request.Header.Get("Content-Type")); err != nil {
		return err
	}
	if err := s.checkImports(c); err != nil {
		return err
	}
	project := c.Param("project")
	if err := s.importProject(c, project); err != nil {
		return err
	}
	state := s.Replica.State()
	p := state.Project(project)
	if p == nil {
		return notFound("project", project)
	}
	return c.reply(http.StatusCreated, api.ImportedProjectOf(state, p))
}

func (s *server) importProject(c *call, project string) (err error) {
	body := &uploadBody{call: c, from: c.Request.Body, limit: math.MaxInt64} // the stores reject data that does not fit on the disk
	var older []fsm.SnapshotsImport
	p := s.Replica.State().Project(project)
	if p != nil && p.UnfinishedImport != "" { // an earlier request was interrupted after it had created the project
		older, err = s.Imports.Remaining(c.Request.Context(), p, body)
		c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
	}
	switch {
	case p == nil:
		err = s.Imports.Import(c.Request.Context(), project, body, func(b fsm.ProjectImport, rest []fsm.SnapshotsImport) error {
			c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
			_, err := s.propose(c, b, project)
			older = rest
			return err
		})
	case err == nil && len(older) == 0:
		// If this is a retry of the request that created the project, its result is replayed. Otherwise the command is rejected.
		_, err = s.propose(c, fsm.ProjectImport{Project: fsm.Project{Name: project}}, project)
	}
	for i := 0; err == nil && i < len(older); i++ {
		_, err = s.commit(c, s.command(c, older[i]))
	}
	if err != nil && body.err != nil {
		return body.err
	}
	return err
}

func (s *server) importSnapshots(c *call) error {
	var in api.ImportSnapshots
	if err := c.decodeJSON(&in); err != nil {
		return err
	}
	if err := s.checkImports(c); err != nil {
		return err
	}
	c.extend(time.Time{}, time.Now().Add(uploadResponseTimeout))
	out, err := s.Imports.ImportSnapshots(c.Request.Context(), in, 0, func(b fsm.Body) error {
		_, err := s.commit(c, s.command(c, b)) // an import can be repeated, so it needs no idempotency key
		return err
	})
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, out)
}
