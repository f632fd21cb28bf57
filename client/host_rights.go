package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// GrantHostRight lets the project's services use a host right, such as docker-socket. It requires the admin role.
func (c *Client) GrantHostRight(ctx context.Context, project, right string) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPost, projectPath(project)+"/host-rights/grant", api.HostRight{Right: right})
}

// RevokeHostRight revokes a host right. It returns errs.Conflict while a container of the project uses the right.
func (c *Client) RevokeHostRight(ctx context.Context, project, right string) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPost, projectPath(project)+"/host-rights/revoke", api.HostRight{Right: right})
}
