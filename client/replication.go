package client

import (
	"context"
	"net/http"

	"kontiki/api"
)

// Replication returns the roles and the lag of a replicated database's members. service may be "" if the project has one
// PostgreSQL database.
func (c *Client) Replication(ctx context.Context, project, service string) (api.Replication, error) {
	return get[api.Replication](ctx, c, databasePath(project, service)+"/replication", nil)
}

// SwitchOver starts to move a database's primary to a standby. It is done when Replication has a higher epoch and is writable.
func (c *Client) SwitchOver(ctx context.Context, project, service string, in api.Switchover) (api.Replication, error) {
	return send[api.Replication](ctx, c, http.MethodPost, databasePath(project, service)+"/switchover", in)
}

// PromoteDatabase starts to promote the last member of a database whose other members are permanently lost.
func (c *Client) PromoteDatabase(ctx context.Context, project, service string, in api.Promote) (api.Replication, error) {
	return receive[api.Replication](ctx, c, call{method: http.MethodPost, path: databasePath(project, service) + "/promote", header: keyHeader(ctx), json: in, longer: listsWAL})
}
