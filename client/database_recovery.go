package client

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
)

// DatabaseStatus describes a database, including the times to which it can be recovered.
func (c *Client) DatabaseStatus(ctx context.Context, project, service string) (api.DatabaseStatus, error) {
	return get[api.DatabaseStatus](ctx, c, databasePath(project, service)+"/status", nil)
}

// RecoverDatabase requests a snapshot of a database as it was at an earlier time, and returns it without waiting. The database is not
// changed; RestoreSnapshot switches to the snapshot.
func (c *Client) RecoverDatabase(ctx context.Context, project, service string, in api.RecoverDatabase) (fsm.VolumeSnapshot, error) {
	return send[fsm.VolumeSnapshot](ctx, c, http.MethodPost, databasePath(project, service)+"/recover", in)
}

// InspectDatabase is like DatabaseShell for a temporary copy of a PostgreSQL database in a snapshot.
func (c *Client) InspectDatabase(ctx context.Context, project, service string, snapshot uint64, cmd api.ExecCommand, s Streams) (int, error) {
	cmd.Stdin = s.Stdin != nil
	return c.databaseSession(ctx, "inspect", api.ExecTarget{Project: project, Service: service}, api.ExecMessage{Command: cmd, Database: api.DatabaseOptions{Snapshot: snapshot}}, s)
}
