package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Projects lists projects by name.
func (c *Client) Projects(ctx context.Context, l List) (api.Page[fsm.Project], error) {
	return get[api.Page[fsm.Project]](ctx, c, "/api/projects", l.values())
}

// Project returns a project, with any rollback in progress.
func (c *Client) Project(ctx context.Context, name string) (api.Project, error) {
	return get[api.Project](ctx, c, projectPath(name), nil)
}

// CreateProject creates a project.
func (c *Client) CreateProject(ctx context.Context, p api.ProjectCreate) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPost, "/api/projects", p)
}

// UpdateProject changes a project's domains or metadata.
func (c *Client) UpdateProject(ctx context.Context, name string, p api.ProjectUpdate) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPatch, projectPath(name), p)
}

// DeleteProject removes a project with all its deployments and releases.
func (c *Client) DeleteProject(ctx context.Context, name string) error {
	return c.DeleteProjectAsPlanned(ctx, name, "")
}

// DeleteProjectAsPlanned is like DeleteProject, but fails with errs.Conflict if a non-empty api.VolumeDeletePlan.Digest is outdated.
func (c *Client) DeleteProjectAsPlanned(ctx context.Context, name, digest string) error {
	query := url.Values{}
	setIf(query, "plan_digest", digest)
	return c.do(ctx, call{method: http.MethodDelete, path: projectPath(name), query: query, header: keyHeader(ctx)}, nil)
}

func projectPath(name string) string { return "/api/projects/" + url.PathEscape(name) }

// clearWithin is the timeout for ClearProjects.
const clearWithin = 30 * time.Second

// ClearProjects cancels all queued and running deployments, deletes all projects, purges the trash and waits until the
// nodes have cleaned up.
func (c *Client) ClearProjects(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clearWithin)
	defer cancel()
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning} {
		for d, err := range c.Every(ctx, Filter{Status: status}) {
			if err != nil {
				return err
			}
			if _, err := c.Cancel(ctx, d.ID); err != nil && errs.CodeOf(err) != errs.Conflict { // a conflict means that the deployment has already finished
				return err
			}
		}
	}
	for p, err := range All(func(l List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) }) {
		if err != nil {
			return err
		}
		if err := c.DeleteProject(ctx, p.Name); err != nil && errs.CodeOf(err) != errs.NotFound {
			return err
		}
	}
	return Await(ctx, "the nodes to clean up the deleted projects", func(ctx context.Context) (bool, error) {
		for r, err := range All(func(l List) (api.Page[fsm.Repair], error) {
			return c.Repairs(ctx, RepairFilter{State: fsm.StepPending, List: l})
		}) {
			if err != nil || r.Kind == fsm.RepairForget || r.Kind == fsm.RepairCleanup || r.Kind == fsm.RepairRetire {
				return false, err
			}
		}
		return c.purgeAllTrash(ctx)
	})
}
