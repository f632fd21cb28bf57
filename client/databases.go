package client

import (
	"cmp"
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
)

func databasesPath(project string) string {
	return "/api/projects/" + url.PathEscape(project) + "/databases"
}

// databasePath returns the path of a database. If service is "", the server selects the project's only database.
func databasePath(project, service string) string {
	return databasesPath(project) + "/" + url.PathEscape(cmp.Or(service, api.OnlyDatabase))
}

// Databases lists a project's databases or, for "", those of all projects that the caller may view.
func (c *Client) Databases(ctx context.Context, project string) (api.Databases, error) {
	if project == "" {
		return get[api.Databases](ctx, c, "/api/databases", nil)
	}
	return get[api.Databases](ctx, c, databasesPath(project), nil)
}

// AddDatabase queues a deployment that attaches a database to a project. It creates the project if necessary.
func (c *Client) AddDatabase(ctx context.Context, project string, in api.AddDatabase) (api.DatabaseDeployment, error) {
	return send[api.DatabaseDeployment](ctx, c, http.MethodPost, databasesPath(project), in)
}

// PlanAddDatabase returns what AddDatabase would do now.
func (c *Client) PlanAddDatabase(ctx context.Context, project string, in api.AddDatabase) (api.DatabasePlan, error) {
	return send[api.DatabasePlan](ctx, c, http.MethodPost, databasesPath(project)+"/plan", in)
}

// UpdateDatabase queues a deployment that changes the image of an attached database, or turns its replication on or off.
func (c *Client) UpdateDatabase(ctx context.Context, project, service string, in api.UpdateDatabase) (api.DatabaseDeployment, error) {
	return send[api.DatabaseDeployment](ctx, c, http.MethodPatch, databasePath(project, service), in)
}

// RemoveDatabase queues a deployment that stops an attached database and moves its data to the trash.
func (c *Client) RemoveDatabase(ctx context.Context, project, service string) (api.DatabaseDeployment, error) {
	return send[api.DatabaseDeployment](ctx, c, http.MethodPost, databasePath(project, service)+"/remove", api.RemoveDatabase{Confirm: project})
}
