// Package archiver is the part of the WAL archive that runs in a PostgreSQL container's supervisor. It configures archive_command,
// completes segments in time, hands the spool to the node, and runs base backups. See docs/design/wal.md.
package archiver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/watchdog"
	"kontiki/internal/database/spool"
)

const (
	// MaxFile limits the size of a compressed WAL file.
	MaxFile = spool.MaxSegment + 1<<20
	// maxListed limits the files in a Status, and maxMessage the size of any JSON response.
	maxListed  = 256
	maxMessage = 64 << 10

	callTimeout = 30 * time.Second
	stopTimeout = 5 * time.Minute
	// startTimeout limits the checkpoint that starts a base backup.
	startTimeout = 30 * time.Minute
)

// Mark is a position in an archive, before which are all commits until a time.
type Mark struct {
	Archive  string    `json:"archive"`
	Timeline uint32    `json:"timeline"`
	Position uint64    `json:"position"`
	Time     time.Time `json:"time"`
}

// Within reports whether f is the segment that has the last byte before the mark.
func (m Mark) Within(f spool.File) bool {
	return f.Archive == m.Archive && f.Timeline == m.Timeline && f.Start < m.Position && m.Position <= f.End
}

// Status describes a server and its spool.
type Status struct {
	Archive  string `json:"archive,omitempty"`
	Primary  bool   `json:"primary,omitempty"`
	Timeline uint32 `json:"timeline,omitempty"` // of a primary
	DataDir  string `json:"data_dir,omitempty"`
	// Identity names the major version, the platform, the roles and the database.
	Identity string `json:"identity,omitempty"`
	// Error says why a server that accepts clients cannot complete its segments.
	Error string `json:"error,omitempty"`
	// Idle is set if a primary has committed nothing since its last complete segment.
	Idle  *Mark        `json:"idle,omitempty"`
	Gap   *spool.Gap   `json:"gap,omitempty"`
	Files []spool.File `json:"files,omitempty"` // the first in the spool
}

// Volume returns the workload's volume that has the data directory, and that directory's path in it.
func (s Status) Volume(w *fsm.Deployment) (name, dir string, found bool) {
	var best string
	for _, v := range w.Spec.Container.Volumes {
		mount := strings.TrimSuffix(path.Clean(v.Path), "/") + "/"
		if rest, below := strings.CutPrefix(path.Clean(s.DataDir)+"/", mount); below && len(mount) > len(best) {
			best, name, dir = mount, v.Name, path.Clean(rest)
		}
	}
	return name, dir, name != ""
}

// Layout returns the value of fsm.DatabaseBase.Layout.
func (s Status) Layout(w *fsm.Deployment) string {
	if _, dir, _ := s.Volume(w); dir != "." {
		return s.Identity + ", directory " + errs.Clip(dir)
	}
	return s.Identity
}

// Client calls an Archiver. The responses come from the user's container, so their size is limited.
type Client struct {
	// Do sends a request, and returns the response if its status is 2xx.
	Do func(ctx context.Context, method, path string, body io.Reader) (*http.Response, error)
}

func (c Client) call(ctx context.Context, timeout time.Duration, method, path string, read func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	res, err := c.Do(ctx, method, path, nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return read(res.Body)
}

func decode[T any](out *T) func(io.Reader) error {
	return func(r io.Reader) error { return json.NewDecoder(io.LimitReader(r, maxMessage)).Decode(out) }
}

// Status returns the server's status.
func (c Client) Status(ctx context.Context) (s Status, err error) {
	err = c.call(ctx, callTimeout, http.MethodGet, "/wal", decode(&s))
	if slices.Contains(s.Files, spool.File{}) { // a JSON null is not parsed
		return Status{}, errors.New("the supervisor listed an invalid WAL file")
	}
	s.Archive, s.Identity = errs.Clip(s.Archive), errs.ClipTo(errs.Line(s.Identity), 300)
	s.Error = errs.ClipTo(errs.Line(s.Error), 300)
	return s, err
}

// Read returns a file of the spool.
func (c Client) Read(ctx context.Context, f spool.File) (content []byte, err error) {
	err = c.call(ctx, callTimeout, http.MethodGet, "/wal/"+f.String(), func(r io.Reader) error {
		if content, err = io.ReadAll(io.LimitReader(r, MaxFile+1)); len(content) > MaxFile {
			return fmt.Errorf("WAL file %s is too large", f.PostgresName())
		}
		return err
	})
	return content, err
}

// Remove deletes a file from the spool.
func (c Client) Remove(ctx context.Context, f spool.File) error {
	return c.call(ctx, callTimeout, http.MethodDelete, "/wal/"+f.String(), func(io.Reader) error { return nil })
}

// Flush makes a primary commit a barrier and complete its current segment.
func (c Client) Flush(ctx context.Context) (m Mark, err error) {
	err = c.call(ctx, callTimeout, http.MethodPost, "/wal/flush", decode(&m))
	return m, err
}

// OverlayPrefix begins the name of a base backup's overlay, and that of its temporary replication slot.
const OverlayPrefix = "kontiki_backup_"

var overlayName = regexp.MustCompile(`^` + OverlayPrefix + `[a-z0-9]{1,32}$`)

// Excluded lists what a base backup omits from the data directory, in the syntax of snapshot.Online. The overlay has the label, the
// control file and the WAL.
var Excluded = []string{"/" + OverlayPrefix + "*", "/backup_label", "/global/pg_control", "/pg_wal/*",
	"/postmaster.pid", "/postmaster.opts", "/standby.signal", "/recovery.signal", "/pg_replslot/*",
	"/pg_dynshmem/*", "/pg_notify/*", "/pg_serial/*", "/pg_snapshots/*", "/pg_stat_tmp/*", "/pg_subtrans/*", "pgsql_tmp*", "pg_internal.init*"}

// Backup is a base backup in progress. It must be closed.
type Backup struct {
	// Overlay is the directory in the data directory that Stop fills; see snapshot.Online.
	Overlay string

	client Client
	body   io.Closer
	cancel func()
}

// StartBackup starts a base backup of a primary. It ends when it is closed, or when ctx or this process ends.
func (c Client) StartBackup(ctx context.Context) (*Backup, error) {
	ctx, dog := watchdog.New(ctx, startTimeout)
	defer dog.Pause()
	res, err := c.Do(ctx, http.MethodPost, "/backups", nil)
	if err != nil {
		dog.Stop()
		return nil, err
	}
	b := &Backup{client: c, body: res.Body, cancel: dog.Stop}
	if err := decode(&b.Overlay)(res.Body); err != nil || !overlayName.MatchString(b.Overlay) {
		b.Close()
		return nil, cmp.Or(err, fmt.Errorf("invalid name of a base backup: %q", errs.Clip(b.Overlay)))
	}
	return b, nil
}

// Stop ends the part of the backup in which the data directory is read, and fills the overlay.
func (b *Backup) Stop(ctx context.Context) (m Mark, err error) {
	err = b.client.call(ctx, stopTimeout, http.MethodPost, "/backups/"+b.Overlay, decode(&m))
	return m, err
}

// Verify returns an error unless the server has held the backup until now. Otherwise the overlay may have changed while it was read.
func (b *Backup) Verify(ctx context.Context) error {
	return b.client.call(ctx, callTimeout, http.MethodGet, "/backups/"+b.Overlay, decode(new(struct{})))
}

// Close lets the server remove the overlay and recycle its WAL.
func (b *Backup) Close() {
	_ = b.body.Close() // nothing was written
	b.cancel()
}
