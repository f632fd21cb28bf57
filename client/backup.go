package client

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// prepareBackup is how much longer than others a node is given until a backup begins: it reads all blobs first.
const prepareBackup = 10 * time.Minute

// Backup has a node create a backup and writes it to w. After an error, discard what was written. If requested content cannot be read,
// Backup fails before it writes anything, unless in.AllowIncomplete is set. lacks describes what the backup does not contain.
func (c *Client) Backup(ctx context.Context, in api.Backup, w io.Writer) (size int64, lacks string, err error) {
	allow := in.AllowIncomplete
	a, err := c.requestBackup(ctx, in)
	if allow && err != nil && errs.From(err).Field == "allow_incomplete" { // earlier versions reject the field
		in.AllowIncomplete = false
		a, err = c.requestBackup(ctx, in)
	}
	if err != nil {
		return 0, "", err
	}
	defer a.close()
	lacks = a.header.Get(api.HeaderLacks)
	if !allow && lacks != "" && (in.Volumes || strings.Contains(lacks, "the blob ")) { // earlier versions send incomplete backups
		return 0, "", api.IncompleteBackup(lacks)
	}
	to := &sink{w: w}
	n, err := io.Copy(to, a.body)
	switch {
	case to.err != nil:
		return n, "", to.err
	case err != nil:
		return n, "", errs.New(errs.Unavailable, "the backup was cut off after %d bytes: %w", n, err).WithHint("try again; the node's log says why, unless it ended")
	}
	return n, lacks, nil
}

func (c *Client) requestBackup(ctx context.Context, in api.Backup) (*answer, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, errs.New(errs.Invalid, "encode the request: %w", err)
	}
	return c.ask(ctx, call{method: http.MethodPost, path: "/api/backup", header: http.Header{"Content-Type": {api.ContentTypeJSON}},
		body: bytes.NewReader(body), size: int64(len(body)), longer: prepareBackup})
}

// sink remembers why it takes no more: that has nothing to do with the node.
type sink struct {
	w   io.Writer
	err error
}

func (s *sink) Write(b []byte) (n int, err error) {
	n, err = s.w.Write(b)
	s.err = err
	return n, err
}

// Backups lists the backups that the cluster has made by itself.
func (c *Client) Backups(ctx context.Context) (api.Backups, error) {
	return get[api.Backups](ctx, c, "/api/backups", nil)
}

// AskBackup has the cluster make one now, and gives it as it is at the beginning.
func (c *Client) AskBackup(ctx context.Context) (fsm.Backup, error) {
	return send[fsm.Backup](ctx, c, http.MethodPost, "/api/backups", nil)
}

// ForgetBackup has the cluster know no more of a backup, by its name. The file stays.
func (c *Client) ForgetBackup(ctx context.Context, name string) error {
	return c.remove(ctx, "/api/backups/"+url.PathEscape(name))
}
