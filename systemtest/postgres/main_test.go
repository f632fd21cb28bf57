//go:build linux

// Package postgres tests supervised PostgreSQL without Docker or Raft. Each supervisor is the first process of its own
// namespaces, in the root file system of a test image. The state machine and the decisions are the real ones.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) {
	var err error
	switch args := append(os.Args[1:], ""); args[0] {
	case "enter":
		err = enter(args[1], args[2], args[3:len(args)-1])
	case supervisor.Command:
		err = supervisor.Main(os.Args[2:])
	default:
		harness.Main(m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const (
	dataDir  = "/var/lib/postgresql/data"
	token    = "supervisor token"
	password = `it's a \ "secret"`
)

// enter mounts a container's file systems, and runs Kontiki in it. KONTIKI_BINARY replaces the test's binary.
func enter(root, volumes string, args []string) error {
	self, err := os.Executable()
	err = errors.Join(err, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""), syscall.Mount("proc", root+"/proc", "proc", 0, ""),
		syscall.Mount("/dev", root+"/dev", "", syscall.MS_BIND|syscall.MS_REC, ""))
	for _, dir := range []string{"/tmp", "/run", "/dev/shm"} {
		err = errors.Join(err, syscall.Mount("tmpfs", root+dir, "tmpfs", 0, ""))
	}
	for source, target := range map[string]string{cmp.Or(os.Getenv("KONTIKI_BINARY"), self): "/kontiki", volumes + "/data": dataDir, volumes + "/state": supervisor.StateDir,
		volumes + "/faults": "/faults", volumes + "/init": "/docker-entrypoint-initdb.d"} {
		err = errors.Join(err, syscall.Mount(source, root+target, "", syscall.MS_BIND, ""))
	}
	if err = errors.Join(err, syscall.Chroot(root), os.Chdir("/"), os.Setenv("KONTIKI_FAULT", os.Getenv("FAULT")), os.Setenv("KONTIKI_FAULT_DIR", "/faults")); err != nil {
		return err
	}
	return syscall.Exec("/kontiki", append([]string{"/kontiki", supervisor.Command}, args...), os.Environ())
}

// image is the root file system of a test image.
type image struct{ root, major string }

// unpack returns the image of PostgreSQL 15, or of the version in KONTIKI_PG_MAJOR.
func unpack(t *testing.T) image {
	t.Helper()
	m := image{root: t.TempDir(), major: cmp.Or(os.Getenv("KONTIKI_PG_MAJOR"), "15")}
	archive := filepath.Join(os.Getenv("KONTIKI_IMAGES"), "postgres"+strings.TrimPrefix(m.major, "15")+".tar")
	if out, err := exec.Command("tar", "-xf", archive, "-C", m.root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s; run scripts/setup database", err, out)
	}
	for _, dir := range []string{"/faults", dataDir, supervisor.StateDir, "/usr/local/bin"} {
		must(t, os.MkdirAll(m.root+dir, 0o755))
	}
	script, err := os.ReadFile("../testdata/images/postgres.sh")
	must(t, err, os.Chmod(m.root, 0o755), os.WriteFile(m.root+"/kontiki", nil, 0o755),
		os.WriteFile(m.root+"/usr/local/bin/docker-entrypoint.sh", append([]byte("#!/bin/sh\n"), script...), 0o755))
	return m
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// eventually waits until check returns nil.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	for end := time.Now().Add(90 * time.Second); ; time.Sleep(30 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		} else if time.Now().After(end) {
			t.Fatalf("timed out waiting until %s: %v", what, err)
		}
	}
}

// host is a machine with one container.
type host struct {
	t *testing.T
	image
	*dockertest.Namespace
	name, volumes string
	client        *supervisor.Client

	mode       fsm.PostgresMode
	env, args  []string
	fault      string // KONTIKI_FAULT of the next start
	cmd        *exec.Cmd
	exited     chan struct{}
	logFile    *os.File
	generation uint64
}

func newHost(t *testing.T, m image, name string, mode fsm.PostgresMode) *host {
	h := &host{t: t, image: m, Namespace: dockertest.NewHost(t), name: name, mode: mode, args: []string{"-c", "shared_buffers=16MB"}}
	h.client = supervisor.NewClient(func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(h.Addr.String(), strconv.Itoa(supervisor.Port)))
	}, token)
	var err error
	h.logFile, err = os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	h.newVolumes()
	t.Cleanup(func() {
		h.kill()
		if t.Failed() {
			var lines []string
			for line := range strings.Lines(h.log()) {
				if !strings.Contains(line, "pg_hba.conf rejects") && !strings.Contains(line, "waiting for WAL to become") && !strings.Contains(line, "the database system is s") {
					lines = append(lines, line)
				}
			}
			t.Logf("the log of %s ends with:\n%s", h.name, strings.Join(lines[max(len(lines)-50, 0):], ""))
		}
	})
	return h
}

func (h *host) newVolumes() {
	h.volumes = filepath.Join(filepath.Dir(h.logFile.Name()), fmt.Sprint("generation", h.generation))
	for _, dir := range []string{"data", "state", "faults", "init"} {
		if err := errors.Join(os.MkdirAll(filepath.Join(h.volumes, dir), 0o755), os.Chmod(filepath.Join(h.volumes, dir), 0o777)); err != nil {
			h.t.Error(err)
		}
	}
}

func (h *host) log() string {
	content, _ := os.ReadFile(h.logFile.Name())
	return string(content)
}

// command returns the command that runs an action of the supervisor in a new container.
func (h *host) command(args ...string) *exec.Cmd {
	self, _ := os.Executable()
	cmd := exec.Command(self, append([]string{"enter", h.root, h.volumes}, args...)...)
	cmd.Env = append([]string{"PATH=/usr/local/bin:/usr/bin:/bin:/usr/lib/postgresql/" + h.major + "/bin", "LANG=C.UTF-8", "PGDATA=" + dataDir,
		"POSTGRES_PASSWORD=" + password, "POSTGRES_INITDB_ARGS=--wal-segsize=1 --no-sync", "PGPASSWORD=for the user's own tools",
		fsm.DatabaseUserVariable + "=app", fsm.DatabasePasswordVariable + "=" + password, fsm.DatabaseNameVariable + "=app",
		supervisor.ModeVariable + "=" + string(h.mode), supervisor.TokenVariable + "=" + token, "FAULT=" + h.fault, "KONTIKI_BINARY=" + os.Getenv("KONTIKI_BINARY")}, h.env...)
	cmd.Stdout, cmd.Stderr = h.logFile, h.logFile
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWIPC}
	return cmd
}

func (h *host) start() {
	cmd, exited := h.command(append([]string{"run", "docker-entrypoint.sh", "postgres"}, h.args...)...), make(chan struct{})
	if err := h.Do(cmd.Start); err != nil {
		h.t.Error(err)
		return
	}
	h.cmd, h.exited = cmd, exited
	// The supervisor changes its user, which would clear Pdeathsig. This ends it if the test is killed.
	guard := exec.Command("sh", "-c", fmt.Sprint("read line || kill -9 ", cmd.Process.Pid))
	release, err := guard.StdinPipe()
	if err = errors.Join(err, guard.Start()); err != nil {
		h.t.Error(err)
	}
	go func() {
		_ = cmd.Wait()
		_, _ = fmt.Fprintln(release)
		_ = guard.Wait()
		close(exited)
	}()
}

func (h *host) running() bool {
	select {
	case <-h.exited:
		return false
	default:
		return h.cmd != nil
	}
}

func (h *host) end(sig syscall.Signal) {
	if h.cmd != nil {
		_ = h.cmd.Process.Signal(sig) // it has exited
		<-h.exited
	}
}

func (h *host) kill() { h.end(syscall.SIGKILL) }

// processes returns the command line of each process of the container, by its ID outside.
func (h *host) processes() map[int]string {
	found := map[int]string{}
	own, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", h.cmd.Process.Pid))
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if namespace, _ := os.Readlink(dir + "/ns/pid"); err == nil && h.running() && namespace == own {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			line, _ := os.ReadFile(dir + "/cmdline")
			found[pid] = string(line)
		}
	}
	return found
}

// signal sends a signal to the container's processes whose command lines contain the text.
func (h *host) signal(sig syscall.Signal, text string) {
	for pid, line := range h.processes() {
		if strings.Contains(line, text) {
			_ = syscall.Kill(pid, sig) // it has exited
		}
	}
}

func (h *host) report() (failover.Report, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return h.client.Report(ctx)
}

func (h *host) awaitReady() {
	h.t.Helper()
	eventually(h.t, h.name+" is ready", func() error {
		if r, err := h.report(); !r.Ready {
			return errors.Join(err, fmt.Errorf("%+v", r))
		}
		return nil
	})
}

func connect(ctx context.Context, address, user, password, options string) (*pgconn.PgConn, error) {
	c, err := pgconn.ParseConfig(fmt.Sprintf("host=%s port=5432 user=%s dbname=app sslmode=disable connect_timeout=5 %s", address, user, options))
	if err != nil {
		return nil, err
	}
	c.Password = password
	return pgconn.ConnectConfig(ctx, c)
}

// try runs SQL as the superuser through the supervisor's socket, and returns the first column of the last result.
func (h *host) try(ctx context.Context, sql string) ([]string, error) {
	conn, err := connect(ctx, fmt.Sprintf("/proc/%d/root%s/supervisor", h.cmd.Process.Pid, supervisor.StateDir), "postgres", "", "")
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	var values []string
	for _, row := range results[len(results)-1].Rows {
		values = append(values, string(row[0]))
	}
	return values, nil
}

func (h *host) sql(sql string) string {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	values, err := h.try(ctx, sql)
	if err != nil {
		h.t.Fatalf("%s: %s: %v", h.name, sql, err)
	}
	return strings.Join(values, ",")
}

// checkPasswords checks each network path to the server with a wrong password.
func (h *host) checkPasswords() {
	h.t.Helper()
	for _, address := range []string{h.Addr.String(), "127.0.0.1", "::1"} {
		for _, user := range []string{"postgres", "app", "kontiki_replication"} {
			for _, options := range []string{"", "dbname=postgres", "replication=true", "replication=database"} {
				c, err := pgconn.ParseConfig(fmt.Sprintf("host=%s user=%s password=wrong dbname=app sslmode=disable %s", address, user, options))
				must(h.t, err)
				c.DialFunc = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
					err = h.Do(func() (err error) { conn, err = net.Dial(network, address); return err })
					return conn, err
				}
				_, err = pgconn.ConnectConfig(h.t.Context(), c)
				failure, ok := errors.AsType[*pgconn.PgError](err)
				if unavailable := address == "::1" && !ok && err != nil; !unavailable && (!ok || !strings.HasPrefix(failure.Code, "28")) {
					h.t.Errorf("%s: %s at %s with %q and a wrong password: %v", h.name, user, address, options, err)
				}
			}
		}
	}
}
