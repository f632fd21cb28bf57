package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// BeginMaintenance enables maintenance mode: the project returns 503 on all nodes, except to visitors who have the bypass
// secret; see api.MaintenanceSet.
func (c *Client) BeginMaintenance(ctx context.Context, project string, in api.MaintenanceSet) (fsm.Project, error) {
	return send[fsm.Project](ctx, c, http.MethodPut, projectPath(project)+"/maintenance", in)
}

// EndMaintenance disables maintenance mode.
func (c *Client) EndMaintenance(ctx context.Context, project string) error {
	return c.remove(ctx, projectPath(project)+"/maintenance")
}
