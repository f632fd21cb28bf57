package postgrestest

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/mirror/pgserver"
)

// poolers counts the poolers started by this process.
var poolers atomic.Int64

// Pooler is a PgBouncer in front of a server. It stops when the test ends.
type Pooler struct {
	Dir    string // directory of its socket, for Database.DSNThrough
	server *Server
	cmd    *exec.Cmd
	log    string
}

// Pooler starts a PgBouncer with the given pool_mode (session or transaction) and extra settings, and defaults
// otherwise.
func (s *Server) Pooler(t testing.TB, mode string, more ...string) *Pooler {
	t.Helper()
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		if program, err = exec.LookPath("/usr/sbin/pgbouncer"); err != nil {
			t.Fatal("PgBouncer not found: run scripts/setup postgres")
		}
	}
	p := &Pooler{Dir: filepath.Join(s.Dir(), fmt.Sprintf("pooler%d", poolers.Add(1))), server: s}
	p.log = filepath.Join(p.Dir, "log")
	if out, err := s.other("/bin/mkdir", p.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	settings := fmt.Sprintf("[databases]\n* = host=%s port=5432 user=%s\n[pgbouncer]\nlisten_port=5432\nunix_socket_dir=%s\nauth_type=any\n"+
		"pool_mode=%s\nserver_login_retry=1\n%s\n", s.Dir(), pgserver.Superuser, p.Dir, mode, strings.Join(more, "\n"))
	if err := os.WriteFile(filepath.Join(p.Dir, "pgbouncer.ini"), []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	p.cmd = s.other(program, filepath.Join(p.Dir, "pgbouncer.ini"))
	p.Start(t)
	t.Cleanup(func() { p.Stop(t) })
	return p
}

// other returns a command that runs a non-PostgreSQL program as the server's user.
func (s *Server) other(program string, args ...string) *exec.Cmd {
	cmd := s.Command("psql")
	cmd.Path, cmd.Args = program, append([]string{filepath.Base(program)}, args...)
	return cmd
}

// Start starts or restarts the pooler and waits until it listens.
func (p *Pooler) Start(t testing.TB) {
	t.Helper()
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := p.server.other(p.cmd.Path, p.cmd.Args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL // stop the pooler if this process dies
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.cmd = cmd
	for range 6000 { // wait for up to a minute
		conn, err := net.Dial("unix", filepath.Join(p.Dir, ".s.PGSQL.5432"))
		if err == nil {
			_ = conn.Close() // the pooler is listening
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	said, _ := os.ReadFile(p.log) // only for diagnostics
	t.Fatalf("PgBouncer is not listening: %s", said)
}

// Stop stops the pooler and closes all connections through it.
func (p *Pooler) Stop(t testing.TB) {
	t.Helper()
	if p.cmd.ProcessState != nil {
		return
	}
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	_ = p.cmd.Wait() // the exit status does not matter
}
