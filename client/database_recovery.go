package client

import (
	"context"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// listsWAL is the extra time for a request that lists the WAL in S3, which can have a million files.
const listsWAL = 15 * time.Minute

// DatabaseStatus describes a database, including the times to which it can be recovered.
func (c *Client) DatabaseStatus(ctx context.Context, project, service string) (api.DatabaseStatus, error) {
	return receive[api.DatabaseStatus](ctx, c, call{method: http.MethodGet, path: databasePath(project, service) + "/status", longer: listsWAL})
}

// RecoverDatabase requests a snapshot of a database as it was at an earlier time, and returns it without waiting. The database is not
// changed; RestoreSnapshot switches to the snapshot.
func (c *Client) RecoverDatabase(ctx context.Context, project, service string, in api.RecoverDatabase) (fsm.VolumeSnapshot, error) {
	return receive[fsm.VolumeSnapshot](ctx, c, call{method: http.MethodPost, path: databasePath(project, service) + "/recover", header: keyHeader(ctx), json: in, longer: listsWAL})
}

// InspectDatabase is like DatabaseShell for a temporary copy of a PostgreSQL database in a snapshot.
func (c *Client) InspectDatabase(ctx context.Context, project, service string, snapshot uint64, cmd api.ExecCommand, s Streams) (int, error) {
	cmd.Stdin = s.Stdin != nil
	return c.databaseSession(ctx, "inspect", api.ExecTarget{Project: project, Service: service}, api.ExecMessage{Command: cmd, Database: api.DatabaseOptions{Snapshot: snapshot}}, s)
}
