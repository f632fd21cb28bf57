package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// prepareBackup is the extra time allowed before a backup's first byte, because the node verifies all blobs first.
const prepareBackup = 10 * time.Minute

// prepareVolumes is added for a transfer of volume data, all of which the node may first have to fetch and verify.
const prepareVolumes = 48 * time.Hour

// Backup has a node create a backup and writes it to w. After an error, discard what was written. If requested content cannot be read,
// Backup fails before it writes anything, unless in.AllowIncomplete is set. lacks describes what the backup does not contain.
func (c *Client) Backup(ctx context.Context, in api.Backup, w io.Writer) (size int64, lacks string, err error) {
	allow := in.AllowIncomplete
	a, err := c.requestBackup(ctx, in)
	if allow && err != nil && errs.From(err).Field == "allow_incomplete" { // earlier versions reject the field, so retry without it
		in.AllowIncomplete = false
		a, err = c.requestBackup(ctx, in)
	}
	if err != nil {
		return 0, "", err
	}
	defer a.close()
	lacks = a.header.Get(api.HeaderLacks)
	// Earlier versions send an incomplete backup instead of failing, so reject it here.
	if !allow && lacks != "" && (in.Volumes || strings.Contains(lacks, "the blob ")) {
		return 0, "", api.IncompleteBackup(lacks)
	}
	to := &sink{w: w}
	n, err := io.Copy(to, a.body)
	switch {
	case to.err != nil:
		return n, "", to.err
	case err != nil:
		return n, "", errs.New(errs.Unavailable, "the backup download was interrupted after %d bytes: %w", n, err).WithHint("retry; if the node is still running, its log shows the cause")
	}
	return n, lacks, nil
}

func (c *Client) requestBackup(ctx context.Context, in api.Backup) (*response, error) {
	k := call{method: http.MethodPost, path: "/api/backup", json: in, longer: prepareBackup, slow: true}
	if in.Volumes {
		k.prepare = prepareVolumes
	}
	return c.download(ctx, k)
}

// sink records a write error, so that a local write failure is not reported as a failure of the node.
type sink struct {
	w   io.Writer
	err error
}

func (s *sink) Write(b []byte) (n int, err error) {
	n, err = s.w.Write(b)
	s.err = err
	return n, err
}

// Backups lists the cluster's scheduled backups.
func (c *Client) Backups(ctx context.Context) (api.Backups, error) {
	return get[api.Backups](ctx, c, "/api/backups", nil)
}

// AskBackup starts a backup to the configured destination, and returns it while it is still in progress.
func (c *Client) AskBackup(ctx context.Context) (fsm.Backup, error) {
	return send[fsm.Backup](ctx, c, http.MethodPost, "/api/backups", nil)
}

// ForgetBackup removes the named backup from the list. Its file is not deleted.
func (c *Client) ForgetBackup(ctx context.Context, name string) error {
	return c.remove(ctx, "/api/backups/"+url.PathEscape(name))
}
