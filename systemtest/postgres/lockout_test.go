//go:build linux && faults

package postgres

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

func TestChangesToTheReplicationRoleAreUndone(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	p, a, _ := c.roles()
	p.sqlIn("postgres", "alter role postgres set session_preload_libraries = auto_explain", "alter role postgres set auto_explain.log_min_duration = 0")
	p.lockOut("select") // the supervisor's next session has those settings
	changes := []string{"alter role ROLE password 'other'", "alter role ROLE nologin", "alter role ROLE valid until '2000-01-01'", "alter role ROLE connection limit 0",
		"drop owned by ROLE; drop role ROLE"}
	for i, change := range changes {
		c.kill(a)
		p.sqlIn("postgres", strings.ReplaceAll(change, "ROLE", "kontiki_replication"))
		c.start(a)
		c.settle()
		// A connection limit does not keep the standby from streaming.
		c.await("the role is restored", func(*fsm.DatabaseGroup) bool { return strings.Count(p.log(), "restored the role") > i })
	}
	const version = "select xmin from pg_authid where rolname = 'kontiki_replication' and rolconnlimit = -1"
	before := p.sql(version)
	time.Sleep(2 * time.Second)
	if n := strings.Count(p.log(), "restored the role"); before == "" || p.sql(version) != before || n != len(changes) {
		t.Errorf("the role was restored %d times after %d changes, or is still limited or changing", n, len(changes))
	}
	if log := p.log(); !strings.Contains(log, "Query Text") || strings.Contains(log, "password E'") {
		t.Error("auto_explain is not active, or has logged the role's password")
	}
	if c.finish(); c.group().Named > 3 {
		t.Errorf("a member was replaced: %s", c.describe())
	}
}

// sqlIn runs statements one by one in a database of a server that accepts clients.
func (h *host) sqlIn(database string, statements ...string) {
	h.t.Helper()
	conn, err := connect(h.t.Context(), h.Addr.String(), "postgres", password, "dbname="+database)
	must(h.t, err)
	defer conn.Close(h.t.Context())
	for _, sql := range statements {
		must(h.t, conn.Exec(h.t.Context(), sql).Close())
	}
}

// lockOut runs a statement and ends the supervisor's sessions, before the supervisor can undo the statement.
func (h *host) lockOut(sql string) {
	h.t.Helper()
	must(h.t, h.cmd.Process.Signal(syscall.SIGSTOP))
	h.sqlIn("app", sql, "select pg_terminate_backend(pid, 5000) from pg_stat_activity where datname = 'postgres'")
	must(h.t, h.cmd.Process.Signal(syscall.SIGCONT))
}

func TestTheDatabasePostgresIsRestored(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	const drop = "drop database postgres with (force)"
	c := startCluster(t, unpack(t))
	// awaitAccess waits until a member could run pg_rewind.
	awaitAccess := func() {
		t.Helper()
		eventually(t, "the replication role can read files", func() error {
			conn, err := connect(t.Context(), c.primary().Addr.String(), "kontiki_replication", "replication: secret", "dbname=postgres")
			if err != nil {
				return err
			}
			defer conn.Close(t.Context())
			return conn.Exec(t.Context(), "select pg_read_binary_file('PG_VERSION')").Close()
		})
	}
	for _, r := range []round{
		{"it is dropped", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.sqlIn("template1", drop)
			awaitAccess()
		}},
		{"a script creates it again", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.sqlIn("template1", drop, "select pg_sleep(2)", "create database postgres")
			awaitAccess()
		}},
		{"it refuses connections", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.lockOut("alter database postgres allow_connections false")
			awaitAccess()
		}},
		{"its connections are limited", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.sqlIn("template1", "alter database postgres connection limit 0")
			awaitAccess()
		}},
		{"an event trigger rejects DDL", func(c *cluster, epoch uint32, p, _, _ *host) {
			p.sqlIn("postgres", "create function frozen() returns event_trigger language plpgsql as $$ begin raise 'no DDL'; end $$",
				"create event trigger frozen on ddl_command_start execute function frozen()")
			c.kill(p)
			c.awaitFailover(epoch)
			awaitAccess()
		}},
		{"the primary fails before it is restored", func(c *cluster, epoch uint32, p, _, _ *host) {
			p.sqlIn("template1", drop)
			c.kill(p)
			c.awaitFailover(epoch)
			awaitAccess()
		}},
	} {
		c.primary().sql("checkpoint") // before version 16, a member cannot be rewound without one on its timeline
		c.play(r)
	}
	if c.finish(); c.group().Named > 3 {
		t.Errorf("a member was replaced: %s", c.describe())
	}
}

func TestASingleServerStartsWithoutTheDatabasePostgres(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	h := newHost(t, unpack(t), "alone", fsm.PostgresArchived)
	h.start()
	h.awaitReady()
	h.sql("drop database postgres with (force)")
	h.kill()
	h.start()
	h.awaitReady()
}

func TestTheArchiverReportsThatItIsLockedOut(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	m := unpack(t)
	alone := newHost(t, m, "alone", fsm.PostgresArchived)
	alone.start()
	c := startCluster(t, m)
	alone.awaitReady()
	for _, h := range []*host{alone, c.primary()} {
		h.lockOut("alter role postgres nologin")
		eventually(t, "the archiver of "+h.name+" reports the error", func() error {
			if s, err := h.client.Archiver().Status(t.Context()); !strings.Contains(s.Error, "not permitted to log in") {
				return fmt.Errorf("%q, %v", s.Error, err)
			}
			return nil
		})
		time.Sleep(5 * time.Second) // the first failures precede the supervisor's report
		if s, err := h.client.Archiver().Status(t.Context()); s.Error == "" {
			t.Errorf("%s no longer reports the error: %v", h.name, err)
		}
	}
}
