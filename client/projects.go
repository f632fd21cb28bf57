package client

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// List selects one page of a list.
type List struct {
	Limit  int    // 1 to 200; 0 for the server's default
	Cursor string // NextCursor of the previous page
}

func (l List) values() url.Values {
	v := url.Values{}
	if l.Limit != 0 {
		v.Set("limit", strconv.Itoa(l.Limit))
	}
	setIf(v, "cursor", l.Cursor)
	return v
}

func setIf(v url.Values, name, value string) {
	if value != "" {
		v.Set(name, value)
	}
}

// All iterates over every item of a list and stops after an error. list fetches one page:
//
//	for p, err := range client.All(func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) }) {
func All[T any](list func(List) (api.Page[T], error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		l := List{Limit: 200}
		for {
			page, err := list(l)
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, item := range page.Items {
				if !yield(item, nil) {
					return
				}
			}
			if l.Cursor = page.NextCursor; l.Cursor == "" {
				return
			}
		}
	}
}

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
	return c.remove(ctx, projectPath(name))
}

func projectPath(name string) string { return "/api/projects/" + url.PathEscape(name) }

// clearWithin is the timeout for ClearProjects.
const clearWithin = 30 * time.Second

// ClearProjects cancels all queued and running deployments, deletes all projects and waits until the nodes have cleaned
// up.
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
	return Await(ctx, "the removal of what was deployed", func(ctx context.Context) (bool, error) {
		for r, err := range All(func(l List) (api.Page[fsm.Repair], error) {
			return c.Repairs(ctx, RepairFilter{State: fsm.StepPending, List: l})
		}) {
			if err != nil || r.Kind == fsm.RepairForget || r.Kind == fsm.RepairCleanup || r.Kind == fsm.RepairRetire {
				return false, err
			}
		}
		return true, nil
	})
}
