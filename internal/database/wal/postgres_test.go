//go:build linux

package wal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/base/scratch"
	"kontiki/internal/base/testtier"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/replay"
	"kontiki/internal/database/spool"
	"kontiki/internal/mirror/pgserver"
	"kontiki/internal/volume"
	"kontiki/internal/volume/snapshot"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "wal" {
		os.Exit(spool.Run(os.Args[2:], os.Stderr))
	}
	os.Exit(m.Run())
}

// lab runs PostgreSQL servers that share an archive and a snapshot store.
type lab struct {
	*testing.T
	dir     string
	as      *syscall.Credential
	program []string
	spool   spool.Spool   // the archive
	sources []spool.Spool // one for each server, because a spool supports only one writer
	store   *snapshot.Store
	roots   []string // of the snapshots
	bases   []Base
}

func newLab(t *testing.T) *lab {
	testtier.Slow(t)
	programs, err := pgserver.Programs()
	must(t, err)
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	t.Setenv("PGUSER", "postgres")
	t.Setenv("GORACE", "atexit_sleep_ms=0")
	dir, err := scratch.New("/tmp", "kwal-", nil)
	must(t, err)
	t.Cleanup(func() { must(t, dir.Remove()) })
	l := &lab{T: t, dir: dir.Path, program: []string{filepath.Join(dir.Path, "kontiki"), "wal"}, spool: spool.Spool{Dir: filepath.Join(dir.Path, "spool")}}
	if os.Getuid() == 0 {
		u, err := user.Lookup("nobody")
		must(t, err)
		id, _ := strconv.Atoi(u.Uid)
		l.as = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
		must(t, os.Chown(l.dir, id, id))
	}
	self, err := os.ReadFile("/proc/self/exe")
	must(t, errors.Join(err, os.WriteFile(l.program[0], self, 0o755), os.Mkdir(l.spool.Dir, 0o755)))
	l.store, err = snapshot.Open(filepath.Join(l.dir, "snapshots"))
	must(t, err)
	l.store.Space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	return l
}

func (l *lab) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = l.dir, &syscall.SysProcAttr{Credential: l.as, Pdeathsig: syscall.SIGQUIT}
	return cmd
}

func (l *lab) run(program string, args ...string) string {
	l.Helper()
	output, err := l.command(program, args...).CombinedOutput()
	if err != nil {
		l.Fatalf("%s: %v: %s", program, err, output)
	}
	return string(output)
}

func (l *lab) await(what string, done func() bool) {
	l.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			l.Fatalf("timed out waiting until %s", what)
		}
	}
}

// postgres is a running server. Its data is in the volume "data" below root.
type postgres struct {
	*lab
	root     string
	archiver *archiver.Archiver
	client   archiver.Client
	stop     func()
}

// newRoot returns a directory inside a stage of its own. A replay locks the stage, and l.dir is already locked.
func (l *lab) newRoot() string {
	stage := strings.TrimSpace(l.run("mktemp", "-d", "-p", l.dir))
	root := filepath.Join(stage, volume.StagedDir)
	l.run("mkdir", root)
	return root
}

func (l *lab) initialize(group string) *postgres {
	root := l.newRoot()
	l.run("initdb", "-D", filepath.Join(root, "data"), "-U", "postgres", "--auth", "trust", "--locale", "C", "--no-sync", "--wal-segsize", "1")
	p := l.start(root, group)
	p.sql("CREATE TABLE rows (id int PRIMARY KEY, pad text)")
	return p
}

func (l *lab) start(root, group string, options ...string) *postgres {
	p := &postgres{lab: l, root: root}
	own := spool.Spool{Dir: l.newRoot()}
	l.sources = append(l.sources, own)
	p.archiver = &archiver.Archiver{Spool: own, DataDir: filepath.Join(root, "data"), Program: l.program, Connect: func(ctx context.Context) (*pgconn.PgConn, error) {
		return pgconn.Connect(ctx, "user=postgres host="+root)
	}}
	settings, err := p.archiver.Settings(group)
	must(l.T, err)
	var args []string
	for name, value := range settings {
		args = append(args, "-c", name+"="+value)
	}
	var log bytes.Buffer
	args = append(args, "-D", p.archiver.DataDir, "-k", root, "-h", "", "-F", "-B", "2MB", "--max_wal_size=4MB", "--min_wal_size=2MB",
		"--wal_keep_size="+map[bool]string{true: "0", false: "64MB"}[group == ""], "--wal_retrieve_retry_interval=100ms", "--max_prepared_transactions=2")
	cmd := l.command("postgres", append(args, options...)...)
	cmd.Stderr = &log
	must(l.T, cmd.Start())
	mux := http.NewServeMux()
	p.archiver.Serve(mux)
	server := httptest.NewServer(mux)
	p.client = clientOf(server)
	p.stop = sync.OnceFunc(func() {
		server.Close()
		_ = cmd.Process.Signal(syscall.SIGQUIT) // it may have failed to start
		if _ = cmd.Wait(); l.Failed() {
			l.Log(log.String()[max(0, log.Len()-3000):])
		}
	})
	l.Cleanup(p.stop)
	l.await("the server accepts queries", func() bool { _, err := p.try("SELECT 1"); return err == nil })
	return p
}

// try returns the first value of the last result.
func (p *postgres) try(sql string) (value string, err error) {
	conn, err := p.archiver.Connect(p.Context())
	if err != nil {
		return "", err
	}
	defer conn.Close(p.Context())
	results, err := conn.Exec(p.Context(), sql).ReadAll()
	for _, r := range results {
		if len(r.Rows) > 0 {
			value = string(r.Rows[0][0])
		}
	}
	return value, err
}

func (p *postgres) sql(sql string) string {
	p.Helper()
	value, err := p.try(sql)
	must(p.T, err)
	return value
}

func (p *postgres) insert(from, to int) {
	p.Helper()
	p.sql(fmt.Sprintf("INSERT INTO rows SELECT i, repeat(md5(i::text), 10) FROM generate_series(%d, %d) i", from, to))
}

// now returns a time that is after every earlier commit and before every later one.
func (p *postgres) now() fsm.Time {
	ms, err := strconv.ParseInt(p.sql("SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint FROM pg_sleep(0.002); DO 'BEGIN PERFORM pg_sleep(0.002); END'"), 10, 64)
	must(p.T, err)
	return fsm.Time(ms)
}

const listRows = "SELECT coalesce(range_agg(int4range(id, id + 1))::text, '') FROM rows"

// flush waits until the archive has everything that is committed.
func (p *postgres) flush() {
	p.Helper()
	mark, err := p.client.Flush(p.Context())
	must(p.T, err)
	p.await("the segment is archived", func() bool { // by this server, which may be behind its standby
		files, err := p.archiver.Spool.List()
		must(p.T, err)
		return slices.ContainsFunc(files, mark.Within)
	})
}

// files adds the files in the servers' spools to the archive, and lists it.
func (l *lab) files() []spool.File {
	for _, source := range l.sources {
		files, err := source.List()
		must(l.T, err)
		for _, f := range files {
			if err := os.Link(source.Path(f), l.spool.Path(f)); !errors.Is(err, fs.ErrExist) {
				must(l.T, err)
			}
		}
	}
	files, err := l.spool.List()
	must(l.T, err)
	return files
}

// snapshot creates a base. during runs between the copy of the data directory and the end of the backup.
func (p *postgres) snapshot(during func()) {
	p.Helper()
	backup, err := p.client.StartBackup(p.Context())
	must(p.T, err)
	defer backup.Close()
	b := p.store.NewBuilder(snapshot.Key{}, append([]string{""}, p.roots...)[len(p.roots)])
	b.Online = []snapshot.Online{{Dir: "data", Exclude: archiver.Excluded, Overlay: backup.Overlay}}
	inR, inW := io.Pipe()
	outR, outW := io.Pipe()
	done := make(chan struct{})
	go func() { outW.CloseWithError(snapshot.Scan(p.root, inR, outW)); close(done) }()
	defer func() { inW.Close(); outR.Close(); <-done }()
	var end archiver.Mark
	result, err := b.Create(p.Context(), inW, outR, func(final func() error) (_ time.Duration, err error) {
		during()
		if end, err = backup.Stop(p.Context()); err != nil {
			return 0, err
		}
		return 0, final()
	})
	must(p.T, errors.Join(err, backup.Verify(p.Context())))
	p.bases = append(p.bases, Base{Snapshot: uint64(len(p.roots)), Archive: end.Archive, Timeline: end.Timeline, Position: end.Position, Time: fsm.TimeOf(end.Time)})
	p.roots = append(p.roots, result.Root)
}

// unpack restores a snapshot as kontiki volume restore does.
func (l *lab) unpack(number uint64) (root string) {
	var archive bytes.Buffer
	root = l.newRoot()
	must(l.T, l.store.Export(l.Context(), snapshot.Key{}, l.roots[number], []string{"data"}, &archive))
	must(l.T, volume.Unpack(root, &archive))
	return root
}

func (l *lab) replay(root string, r replay.Request) string {
	l.Helper()
	var output bytes.Buffer
	r.Volume, r.Rename = "data", "data"
	args := r.CommandLine(root)
	if code, err := replay.Run(l.Context(), args[1], args[2], l.program, nil, &output, &output); err != nil || code != 0 {
		l.Fatalf("exit code %d, %v: %s", code, err, &output)
	}
	return strings.TrimSpace(output.String())
}

// recoverTo returns the root of the data as it was at a time, and the base that was used.
func (l *lab) recoverTo(at fsm.Time, clone bool) (root string, base uint64) {
	l.Helper()
	for _, r := range slices.Backward(reaches(l.bases, l.files())) {
		if !r.covers(at) {
			continue
		}
		root = l.unpack(r.Snapshot)
		staged := spool.Spool{Dir: filepath.Join(root, replay.SpoolDir)}
		must(l.T, os.Mkdir(staged.Dir, 0o755))
		for _, f := range r.files(at) {
			must(l.T, os.Link(l.spool.Path(f), staged.Path(f)))
		}
		l.replay(root, replay.Request{Position: r.Position, Time: int64(at), Clone: clone})
		return root, r.Snapshot
	}
	l.Fatalf("no base of %v reaches %d with %v", l.bases, at, l.files())
	return "", 0
}

func (l *lab) inspect(root, database, sql string) string {
	l.Helper()
	return l.replay(root, replay.Request{Inspect: true, Args: []string{"-XAt", "-d", database, "-c", sql}})
}

func (l *lab) wantRows(at fsm.Time, want string) (base uint64) {
	l.Helper()
	root, base := l.recoverTo(at, false)
	if got := l.inspect(root, "postgres", listRows); got != want {
		l.Errorf("the recovered rows are %s, want %s", got, want)
	}
	return base
}

func TestSnapshotUnderLoadIsAnOrdinaryVolume(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	p.insert(1, 5000)
	p.sql("CREATE EXTENSION amcheck; CREATE TABLE churn (LIKE rows)")
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	load.Go(func() { // files grow, shrink and disappear, and the sum of the lengths stays the same
		for i := 0; ctx.Err() == nil; i++ {
			for _, sql := range []string{fmt.Sprintf("UPDATE rows SET pad = CASE id %% 2 WHEN 0 THEN pad || 'x' ELSE substr(pad, 2) END WHERE id > 0 AND (id - 1) / 200 = %d", i%25),
				"INSERT INTO churn SELECT * FROM rows LIMIT 500", "DELETE FROM churn", "VACUUM churn", "VACUUM FULL churn", "CHECKPOINT"} {
				if _, err := p.try(sql); err != nil {
					t.Error(err)
				}
			}
		}
	})
	for range 2 { // the second shares blocks with the first
		p.snapshot(func() { p.insert(-8000, -1); p.sql("DELETE FROM rows WHERE id < 0; CHECKPOINT; CHECKPOINT") }) // more WAL than the server keeps
	}
	stop()
	load.Wait()
	l.await("the backups have left nothing", func() bool {
		left, _ := filepath.Glob(filepath.Join(p.archiver.DataDir, "kontiki*"))
		return len(left) == 0 && p.sql("SELECT count(*) FROM pg_replication_slots") == "0"
	})
	before, err := p.client.Status(t.Context())
	must(t, err)
	for number := range uint64(2) {
		restored := l.start(l.unpack(number), "")
		if got := restored.sql("SELECT count(*) || ' ' || sum(length(pad)) FROM rows"); got != "5000 1600000" {
			t.Errorf("snapshot %d has %s", number, got)
		}
		l.run("pg_amcheck", "-h", restored.root, "--heapallindexed", "postgres")
		if after, err := restored.client.Status(t.Context()); err != nil || after.Archive == before.Archive {
			t.Errorf("restored data continues archive %s, %v", after.Archive, err)
		}
		restored.stop()
	}
	p.stop()
	if again, err := l.start(p.root, "").client.Status(t.Context()); err != nil || again.Archive != before.Archive {
		t.Errorf("a restart changed the archive from %s to %s, %v", before.Archive, again.Archive, err)
	}
}

func TestRecoveryReturnsExactlyTheCommitsUntilATime(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	p.sql("CREATE DATABASE doomed TEMPLATE template0")
	p.sql("CREATE ROLE app LOGIN PASSWORD 'source'; CREATE SUBSCRIPTION feed CONNECTION 'host=/nowhere' PUBLICATION x WITH (connect = false)")
	p.sql("UPDATE pg_subscription SET subenabled = true")
	p.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (a, b)'") // never loaded by this server
	p.insert(1, 10)
	p.snapshot(func() { p.insert(11, 20) })
	atBase := p.now()
	p.insert(21, 9000) // several segments
	p.sql("BEGIN; INSERT INTO rows VALUES (9001); PREPARE TRANSACTION 'two'")
	p.sql("COMMIT PREPARED 'two'")
	beforeDrop := p.now()
	p.sql("DROP DATABASE doomed")
	p.sql("BEGIN; INSERT INTO rows VALUES (0); PREPARE TRANSACTION 'open'")
	p.sql("DELETE FROM rows WHERE id > 5")
	idle := p.now() // no commit of the application follows
	p.flush()

	l.wantRows(atBase, "{[1,21)}")
	l.wantRows(idle, "{[1,6)}")
	root, _ := l.recoverTo(beforeDrop, false)
	if got := l.inspect(root, "postgres", listRows) + l.inspect(root, "doomed", "SELECT count(*) > 0 FROM pg_class"); got != "{[1,9002)}t" {
		t.Errorf("before DROP DATABASE: %s", got)
	}
	const ties = "SELECT count(rolpassword), (SELECT concat(subenabled, ' ', subslotname, ' ', subconninfo) FROM pg_subscription), current_setting('synchronous_standby_names') FROM pg_authid"
	if got := l.inspect(root, "postgres", ties); got != "1|t feed host=/nowhere|" {
		t.Errorf("the recovered data has passwords, subscriptions and standbys %s", got)
	}
	clone, _ := l.recoverTo(idle, true)
	hash := p.sql("SELECT rolpassword FROM pg_authid WHERE rolname = 'app'")
	if files, _ := exec.Command("grep", "-rlF", hash, root, clone).Output(); !bytes.Contains(files, []byte(root)) || bytes.Contains(files, []byte(clone)) {
		t.Errorf("the password hash must be in %s and not in %s, but is in %s", root, clone, files)
	}
	if got := l.inspect(clone, "postgres", ties); got != "0|f  host=/nonexistent|" {
		t.Errorf("the clone has passwords, subscriptions and standbys %s", got)
	}
	if got := l.inspect(clone, "postgres", "SELECT count(*), (SELECT min(id) FROM rows) FROM pg_prepared_xacts"); got != "0|1" {
		t.Errorf("the clone has the prepared transactions and the first row %s", got)
	}

	// The recovered data is on a later timeline, and has its own archive, from which it can be recovered again.
	p.stop()
	p = l.start(root, "")
	p.snapshot(func() {})
	p.insert(9002, 9010)
	again := p.now()
	p.insert(9011, 9020)
	p.flush()
	l.wantRows(again, "{[1,9011)}")
	l.wantRows(idle, "{[1,6)}")
}

// The service mounts files that a recovery lacks, the command line overrides settings, an earlier recovery has left its target,
// and a limit is raised after the base.
func TestRecoveryToleratesTheLiveConfiguration(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	p.sql("ALTER SYSTEM SET wal_level = minimal") // never loaded by this server
	p.sql("ALTER SYSTEM SET shared_preload_libraries = 'one,two'")
	must(t, os.WriteFile(filepath.Join(p.archiver.DataDir, "own.conf"), []byte("work_mem = '7MB'\nrecovery_target_time = '2020-01-01'\n"), 0o644))
	must(t, os.WriteFile(filepath.Join(p.archiver.DataDir, "postgresql.conf"), []byte("include '/mounted/a.conf' # b\nINCLUDE_DIR = mounted\ninclude = 'own.conf'\n"), 0o600))
	p.snapshot(func() {})
	p.flush()
	p.sql("ALTER SYSTEM RESET ALL")
	p.stop()
	must(t, os.WriteFile(filepath.Join(p.archiver.DataDir, "postgresql.conf"), nil, 0o600))
	p = l.start(p.root, "", "--max_prepared_transactions=3")
	for _, step := range []string{"BEGIN; INSERT INTO rows VALUES (%d); PREPARE TRANSACTION '%[1]d'", "COMMIT PREPARED '%d'"} {
		for id := range 3 {
			p.sql(fmt.Sprintf(step, id))
		}
	}
	at := p.now()
	p.flush()
	root, _ := l.recoverTo(at, false)
	if got := l.inspect(root, "postgres", "SELECT count(*), current_setting('work_mem') FROM rows"); got != "3|7MB" {
		t.Errorf("the rows and the setting are %s", got)
	}
}

func TestInterruptedBackupFailsVerification(t *testing.T) {
	p := newLab(t).initialize("")
	backup, err := p.client.StartBackup(t.Context())
	must(t, err)
	defer backup.Close()
	_, err = backup.Stop(t.Context())
	must(t, errors.Join(err, backup.Verify(t.Context())))
	p.sql("SELECT pg_terminate_backend(active_pid, 60000) FROM pg_replication_slots")
	if backup.Verify(t.Context()) == nil {
		t.Error("a backup without its slot passed")
	}
}

func TestCommitScannerAgreesWithWaldump(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	p.sql("DO 'BEGIN FOR i IN 1..6000 LOOP INSERT INTO rows VALUES (i, repeat(''x'', i % 700)); COMMIT; END LOOP; END'")
	p.flush()
	var scanner spool.CommitScanner
	var got, want []string
	dir, files := l.newRoot(), l.files()
	for _, f := range files {
		must(t, l.spool.Read(f, func(r io.Reader) error {
			var content bytes.Buffer
			_, _, err := scanner.Scan(io.TeeReader(r, &content), func(c spool.Commit) {
				got = append(got, fmt.Sprintf("%X/%08X %s", c.Position>>32, uint32(c.Position), fsm.Time(c.Time).Std().Format("15:04:05.000")))
			})
			return errors.Join(err, os.WriteFile(filepath.Join(dir, f.PostgresName()), content.Bytes(), 0o644))
		}))
	}
	t.Setenv("TZ", "UTC")
	for line := range strings.Lines(l.run("pg_waldump", "-p", dir, "-r", "Transaction", files[0].PostgresName(), files[len(files)-1].PostgresName())) {
		if _, time, found := strings.Cut(line, "desc: COMMIT "); found {
			_, position, _ := strings.Cut(line, "lsn: ")
			want = append(want, position[:strings.IndexByte(position, ',')]+" "+time[11:23])
		}
	}
	if len(want) < 6000 || len(files) < 3 || !slices.Equal(got, want) {
		t.Errorf("found %d commits in %d segments, and pg_waldump %d; the last are %q and %q", len(got), len(files), len(want), got[len(got)-1], want[len(want)-1])
	}
}

func TestRecoveryFollowsFailovers(t *testing.T) {
	l := newLab(t)
	follow := func(primary *postgres) *postgres {
		root := l.newRoot()
		l.run("pg_basebackup", "-h", primary.root, "-D", filepath.Join(root, "data"), "-R", "-c", "fast", "--no-sync")
		return l.start(root, "group")
	}
	promote := func(standby *postgres, want string) {
		l.await("the standby has caught up", func() bool { return standby.sql(listRows) == want })
		standby.sql("SELECT pg_promote()")
	}
	a := l.initialize("group")
	a.snapshot(func() {})
	a.flush()
	b := follow(a)
	a.insert(1, 100)
	beforeFailover := a.now()
	a.insert(101, 200)
	promote(b, "{[1,201)}")
	a.insert(-50, -1) // the former primary is cut off, and continues on an abandoned branch
	a.snapshot(func() {})
	a.flush()
	a.stop()
	b.insert(201, 300)
	afterFailover := b.now()

	// The second primary fails without having archived anything since its standby joined.
	c := follow(b)
	b.flush()
	b.stop()
	b = l.start(b.root, "group")
	l.sources = l.sources[:len(l.sources)-1]
	b.insert(301, 9000)
	unarchived := b.now()
	b.insert(9001, 9100)
	l.await("the standby has caught up", func() bool { return c.sql(listRows) == "{[1,9101)}" })
	b.stop()
	must(t, os.WriteFile(filepath.Join(c.archiver.DataDir, "pg_wal", "00000003.history"), nil, 0o644)) // an epoch without a primary
	promote(c, "{[1,9101)}")
	c.insert(9101, 9200)
	last := c.now()
	c.insert(9201, 9300)
	c.flush()

	l.wantRows(beforeFailover, "{[1,101)}")
	if base := l.wantRows(afterFailover, "{[1,301)}"); base != 0 {
		t.Errorf("recovered from snapshot %d, which is on the abandoned branch", base)
	}
	l.wantRows(unarchived, "{[1,9001)}")
	l.wantRows(last, "{[1,9201)}")
}

func TestIdleDatabaseWritesNoWAL(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { p.archiver.Run(ctx) })
	idleAfter := func(after time.Time) (status archiver.Status) {
		l.await("the database is idle", func() bool {
			var err error
			status, err = p.client.Status(ctx)
			return err == nil && status.Idle != nil && status.Idle.Time.After(after) && slices.ContainsFunc(status.Files, status.Idle.Within)
		})
		return status
	}
	before := idleAfter(time.Time{})
	if after := idleAfter(before.Idle.Time); after.Idle.Position != before.Idle.Position || !slices.Equal(after.Files, before.Files) || !after.Primary {
		t.Errorf("the status changed from %+v to %+v", before, after)
	}
	p.insert(1, 1)
	l.await("the commit is noticed", func() bool { status, err := p.client.Status(ctx); return err == nil && status.Idle == nil })
}

func TestARecoveryIgnoresOtherDataDirectoriesInTheVolume(t *testing.T) {
	l := newLab(t)
	p := l.initialize("")
	p.insert(1, 10)
	other := filepath.Join(l.newRoot(), "a-copy")
	l.run("initdb", "-D", other, "-U", "postgres", "--no-sync", "--locale", "C")
	p.snapshot(func() {})
	root := l.unpack(0)
	l.run("mkdir", filepath.Join(root, "volume"))
	l.run("mv", other, filepath.Join(root, "data"), filepath.Join(root, "volume"))
	l.run("mv", filepath.Join(root, "volume"), filepath.Join(root, "data"))
	if got := l.inspect(root, "postgres", "SELECT count(*) FROM rows"); got != "10" {
		t.Errorf("found %s rows", got)
	}
}
