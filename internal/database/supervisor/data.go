//go:build linux

package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
)

// state is the supervisor's persistent state, in its own volume. The data can be replaced while the state is kept.
type state struct {
	// InitializingSince is the Unix time at which an unfinished initialization began, or 0.
	InitializingSince int64 `json:"initializing_since,omitempty"`

	Group  string `json:"group,omitempty"`
	Member string `json:"member,omitempty"`
	Epoch  uint32 `json:"epoch,omitempty"`
	// Index is that of the order that last changed Epoch or Synchronous. A node that is replaying its log can send an
	// older one, or one for FormerGroup, which must not make commits asynchronous again.
	Index       uint64 `json:"index,omitempty"`
	Synchronous bool   `json:"synchronous,omitempty"`
	FormerGroup string `json:"former_group,omitempty"`
	// Promoted is the last epoch in which the member began a promotion, and Following the last in which its data was
	// found to be a prefix of the primary's.
	Promoted  uint32 `json:"promoted,omitempty"`
	Following uint32 `json:"following,omitempty"`
	// Changing is failover.Copying or failover.Rewinding while the data is unusable.
	Changing failover.Role `json:"changing,omitempty"`
	// Damage is why the data is unusable permanently, or "".
	Damage string `json:"damage,omitempty"`
}

func (s *supervisor) load() error {
	content, err := os.ReadFile(s.inDir("state.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		err = json.Unmarshal(content, &s.state)
	}
	if err != nil {
		return fmt.Errorf("read the supervisor's state: %w", err)
	}
	return nil
}

// save changes the state durably.
func (s *supervisor) save(change func(*state)) error {
	next := s.state
	if change(&next); next == s.state {
		return nil
	}
	content, err := json.Marshal(next)
	if err == nil {
		err = disk.Replace(s.inDir("state.json"), content)
	}
	if err == nil {
		s.state = next
	}
	return err
}

// list returns the names in a directory. One that does not exist is empty.
func list(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}

// removeMatching durably removes the entries of dir for which match returns true.
func removeMatching(dir string, match func(name string) bool) error {
	names, err := list(dir)
	names = slices.DeleteFunc(names, func(name string) bool { return !match(name) })
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return disk.SyncDir(dir)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// Release makes a member's data directory that of an ordinary server. The server must be stopped.
func Release(dataDir string) error {
	if err := errors.Join(removePlaceholders(filepath.Join(dataDir, "pg_wal")), endStandby(dataDir)); err != nil {
		return err
	}
	// The slots are last, because ReleaseCopy recognizes a member's data by them.
	return removeMatching(filepath.Join(dataDir, "pg_replslot"), func(name string) bool { return strings.HasPrefix(name, "kontiki_") })
}

// primaryConninfo matches the setting with which a standby of the user's follows its primary.
var primaryConninfo = regexp.MustCompile(`(?im)^[ \t]*primary_conninfo[ \t=]*'?[^'\s=]`)

// ReleaseCopy calls Release if dataDir is a copy of a member's data. It changes no other data, and never promotes a copy
// that the user has configured as a standby.
func ReleaseCopy(dataDir string) error {
	slotDir, ofMember := filepath.Join(dataDir, "pg_replslot"), func(name string) bool { return strings.HasPrefix(name, slotPrefix) }
	slots, err := list(slotDir)
	if !slices.ContainsFunc(slots, ofMember) {
		return err
	}
	for _, name := range []string{"postgresql.conf", autoConf} {
		if content, err := os.ReadFile(filepath.Join(dataDir, name)); primaryConninfo.Match(content) {
			return removeMatching(slotDir, ofMember)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return Release(dataDir)
}

// endStandby makes a standby's next start replay all of its WAL and then accept writes. Crash recovery would stop at
// the end of the timeline in the control file, which may not be the newest.
func endStandby(dataDir string) error {
	signal := filepath.Join(dataDir, "standby.signal")
	if !exists(signal) {
		return nil
	}
	f, err := os.OpenFile(filepath.Join(dataDir, autoConf), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	// Recovery requires a command, and falls back to pg_wal. A hot standby would require the former primary's limits.
	_, err = f.WriteString("\nrestore_command = 'exit 1'\nhot_standby = off\n")
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return errors.Join(os.Rename(signal, filepath.Join(dataDir, "recovery.signal")), disk.SyncDir(dataDir))
}

// initMarker is an option of the servers that run during an initialization. PostgreSQL records it in postmaster.opts.
const initMarker = "kontiki.initializing=on"

// interrupted reports whether the data is that of an initialization that did not finish.
func (s *supervisor) interrupted(ctx context.Context) (bool, error) {
	since := s.state.InitializingSince
	if since == 0 {
		return false, nil
	}
	if options, err := os.ReadFile(s.inData("postmaster.opts")); err == nil && len(options) > 0 && !strings.Contains(string(options), initMarker) {
		return false, nil // an ordinary server has used the data since
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if info, err := os.Stat(s.inData("global", "pg_control")); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return onlyFromInitdb(s.data)
	}
	// The system identifier begins with the time of initdb, which tells restored data from ours.
	c, err := s.readControl(ctx)
	created := int64(c.systemID >> 32)
	return err == nil && created >= since && created < since+600 && !exists(s.inData("backup_label")), err
}

// initdbName matches the names that initdb creates in a data directory.
var initdbName = regexp.MustCompile(`^(PG_VERSION|base|global|pg_[a-z_]+(\.conf)?|postgresql(\.auto)?\.conf|postmaster\.(pid|opts))$`)

// onlyFromInitdb reports whether initdb may have created everything in dir. An import can have replaced its files, and may
// have a database in a subdirectory.
func onlyFromInitdb(dir string) (bool, error) {
	names, err := list(dir)
	foreign := func(name string) bool {
		_, absent := os.Stat(filepath.Join(dir, name, "PG_VERSION"))
		return !initdbName.MatchString(name) || absent == nil
	}
	return err == nil && !slices.ContainsFunc(names, foreign), err
}

// initialize runs the image's entrypoint if there is no data yet, and stops the server that it ends with.
func (s *supervisor) initialize(ctx context.Context) error {
	interrupted, err := s.interrupted(ctx)
	if interrupted {
		logger.Print("repeating an interrupted initialization")
		// Until the end, the files that are left must show that they are ours.
		err = removeMatching(s.data, func(name string) bool { return name != "global" })
		if err == nil {
			err = removeMatching(s.data, func(string) bool { return true })
		}
	}
	names, listErr := list(s.data)
	switch {
	case err != nil || listErr != nil:
		return errors.Join(err, listErr)
	case slices.Contains(names, "PG_VERSION"):
		return s.save(func(st *state) { st.InitializingSince = 0 })
	case len(names) > 0:
		return refuse("%s has files such as %q, but no database: set PGDATA to the directory that has the database, or to an empty one", s.data, names[0])
	}
	for dir := filepath.Dir(s.data); dir != filepath.Dir(dir); dir = filepath.Dir(dir) { // imported data may have another layout
		if exists(filepath.Join(dir, "PG_VERSION")) {
			return refuse("%s has a database, but PGDATA is %s, which is empty: set PGDATA to the directory that has the database", dir, s.data)
		}
	}
	s.publish(func(r *failover.Report) { r.Role = failover.Initializing })
	if err := s.save(func(st *state) { st.InitializingSince = time.Now().Unix() }); err != nil {
		return err
	}
	if err := s.runEntrypoint(ctx); err != nil {
		return err
	}
	if err := disk.SyncFileSystem(s.data); err != nil { // the entrypoint does not sync its changes to pg_hba.conf
		return err
	}
	if err := fault.Point("postgres.initialize.after"); err != nil {
		return err
	}
	return s.save(func(st *state) { st.InitializingSince = 0 })
}

func (s *supervisor) runEntrypoint(ctx context.Context) error {
	p, err := s.children.start(slices.Concat(s.command, []string{"-c", "listen_addresses=", "-c", initMarker}), s.env, os.Stdout, os.Stderr)
	if err != nil {
		return err
	}
	defer killOrphans(s.data)
	defer killOrphans(s.data) // the children of a temporary server become orphans when it is killed
	// The entrypoint's process becomes the server when it is done.
	for s.serverStatus(p.pid) != "ready" {
		if p.exited() {
			return refuse("the image's entrypoint %s while it initialized the database: see the container's log", p.outcome())
		}
		if err := backoff.For(ctx, busyInterval); err != nil {
			p.kill()
			return err
		}
	}
	p.signal(syscall.SIGINT)
	if <-p.done; p.status != 0 {
		return fmt.Errorf("the initialized server %s", p.outcome())
	}
	return nil
}

// serverStatus returns the status that the server with the given process ID has recorded, or "".
func (s *supervisor) serverStatus(pid int) string {
	content, _ := os.ReadFile(s.inData("postmaster.pid")) // it does not exist yet
	if lines := strings.Split(string(content), "\n"); len(lines) > 7 && lines[0] == strconv.Itoa(pid) {
		return strings.TrimSpace(lines[7])
	}
	return ""
}

// checkVersion refuses data that the image's programs cannot read.
func (s *supervisor) checkVersion() error {
	content, err := os.ReadFile(s.inData("PG_VERSION"))
	if version := strings.TrimSpace(string(content)); version == rewindMarker {
		return refuse("the data may be inconsistent, because pg_rewind did not finish: use another member's volume, or restore a snapshot")
	} else if err == nil && version != strconv.Itoa(s.major) {
		return refuse("the data is from PostgreSQL %s, but the image has version %d: deploy version %[1]s again, run kontiki db dump, and import the dump into a new database", version, s.major)
	}
	return err
}

// adoptData creates the data or checks what exists, and then prepares it for a server that accepts writes.
func (s *supervisor) adoptData(ctx context.Context) error {
	if err := s.initialize(ctx); err != nil {
		return err
	}
	if err := s.checkVersion(); err != nil {
		return err
	}
	if err := s.readSettings(ctx); err != nil {
		return err
	}
	if err := s.checkSupported(); err != nil {
		return err
	}
	return Release(s.data)
}

// checkSupported refuses data with parts that snapshots or standbys would not have.
func (s *supervisor) checkSupported() error {
	tablespaces, err := list(s.inData("pg_tblspc"))
	if err != nil {
		return err
	}
	for _, name := range append(tablespaces, "../pg_wal") {
		target, err := os.Readlink(s.inData("pg_tblspc", name))
		if err != nil {
			continue
		}
		// A tablespace in the volume must not prevent the start, or it could never be dropped. Base backups fail until then, which raises an alert.
		if s.mode == fsm.PostgresReplicated || name == "../pg_wal" || !s.inVolume(target) {
			return refuse("the database keeps a tablespace or its WAL in %s, which its copies would lack: drop the tablespace or the link first, "+
				"or restore a snapshot if that directory is lost", target)
		}
	}
	slots, err := list(s.inData("pg_replslot"))
	if err != nil {
		return err
	}
	foreign := func(name string) bool {
		return !strings.HasPrefix(name, "kontiki_") && !strings.HasPrefix(name, "pg_basebackup_")
	}
	if i := slices.IndexFunc(slots, foreign); i >= 0 && s.mode == fsm.PostgresReplicated {
		return refuse("the database has the replication slot %q, which would not survive a failover: drop it with pg_drop_replication_slot, while replication is off if the database does not start", slots[i])
	}
	return nil
}

// inVolume reports whether dir exists in the data directory, or beside it in a volume at the image's home directory.
func (s *supervisor) inVolume(dir string) bool {
	var data, other syscall.Stat_t
	near := strings.HasPrefix(dir, s.data+"/") || strings.HasPrefix(dir, "/var/lib/postgresql/")
	return near && syscall.Stat(s.data, &data) == nil && syscall.Stat(dir, &other) == nil && data.Dev == other.Dev
}

// control holds values of PostgreSQL's control file.
type control struct {
	systemID    uint64
	state       string
	redo        fsm.WALPosition // of the last checkpoint or restartpoint
	minRecovery fsm.WALPosition // the data is consistent only from here on
	segmentSize uint64
	limits      map[string]int // the primary's values of limitSettings
}

// limitSettings must be at least as high on a standby as on its primary. The values are their names in pg_controldata.
var limitSettings = map[string]string{"max_connections": "max_connections", "max_worker_processes": "max_worker_processes", "max_wal_senders": "max_wal_senders",
	"max_prepared_transactions": "max_prepared_xacts", "max_locks_per_transaction": "max_locks_per_xact"}

var errControl = errors.New("PostgreSQL's control file is unreadable")

func (s *supervisor) readControl(ctx context.Context) (control, error) {
	out, err := s.children.run(ctx, s.program("pg_controldata"), s.data)
	if err != nil {
		return control{}, err
	}
	return parseControl(out)
}

func parseControl(out string) (control, error) {
	values := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(line, ":")
		values[name] = strings.TrimSpace(value)
	}
	c := control{systemID: number(values["Database system identifier"]), state: values["Database cluster state"], segmentSize: number(values["Bytes per WAL segment"]),
		redo:        fsm.WALPosition{Timeline: uint32(number(values["Latest checkpoint's TimeLineID"])), LSN: parseLSN(values["Latest checkpoint's REDO location"])},
		minRecovery: fsm.WALPosition{Timeline: uint32(number(values["Min recovery ending loc's timeline"])), LSN: parseLSN(values["Minimum recovery ending location"])},
		limits:      map[string]int{}}
	for name, label := range limitSettings {
		c.limits[name] = int(number(values[label+" setting"]))
	}
	if strings.Contains(out, "CRC checksum does not match") || c.systemID == 0 || c.redo.Timeline == 0 || c.segmentSize == 0 || c.segmentSize > 1<<30 {
		return control{}, errControl
	}
	return c, nil
}

// number returns the value of a decimal number, or 0.
func number(text string) uint64 {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// A member reserves space, so that it can still restart and be fenced on a full disk.
const (
	reserveSize = 64 << 20
	almostFull  = 128 << 20
)

// checkSpace reports whether the disk is almost full, and creates or frees the reserve.
func (s *supervisor) checkSpace() bool {
	free, _, err := disk.Space(s.data)
	reserve := s.inDir("reserve")
	switch {
	case err != nil:
		return false
	case free < almostFull && (s.server == nil || !s.server.primary):
		_ = os.Remove(reserve) // it is already gone
	case free > 4*almostFull && !exists(reserve):
		if f, err := os.Create(reserve); err == nil {
			_ = syscall.Fallocate(int(f.Fd()), 0, 0, reserveSize) // not every file system can
			_ = f.Close()
		}
	}
	return free < almostFull || disk.FewInodes(s.data)
}
