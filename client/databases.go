package client

import (
	"cmp"
	"context"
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
