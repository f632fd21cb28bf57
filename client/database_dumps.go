package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/url"

	"kontiki/api"
	"kontiki/errs"
)

// DatabaseShell is like Exec for a database's interactive client, such as psql, which receives cmd.Args. If t.Service is "", it
// selects the project's only database.
func (c *Client) DatabaseShell(ctx context.Context, t api.ExecTarget, o api.DatabaseOptions, cmd api.ExecCommand, s Streams) (int, error) {
	cmd.Stdin = s.Stdin != nil
	return c.databaseSession(ctx, "shell", t, api.ExecMessage{Command: cmd, Database: o}, s)
}

// DumpDatabase writes a dump to w, and warnings to log, which may be nil. If it returns an error, the dump is incomplete.
func (c *Client) DumpDatabase(ctx context.Context, t api.ExecTarget, o api.DatabaseOptions, w, log io.Writer) error {
	_, err := c.databaseSession(ctx, "dump", t, api.ExecMessage{Database: o}, Streams{Stdout: w, Stderr: log})
	return err
}

// ImportDatabase replaces a database with a dump, and writes warnings to log, which may be nil. Canceling ctx keeps the old data,
// unless the switch to the new data has begun.
func (c *Client) ImportDatabase(ctx context.Context, t api.ExecTarget, o api.DatabaseOptions, dump io.Reader, log io.Writer) (out api.DatabaseImport, err error) {
	var result bytes.Buffer
	if _, err := c.databaseSession(ctx, "import", t, api.ExecMessage{Database: o}, Streams{Stdin: dump, Stdout: &result, Stderr: log}); err != nil {
		return out, err
	}
	if err := json.Unmarshal(result.Bytes(), &out); err != nil {
		return out, errs.New(errs.InvalidJSON, "failed to decode the import's result: %w", err)
	}
	return out, nil
}

func (c *Client) databaseSession(ctx context.Context, verb string, t api.ExecTarget, start api.ExecMessage, s Streams) (int, error) {
	path := "databases/" + url.PathEscape(cmp.Or(t.Service, api.OnlyDatabase)) + "/" + verb
	return c.session(ctx, path, api.ExecTarget{Project: t.Project, Deployment: t.Deployment}, url.Values{}, start, s)
}
