//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/database/supervisor"
	"kontiki/systemtest/harness"
)

func TestSystemServerWithoutReplication(t *testing.T) {
	if !harness.InNamespace(t) { // the supervisor is the real binary, because the race detector would multiply its memory
		return
	}
	h := newHost(t, unpack(t), "alone", fsm.PostgresArchived)
	login := func(user, password string) error {
		conn, err := connect(t.Context(), h.Addr.String(), user, password, "")
		if err == nil {
			_, err = conn.Exec(t.Context(), "create table if not exists own (); select 1").ReadAll()
			_ = conn.Close(t.Context())
		}
		return err
	}

	// The first initialization fails halfway, and the second is interrupted at its very end.
	script := h.volumes + "/init/rows.sql"
	must(t, os.WriteFile(script, []byte("create role first; select 1/0;"), 0o644))
	h.start()
	if <-h.exited; !strings.Contains(h.log(), "while it initialized the database") {
		t.Fatal("the failed initialization was not reported")
	}
	must(t, os.WriteFile(script, []byte("create role first; create role last;"), 0o644))
	h.fault = "postgres.initialize.after=kill"
	h.start()
	<-h.exited
	h.requireFired("postgres.initialize.after")
	h.args, h.env = append(h.args, "-c", "log_statement=all"), []string{supervisor.StopGraceVariable + "=5m"} // a busy disk must not force the first stop
	h.start()
	h.awaitReady()
	if got := h.sql("select rolname || ' ' || rolsuper from pg_roles where rolname in ('first', 'last', 'app') order by 1"); got != "app false,first false,last false" {
		t.Errorf("roles: %s", got)
	}
	must(t, login("app", password), login("postgres", password), h.Do(h.command("health").Run))
	h.checkPasswords()
	stranger := supervisor.NewClient(func(context.Context) (net.Conn, error) {
		return net.Dial("tcp", net.JoinHostPort(h.Addr.String(), strconv.Itoa(supervisor.Port)))
	}, "guess")
	if _, err := stranger.Report(t.Context()); err == nil || !strings.Contains(err.Error(), "incorrect token") {
		t.Errorf("a request with a wrong token: %v", err)
	}
	h.checkMemory()

	// Orphans are reaped.
	h.sql("copy (select) to program 'cat; (true &)'")
	eventually(t, "no zombie is left", func() error {
		if children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", h.cmd.Process.Pid)); len(strings.Fields(string(children))) > 1 {
			return errors.New(string(children))
		}
		return nil
	})

	// None of these changes may keep the next start from succeeding.
	h.sql("create role kontiki_replication login")
	h.sql("create database copy owner kontiki_replication")
	h.sql("alter system set archive_mode = on")
	h.sql("alter role postgres nologin")
	eventually(t, "the changes are undone", func() error {
		if log := h.log(); !strings.Contains(log, "removing archive_mode") || !strings.Contains(log, "allowing postgres to connect") {
			return errors.New("the log does not say so")
		}
		return login("postgres", password)
	})

	// A stop is clean, and a start applies new passwords and keeps the data.
	h.sql("create unlogged table kept as select 7; alter database app owner to last; grant all on schema public to app; alter role postgres set role = first")
	if h.end(syscall.SIGINT); !h.cmd.ProcessState.Success() || h.Do(h.command("health").Run) == nil {
		t.Errorf("stop: %v", h.cmd.ProcessState)
	}
	h.env = []string{"POSTGRES_PASSWORD=second secret", fsm.DatabasePasswordVariable + "=third secret"}
	h.start()
	h.awaitReady()
	h.sql("set role none; alter role postgres reset role")
	must(t, login("postgres", "second secret"), login("app", "third secret"))
	if login("app", password) == nil || h.sql("table kept") != "7" || strings.Contains(h.log(), "d secret") {
		t.Error("the old password works, the data is gone, or a password is in the log")
	}

	if got := h.sql("select datdba::regrole from pg_database where datname = 'app'"); got != "last" {
		t.Errorf("the start has given the database to %s", got)
	}

	// A shutdown that hangs is escalated, and a server that dies ends the container.
	h.signal(syscall.SIGSTOP, "checkpointer")
	h.end(syscall.SIGTERM)
	if !strings.Contains(h.log(), "stopping it immediately") {
		t.Error("the shutdown was not escalated")
	}
	h.start()
	h.awaitReady()
	h.signal(syscall.SIGKILL, "config_file=")
	if <-h.exited; h.cmd.ProcessState.Success() {
		t.Error("the container succeeded although its server was killed")
	}

	// A tablespace in the volume does not keep the server from starting, so it can be dropped.
	h.start()
	h.awaitReady()
	h.sql("copy (select) to program 'cat; mkdir " + dataDir + "/fast'")
	h.sql("create tablespace fast location '" + dataDir + "/fast'")
	h.end(syscall.SIGTERM)
	h.start()
	h.awaitReady()
	h.sql("drop tablespace fast")
	h.end(syscall.SIGTERM)

	refused := func(want string) {
		t.Helper()
		before := len(h.log())
		h.start()
		if <-h.exited; !strings.Contains(h.log()[before:], want) {
			t.Errorf("want %q, got %s", want, h.log()[before:])
		}
	}
	must(t, os.Symlink("/mnt/fast", h.volumes+"/data/pg_tblspc/16999"))
	refused("keeps a tablespace or its WAL in /mnt/fast")
	must(t, os.WriteFile(h.volumes+"/data/PG_VERSION", []byte("14\n"), 0o600))
	refused("the data is from PostgreSQL 14")
	h.env = []string{"PGDATA=" + dataDir + "/pgdata"}
	refused(dataDir + " has a database, but PGDATA is")
	h.env = nil
	must(t, os.Remove(h.volumes+"/data/PG_VERSION"))
	refused("but no database")
	h.env = []string{"POSTGRES_HOST_AUTH_METHOD=trust"}
	refused("trust is not supported")
	h.env = nil
	must(t, os.Remove(h.root+"/usr/lib/postgresql/"+h.major+"/bin/pg_rewind"))
	refused("the image lacks")
	if _, err := os.Stat(h.volumes + "/data/global/pg_control"); err != nil {
		t.Errorf("a refusal changed the data: %v", err)
	}
}

func (h *host) requireFired(point string) {
	h.t.Helper()
	if !h.fired(point) {
		h.t.Fatalf("%s did not fire", point)
	}
}

func (h *host) fired(point string) bool {
	found, _ := filepath.Glob(filepath.Dir(h.volumes) + "/*/faults/" + point + ".fired")
	return len(found) > 0
}

// checkMemory checks the supervisor's own memory. The kernel can drop the pages of the binary.
func (h *host) checkMemory() {
	h.t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.cmd.Process.Pid))
	must(h.t, err)
	sizes := regexp.MustCompile(`RssAnon:\s*(\d+) kB\nRssFile:\s*(\d+)`).FindStringSubmatch(string(status))
	h.t.Logf("the supervisor of %s uses %s kB of memory, and maps %s kB of its binary", h.name, sizes[1], sizes[2])
	if own, _ := strconv.Atoi(sizes[1]); own > 30_000 {
		h.t.Error("that is more than 30 MB")
	}
}
