//go:build linux

package archiver

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"kontiki/internal/base/loop"
	"kontiki/internal/database/spool"
)

const (
	pollInterval = 2 * time.Second
	// flushInterval is the longest time that a commit waits in an incomplete segment, apart from pollInterval.
	flushInterval = 30 * time.Second
	// pollTimeout makes a server that does not respond a reported problem.
	pollTimeout = 2 * time.Minute
)

// Archiver serves one data directory. It is safe for concurrent use.
type Archiver struct {
	Spool   spool.Spool
	DataDir string
	Program []string // the command line that runs spool.Run
	Names   string   // describes the server's platform, roles and database; see Status.Identity
	// Connect opens a superuser's session that has no timeouts, and whose commits do not wait for a standby.
	Connect func(context.Context) (*pgconn.PgConn, error)
	// Serving reports whether the server is a primary that accepts clients. Only then is a failed query an error. It may be nil.
	Serving func() bool

	mu      sync.Mutex
	status  Status
	flushed flush
	backups map[string]*backup // by overlay

	// Only Run uses these.
	standby bool // as of the last poll
	backlog backlog
}

// flush describes the last complete segment.
type flush struct {
	Mark
	transactions string // the value of pg_current_snapshot() before it was completed
	at           time.Time
}

// Settings returns the settings for a server that is about to start. group identifies a replicated service's data, and is "" for
// a single server.
func (a *Archiver) Settings(group string) (map[string]string, error) {
	version := filepath.Join(a.DataDir, "PG_VERSION")
	major, err := os.ReadFile(version)
	if err != nil {
		return nil, err
	}
	// Data that is restored repeats positions that have been archived with other content, so it needs a new archive. PostgreSQL never
	// changes this file, and no copy of it has the same inode and ctime.
	var st unix.Stat_t
	if err := unix.Stat(version, &st); err != nil {
		return nil, err
	}
	if group == "" {
		group = fmt.Sprint(st.Ino, st.Ctim.Nano())
	} else if err := renewChangeTime(version, st); err != nil { // its own archive will lack the group's WAL and timelines
		return nil, fmt.Errorf("failed to end the server's own WAL archive: %w", err)
	}
	archive := fmt.Sprintf("%.8x", sha256.Sum256([]byte(group)))
	if err := errors.Join(os.MkdirAll(a.Spool.Dir, 0o700), chown(a.Spool.Dir, st), a.removeOverlays()); err != nil {
		return nil, fmt.Errorf("failed to prepare the WAL spool: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.status = Status{Archive: archive, DataDir: a.DataDir, Identity: "PostgreSQL " + strings.TrimSpace(string(major)) + ", " + a.Names}
	// Standbys archive too, because a primary may fail before it has archived its last segments.
	return map[string]string{"archive_mode": "always", "archive_library": "", "archive_command": a.Spool.ArchiveCommand(a.Program, archive),
		"archive_timeout": "60"}, nil // in case Run fails
}

// renewChangeTime durably changes a file's ctime, and nothing else.
func renewChangeTime(path string, st unix.Stat_t) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(fs.FileMode(st.Mode).Perm()), f.Sync(), f.Close())
}

// chown sets a file's owner to that of the data, if this process runs as root.
func chown(path string, owner unix.Stat_t) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return os.Lchown(path, int(owner.Uid), int(owner.Gid))
}

// Run completes a primary's segment soon after each commit, until ctx ends. Unlike archive_timeout, it ends each such segment with a
// commit, whose time tells how far the archive reaches. It writes nothing while the database is idle.
func (a *Archiver) Run(ctx context.Context) {
	var conn *pgconn.PgConn
	defer func() { a.setStatus(false, nil); closeSession(conn) }()
	for range loop.Every(ctx, pollInterval) {
		var err error
		ctx, cancel := context.WithTimeout(ctx, pollTimeout)
		if conn == nil {
			conn, err = a.Connect(ctx)
		}
		if err == nil {
			err = a.poll(ctx, conn)
		}
		cancel()
		problem := ""
		if err == nil {
			problem = a.backlog.check(filepath.Join(a.DataDir, "pg_wal", "archive_status"), time.Now())
		} else {
			a.backlog = backlog{}
			if a.Serving != nil && a.Serving() { // otherwise it is starting or stopping, which the supervisor reports
				problem = err.Error()
			}
			a.setStatus(false, nil)
			closeSession(conn)
			conn = nil
		}
		a.mu.Lock()
		a.status.Error = problem
		a.mu.Unlock()
	}
}

func closeSession(conn *pgconn.PgConn) {
	if conn != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // the connection is closed in any case
	}
}

// query returns the columns of a query's only row.
func query(ctx context.Context, conn *pgconn.PgConn, sql string) (columns []string, err error) {
	result := conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	if result.Err != nil {
		return nil, result.Err
	}
	if len(result.Rows) != 1 {
		return nil, fmt.Errorf("the query returned %d rows instead of one", len(result.Rows))
	}
	for _, value := range result.Rows[0] {
		columns = append(columns, string(value))
	}
	return columns, nil
}

// millis converts a timestamp to Unix milliseconds in SQL.
func millis(timestamp string) string {
	return "floor(extract(epoch FROM " + timestamp + ") * 1000)::bigint"
}

func (a *Archiver) poll(ctx context.Context, conn *pgconn.PgConn) error {
	row, err := query(ctx, conn, "SELECT pg_is_in_recovery(), pg_current_snapshot(), "+millis("statement_timestamp()"))
	// After a promotion, the standbys should get the first commits before the rest of a segment, which a flush sends them.
	promoted := a.standby
	if a.standby = err == nil && row[0] == "t"; err != nil || a.standby || promoted {
		a.setStatus(false, nil)
		return err
	}
	a.mu.Lock()
	last := a.flushed
	a.mu.Unlock()
	switch {
	case row[1] == last.transactions: // no transaction has ended since
		now, err := strconv.ParseInt(row[2], 10, 64)
		last.Time = time.UnixMilli(now)
		a.setStatus(true, &last.Mark)
		return err
	case time.Since(last.at) >= flushInterval:
		_, err = a.flush(ctx, conn)
	}
	a.setStatus(err == nil, nil)
	return err
}

func (a *Archiver) setStatus(primary bool, idle *Mark) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !primary {
		a.flushed = flush{}
	}
	a.status.Primary, a.status.Timeline, a.status.Idle = primary, a.flushed.Timeline, idle
}

// flush commits a barrier and completes the segment.
func (a *Archiver) flush(ctx context.Context, conn *pgconn.PgConn) (Mark, error) {
	// A transaction that has only an ID is committed asynchronously, and the switch flushes it.
	if err := conn.Exec(ctx, "BEGIN READ WRITE; SELECT pg_current_xact_id(); COMMIT").Close(); err != nil {
		return Mark{}, err
	}
	row, err := query(ctx, conn, "SELECT lsn, pg_walfile_name(lsn), "+millis("statement_timestamp()")+", pg_current_snapshot() FROM pg_switch_wal() lsn")
	if err != nil {
		return Mark{}, err
	}
	m, err := a.mark(row[0], row[1], row[2])
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.flushed = flush{m, row[3], time.Now()}
	}
	return m, err
}

// mark parses a position, the name of a segment on its timeline, and a time.
func (a *Archiver) mark(position, segment, millis string) (m Mark, err error) {
	var now int64
	if _, err := fmt.Sscanf(millis+" "+segment, "%d %8X", &now, &m.Timeline); err != nil {
		return m, fmt.Errorf("failed to parse the position of the WAL: %w", err)
	}
	a.mu.Lock()
	m.Archive, m.Time = a.status.Archive, time.UnixMilli(now)
	a.mu.Unlock()
	m.Position, err = spool.ParsePosition(position)
	return m, err
}

// Serve registers the handlers that Client calls.
func (a *Archiver) Serve(mux *http.ServeMux) {
	mux.Handle("GET /wal", respond(func(*http.Request) (Status, error) { return a.report() }))
	mux.Handle("POST /wal/flush", respond(func(r *http.Request) (Mark, error) {
		conn, err := a.Connect(r.Context())
		if err != nil {
			return Mark{}, err
		}
		defer closeSession(conn)
		return a.flush(r.Context(), conn)
	}))
	mux.HandleFunc("GET /wal/{file}", a.withFile(func(w http.ResponseWriter, r *http.Request, f spool.File) {
		if err := a.Spool.CheckReadable(f); err != nil { // ServeFile ignores read errors
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			http.ServeFile(w, r, a.Spool.Path(f))
		}
	}))
	mux.HandleFunc("DELETE /wal/{file}", a.withFile(func(w http.ResponseWriter, _ *http.Request, f spool.File) {
		if err := os.Remove(a.Spool.Path(f)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	mux.HandleFunc("POST /backups", a.serveBackup)
	mux.Handle("GET /backups/{overlay}", respond(func(r *http.Request) (struct{}, error) {
		return struct{}{}, a.verifyBackup(r.Context(), r.PathValue("overlay"))
	}))
	mux.Handle("POST /backups/{overlay}", respond(func(r *http.Request) (Mark, error) { return a.stopBackup(r.Context(), r.PathValue("overlay")) }))
}

func (a *Archiver) report() (Status, error) {
	a.mu.Lock()
	s := a.status
	a.mu.Unlock()
	files, err := a.Spool.List()
	if errors.Is(err, fs.ErrNotExist) { // the server has never started
		return s, nil
	} else if err != nil {
		return s, err
	}
	s.Files = files[:min(len(files), maxListed)]
	s.Gap, err = a.Spool.LastGap()
	return s, err
}

func (a *Archiver) withFile(serve func(w http.ResponseWriter, r *http.Request, f spool.File)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if f, err := spool.ParseFile(r.PathValue("file")); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else {
			serve(w, r, f)
		}
	}
}

func respond[T any](f func(*http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if out, err := f(r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		} else {
			_ = json.NewEncoder(w).Encode(out) // fails only if the node has disconnected
		}
	}
}
