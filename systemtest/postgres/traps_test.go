//go:build linux && faults

package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/engine/docker/dockertest"
)

func (c *cluster) restartWith(h *host, args ...string) {
	h.awaitReport("the supervisor handles signals", func(r failover.Report) bool { return r.Role != "" })
	c.locked(func() {
		h.end(syscall.SIGINT)
		h.args = append(h.args, args...)
		h.start()
	})
}

func (h *host) awaitReport(what string, done func(failover.Report) bool) {
	h.t.Helper()
	eventually(h.t, what, func() error {
		if r, err := h.report(); !done(r) {
			return errors.Join(err, fmt.Errorf("%+v", r))
		}
		return nil
	})
}

// requireEpoch checks that the group stays in its epoch for longer than a failure takes to detect.
func (c *cluster) requireEpoch(epoch uint32) {
	c.t.Helper()
	time.Sleep(10 * time.Second)
	if g := c.group(); g.Epoch != epoch {
		c.t.Fatalf("the group failed over: %s", g.Reason)
	}
}

func TestTraps(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	for _, r := range []round{
		{"an order from before the group was protected", func(c *cluster, epoch uint32, p, _, _ *host) {
			c.silence(p, true)
			c.kill(p)
			c.start(p)
			index := uint64(1)
			for g := (*fsm.DatabaseGroup)(nil); g == nil || g.Epoch == 0; index++ {
				g = c.log.Until(index+1).State().DatabaseGroup("shop", "db")
			}
			old := c.log.Until(index).State().DatabaseGroup("shop", "db")
			eventually(t, "the order is sent", func() error {
				_, err := p.client.Order(t.Context(), failover.OrderFor(old, old.Members[0], "", "replication: secret"))
				return err
			})
			c.awaitFailover(epoch)
			if r, err := p.report(); old.Epoch != epoch || old.Synchronous || r.Role != failover.Stopped {
				t.Errorf("after the order of %+v: %+v, %v", old, r, err)
			}
		}},
		{"a standby is promoted by hand", func(c *cluster, _ uint32, _, a, _ *host) {
			name := c.group().MemberOn(a.name).Name
			a.sql("select pg_promote(false)")
			c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
		}},
		{"a standby's control file is corrupt", func(c *cluster, _ uint32, _, a, _ *host) {
			name := c.group().MemberOn(a.name).Name
			c.kill(a)
			must(t, os.WriteFile(a.volumes+"/data/global/pg_control", make([]byte, 8192), 0o600))
			c.start(a)
			c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
		}},
		{"a standby's WAL is deleted", func(c *cluster, epoch uint32, p, a, _ *host) {
			name := c.group().MemberOn(a.name).Name
			c.kill(a)
			must(t, exec.Command("sh", "-c", "rm "+a.volumes+"/data/pg_wal/0*").Run())
			c.kill(p) // in the same epoch, the standby would stream the WAL again
			c.start(p)
			c.awaitFailover(epoch)
			c.start(a)
			c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
		}},
		{"a primary that accepts no connections", func(c *cluster, epoch uint32, p, _, _ *host) {
			p.signal(syscall.SIGSTOP, "config_file=")
			c.awaitFailover(epoch)
		}},
		{"a primary that accepts no connections after its supervisor's session has ended", func(c *cluster, epoch uint32, p, _, _ *host) {
			p.signal(syscall.SIGSTOP, "config_file=")
			p.signal(syscall.SIGTERM, "[local]")
			c.awaitFailover(epoch)
		}},
		{"a hung primary with one standby", func(c *cluster, epoch uint32, p, a, _ *host) {
			c.kill(a)
			p.signal(syscall.SIGSTOP, "postgres: ")
			p.signal(syscall.SIGSTOP, "config_file=")
			c.awaitFailover(epoch)
		}},
		{"a standby that refuses SQL", func(c *cluster, epoch uint32, p, a, b *host) {
			conn, err := connect(t.Context(), p.Addr.String(), "postgres", password, "")
			must(t, err)
			defer conn.Close(context.Background())
			_, err = conn.Exec(t.Context(), "begin; "+strings.Repeat("savepoint s; insert into pad values ('x'); ", 100)).ReadAll()
			must(t, err)
			p.sql("checkpoint")
			c.lag(p, a)
			b.sql("checkpoint")
			c.kill(p)
			c.kill(b)
			c.start(b)
			c.awaitFailover(epoch)
			if c.primary() != b || !strings.Contains(b.log(), "without SQL") {
				t.Error("the standby with the last commits was not promoted without SQL")
			}
		}},
		{"a former primary whose crash recovery is slow", func(c *cluster, epoch uint32, p, a, b *host) {
			p.sql("checkpoint")
			c.silence(p, true)
			c.cut(p, a, b)
			p.sql("set synchronous_commit = local; insert into pad select repeat('x', 500) from generate_series(1, 150000)")
			c.kill(p)
			c.awaitFailover(epoch)
			c.reconnect()
			name, earlier := c.group().MemberOn(p.name).Name, len(p.log())
			c.start(p)
			c.silence(p, false)
			for deadline := time.Now().Add(time.Minute); !strings.Contains(fmt.Sprint(p.processes()), "startup recovering"); {
				if time.Now().After(deadline) {
					t.Fatal("the startup process does not name the segment that it replays")
				}
			}
			p.signal(syscall.SIGSTOP, "startup recovering")
			p.awaitReport("it has diverged", func(r failover.Report) bool { return r.Diverged })
			c.requireEpoch(c.group().Epoch)
			if log := p.log()[earlier:]; !strings.Contains(log, "without SQL") || strings.Contains(log, "rewinding member") {
				t.Errorf("during crash recovery, the log has:\n%s", log)
			}
			p.signal(syscall.SIGCONT, "startup")
			c.heal()
			c.settle()
			if c.group().Member(name) == nil {
				t.Error("the member was replaced instead of rewound")
			}
		}},
		{"ALTER SYSTEM", func(c *cluster, epoch uint32, p, a, b *host) {
			p.sql("alter system set synchronous_standby_names = ''")
			p.sql("alter system set synchronous_commit = off")
			p.sql("select pg_reload_conf()")
			if got := p.sql("select current_setting('synchronous_commit') || left(current_setting('synchronous_standby_names'), 5)"); got != "onANY 1" {
				t.Errorf("the primary's settings: %s", got)
			}
			for _, h := range []*host{a, b} {
				h.sql("alter system set primary_conninfo = $$" + h.sql("show primary_conninfo") + "$$")
				h.sql("select pg_reload_conf()")
			}
			falseAlarm.run(c, epoch, p, a, b)
		}},
		{"a subscription does not wait for a standby", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.sql("create subscription feed connection 'host=/nowhere' publication x with (connect = false)")
			p.sql("alter subscription feed enable")
			p.awaitReport("the subscription is reported", func(r failover.Report) bool { return strings.Contains(r.Unsupported, "ALTER SUBSCRIPTION feed") })
			p.sql("alter subscription feed set (synchronous_commit = on)")
			p.awaitReport("the report ends", func(r failover.Report) bool { return r.Ready && r.Unsupported == "" })
			p.sql("alter subscription feed disable; alter subscription feed set (slot_name = none); drop subscription feed")
		}},
		{"a slot is created later", func(_ *cluster, _ uint32, p, _, _ *host) {
			p.sql("select pg_create_physical_replication_slot('own')")
			p.awaitReport("the slot is reported", func(r failover.Report) bool { return r.Ready && strings.Contains(r.Unsupported, `slot "own"`) })
			p.sql("select pg_drop_replication_slot('own')")
			p.awaitReport("the report ends", func(r failover.Report) bool { return r.Ready && r.Unsupported == "" })
		}},
		{"slow replay", func(c *cluster, _ uint32, _, _, b *host) {
			b.signal(syscall.SIGSTOP, "startup")
			c.writeSome()
			b.awaitReport("it reports the WAL that it has not replayed", func(r failover.Report) bool { return r.End().Compare(r.Position) > 0 })
			b.signal(syscall.SIGCONT, "startup")
		}},
		{"paused replay", func(c *cluster, epoch uint32, p, a, b *host) {
			b.sql("select pg_wal_replay_pause()")
			powerOff.run(c, epoch, p, a, b)
		}},
		{"a limit is raised on the primary first", func(c *cluster, epoch uint32, p, a, b *host) {
			c.restartWith(a, "-c", "max_connections=150")
			c.settle()
			switchover.run(c, epoch, p, a, b)
			b.awaitReport("the standby has restarted", func(r failover.Report) bool {
				limit, _ := b.try(t.Context(), "show max_connections")
				return r.Ready && len(limit) == 1 && limit[0] == "150"
			})
		}},
		{"a limit is lowered", func(c *cluster, epoch uint32, p, a, b *host) {
			crash.run(c, epoch, p, a, b)
			if got := c.primary().sql("show max_connections"); c.primary() != p && got != "100" {
				t.Errorf("max_connections is %s", got)
			}
		}},
		{"only the primary allows prepared transactions", func(c *cluster, epoch uint32, p, a, b *host) {
			c.restartWith(a, "-c", "max_prepared_transactions=5")
			c.settle()
			switchover.run(c, epoch, p, a, b)
			c.settle()
			a.sql("begin; insert into pad values ('prepared'); prepare transaction 'open'")
			powerOff.run(c, c.group().Epoch, a, p, b)
			c.primary().sql("commit prepared 'open'")
		}},
		{"an earlier recovery has left its target", func(c *cluster, epoch uint32, p, a, b *host) {
			for _, h := range []*host{a, b} {
				must(t, exec.Command("sh", "-c", `echo "recovery_target_time = '2020-01-01'" >>`+h.volumes+"/data/postgresql.conf").Run())
				c.restartWith(h)
				c.settle()
			}
			powerOff.run(c, epoch, p, a, b)
		}},
		{"a busy primary whose node is down", func(c *cluster, epoch uint32, p, _, _ *host) {
			var err error
			for err == nil {
				var conn *pgconn.PgConn
				if conn, err = connect(t.Context(), p.Addr.String(), "postgres", password, ""); err == nil {
					defer conn.Close(context.Background())
				}
			}
			if !isCode(err, "53300") {
				t.Fatal(err)
			}
			c.silence(p, true)
			c.requireEpoch(epoch)
			if r, err := p.report(); !r.Ready {
				t.Errorf("%+v, %v", r, err)
			}
		}},
		{"a lost volume", func(c *cluster, epoch uint32, p, _, _ *host) {
			c.kill(p)
			must(t, os.RemoveAll(p.volumes+"/data"), os.Mkdir(p.volumes+"/data", 0o700))
			name := c.group().Primary
			c.start(p)
			c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
		}},
		{"a bulk load outruns a standby", func(c *cluster, _ uint32, p, a, _ *host) {
			name, volumes := c.group().MemberOn(a.name).Name, a.volumes
			c.kill(a)
			p.sql("alter system set max_slot_wal_keep_size = '2MB'")
			p.sql("select pg_reload_conf()")
			for range 4 {
				p.sql("insert into pad select repeat('x', 500) from generate_series(1, 8000)")
				p.sql("checkpoint")
			}
			p.sql("alter system reset max_slot_wal_keep_size")
			p.sql("select pg_reload_conf()")
			c.start(a)
			c.await("the member is replaced", func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil })
			if _, err := os.Stat(volumes + "/data/PG_VERSION"); err != nil {
				t.Errorf("its old data is gone: %v", err)
			}
		}},
	} {
		c.play(r)
	}
	c.finish()
}

// Commits that wait for a standby fill the application's connection pool.
func TestAMemberIsRewoundAlthoughAllConnectionsAreTaken(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	c.primary().sql("checkpoint")
	c.play(round{"a full pool", func(c *cluster, epoch uint32, p, a, b *host) {
		c.silence(p, true)
		c.cut(p, a, b)
		p.writeUnreplicated()
		c.kill(p)
		c.awaitFailover(epoch)
		c.writeSome()
		primary := c.primary()
		c.kill(map[*host]*host{a: b, b: a}[primary])
		ctx, cancel := context.WithCancel(t.Context())
		var pool sync.WaitGroup
		defer pool.Wait()
		defer cancel()
		var full atomic.Bool
		pool.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if conn, err := connect(ctx, primary.Addr.String(), "app", password, ""); err == nil {
					defer conn.Close(context.Background())
				} else if isCode(err, "53300") {
					full.Store(true)
				}
			}
		})
		c.await("the pool is full", func(*fsm.DatabaseGroup) bool { return full.Load() })
		c.reconnect()
		c.silence(p, false)
		c.start(p)
		p.awaitReady()
		if !strings.Contains(p.log(), "rewinding member") || !strings.Contains(primary.log(), "so that another member can connect") {
			t.Error("the member has returned without a rewind, or without a terminated session")
		}
	}})
	c.finish()
}

func TestFullDiskMovesThePrimaryOnce(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := newCluster(t, unpack(t))
	p := c.hosts[0]
	disk := p.volumes
	must(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=300m"))
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	p.newVolumes()
	c.begin()
	epoch := c.group().Epoch
	if err := exec.Command("cp", "/dev/zero", disk+"/filler").Run(); err == nil {
		t.Fatal("the disk is not full")
	}
	c.awaitFailover(epoch)
	c.requireEpoch(c.group().Epoch)
	if c.requireNoLoss(); c.primary() == p || c.group().Named > 3 {
		t.Error("the member on the full disk was promoted or rebuilt")
	}
	must(t, os.Remove(disk+"/filler"))
	c.heal()
	c.finish()
}

func TestAcceptLoss(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	acceptLoss := func() (b fsm.DatabaseAcceptLoss, err error) {
		c.locked(func() { b, err = c.monitor.AcceptLoss(c.group(), time.Now()) })
		return b, err
	}
	if _, err := acceptLoss(); err == nil {
		t.Fatal("a healthy group accepts a loss")
	}
	p, a, b := c.roles()
	epoch, volumes := c.group().Epoch, p.volumes
	c.lag(p, a)
	for _, h := range []*host{p, b} {
		c.silence(h, true)
		c.kill(h)
	}
	c.kill(a) // the survivor restarts too
	c.start(a)
	c.requireEpoch(epoch)
	command, err := acceptLoss()
	must(t, err, c.log.Try(command))
	c.awaitFailover(epoch)
	lost, _, err := c.lost(a)
	if must(t, err); lost == 0 || c.group().Phase != fsm.GroupUnprotected {
		t.Errorf("%d commits lost, and the group is %s", lost, c.group().Phase)
	}
	c.heal()
	c.settle()
	c.stop()

	// The commits that were given up are still in the old primary's volume.
	p.kill()
	p.volumes, p.mode = volumes, fsm.PostgresArchived
	p.start()
	p.awaitReady()
	kept, survived := p.sql("select count(*) from t"), a.sql("select count(*) from t where id <= "+p.sql("select max(id) from t"))
	if kept == survived {
		t.Errorf("the old primary has %s rows, as the new one does", kept)
	}
}

func TestAdoptAndDissolve(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	m := unpack(t)
	c := newCluster(t, m)
	first := c.hosts[0]
	first.mode = fsm.PostgresArchived
	first.start()
	first.awaitReady()
	first.sql(createTables + "; create unlogged table cache as select 7")
	first.sql("select pg_create_physical_replication_slot('mine')")
	first.end(syscall.SIGINT)

	args, control := first.args, first.volumes+"/data/global/pg_control"
	before, err := os.ReadFile(control)
	must(t, err)
	first.mode = fsm.PostgresReplicated
	c.run()
	for _, refusal := range [][]string{{`replication slot "mine"`}, {"fsync=off", "-c", "fsync=off"}, {"its own replication", "-c", "synchronous_standby_names=*"}} {
		first.args = args
		c.restartWith(first, refusal[1:]...)
		first.awaitReport("the data is refused", func(r failover.Report) bool { return strings.Contains(r.Refused, refusal[0]) })
		if first.Do(first.command("health").Run) == nil {
			t.Error("a member that refuses its data is healthy")
		}
	}
	if after, _ := os.ReadFile(control); string(after) != string(before) {
		t.Error("a refusal changed the data")
	}
	must(t, os.RemoveAll(first.volumes+"/data/pg_replslot/mine"))
	first.args = args
	c.restartWith(first)
	c.settle()
	if g := c.group(); g.Epoch != 1 || first.sql("table cache") != "7" {
		t.Errorf("the adoption took %d epochs, or emptied an unlogged table", g.Epoch)
	}
	c.play(switchover)
	c.finish()

	// The primary's volume is an ordinary database again.
	p, standby, _ := c.roles()
	for _, h := range c.hosts {
		h.kill()
	}
	must(t, p.command("release", dataDir).Run())
	plain := exec.Command("chroot", "--userspec=999:999", m.root, "/usr/lib/postgresql/"+m.major+"/bin/postgres", "--single", "-c", "dynamic_shared_memory_type=mmap", "-D", dataDir, "app")
	must(t, syscall.Mount(p.volumes+"/data", m.root+dataDir, "", syscall.MS_BIND, ""), os.Remove(p.volumes+"/data/postmaster.pid"))
	plain.Stdin = strings.NewReader("insert into t values (-1) returning (select 'slots: ' || count(*) from pg_replication_slots) || current_setting('synchronous_standby_names') || '.'\n")
	out, err := plain.CombinedOutput()
	if must(t, syscall.Unmount(m.root+dataDir, 0)); err != nil || !strings.Contains(string(out), `"slots: 0."`) {
		t.Errorf("%v: %s", err, out)
	}

	// A standby's volume becomes the first member of another group, although its state names the old one.
	next := newCluster(t, m)
	next.hosts[0].volumes = standby.volumes
	next.next.Store(c.next.Load())
	c.acknowledged.Range(func(id, _ any) bool { next.acknowledged.Store(id, true); return true })
	next.run()
	next.settle()
	next.play(powerOff)
	next.finish()
}

// Version 18 keeps its data two directories below the volume, and Alpine's user has another ID.
func TestLayoutComesFromTheImage(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	h := newHost(t, unpack(t), "alone", fsm.PostgresArchived)
	must(t, os.WriteFile(h.root+"/etc/passwd", []byte("root:x:0:0::/:/bin/sh\npostgres:x:70:70::/:/bin/sh\n"), 0o644),
		os.WriteFile(h.volumes+"/init/password", []byte("from a file\r\n"), 0o600))
	h.env = []string{"PGDATA=" + dataDir + "/18/docker", "POSTGRES_USER=Admin", "POSTGRES_PASSWORD_FILE=/docker-entrypoint-initdb.d/password"}
	h.start()
	h.awaitReady()
	conn, err := connect(t.Context(), h.Addr.String(), "Admin", "from a file", "")
	must(t, err)
	defer conn.Close(t.Context())
	if info, err := os.Stat(h.volumes + "/data/18/docker/PG_VERSION"); err != nil || info.Sys().(*syscall.Stat_t).Uid != 70 {
		t.Errorf("%+v, %v", info, err)
	}
}

// The replacement of a standby restarts the primary, and no other member can take over meanwhile.
func TestAStandbyIsReplacedDespiteAnInvalidConfiguration(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := startCluster(t, unpack(t))
	replace := func(h *host) (replaced func(*fsm.DatabaseGroup) bool) {
		name := c.group().MemberOn(h.name).Name
		c.locked(func() { c.replace = name })
		return func(g *fsm.DatabaseGroup) bool { return g.Member(name) == nil }
	}
	c.play(round{"a valid setting is pending", func(c *cluster, epoch uint32, p, a, _ *host) {
		p.sql("alter system set max_files_per_process = 900")
		c.await("the member is replaced", replace(a))
		c.awaitFailover(epoch)
	}})
	c.play(round{"an invalid setting is pending", func(c *cluster, epoch uint32, p, a, _ *host) {
		p.sql("alter system set shared_preload_libraries = 'missing'")
		c.await("the member is replaced", replace(a))
		c.awaitFailover(epoch)
		c.settle()
		if got := p.sql("select current_setting('shared_preload_libraries') || current_setting('max_files_per_process')"); got != "900" {
			t.Errorf("the settings after the restart: %s", got)
		}
		if c.primary() != p {
			switchover.run(c, c.group().Epoch, nil, p, nil)
		}
		p.awaitReport("the revert is reported", func(r failover.Report) bool { return strings.Contains(r.Unsupported, "postgresql.auto.conf.rejected") })
		must(t, os.Remove(p.volumes+"/state/supervisor/postgresql.auto.conf.rejected"))
		p.awaitReport("the report ends", func(r failover.Report) bool { return r.Ready && r.Unsupported == "" })
	}})
	for _, edit := range []struct{ file, invalid, valid, view string }{
		{"pg_hba.conf", "host all all all unknown", "hostssl all all all scram-sha-256", "pg_hba_file_rules"}, // without SSL, the valid rule causes a warning
		{"postgresql.conf", "max_connections = many", "max_connections = 100", "pg_file_settings"},
	} {
		c.play(round{"an error in " + edit.file, func(c *cluster, epoch uint32, p, a, _ *host) {
			path := p.volumes + "/data/" + edit.file
			content, err := os.ReadFile(path)
			must(t, err, os.WriteFile(path, fmt.Appendln(content, edit.invalid), 0o600))
			p.awaitReport("the error is reported", func(r failover.Report) bool { return strings.Contains(r.InvalidConfig, edit.view) })
			c.writeSome()
			replaced := replace(a)
			if c.writeSome(); c.group().Epoch != epoch {
				t.Fatal("the primary was restarted")
			}
			must(t, os.WriteFile(path, fmt.Appendln(content, edit.valid), 0o600))
			c.await("the member is replaced", replaced)
			c.awaitFailover(epoch)
		}})
	}
	c.finish()
}

func TestACopyOfAStandbyBecomesAnOrdinaryServer(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	m := unpack(t)
	c := startCluster(t, m)
	c.finish()
	_, standby, _ := c.roles()
	rows := standby.sql("select count(*) from t")
	if standby.sql("select count(*) from pg_replication_slots") == "0" {
		t.Fatal("the standby has no slots")
	}
	for _, h := range c.hosts {
		h.kill()
	}
	must(t, standby.command("release-copy", dataDir).Run(), os.Remove(standby.volumes+"/data/postmaster.pid"),
		syscall.Mount(standby.volumes+"/data", m.root+dataDir, "", syscall.MS_BIND, ""))
	defer func() { must(t, syscall.Unmount(m.root+dataDir, 0)) }()
	plain := exec.Command("chroot", "--userspec=999:999", m.root, "/usr/lib/postgresql/"+m.major+"/bin/postgres", "--single", "-c", "dynamic_shared_memory_type=mmap", "-D", dataDir, "app")
	plain.Stdin = strings.NewReader("insert into t values (-1) returning (select count(*) from t) || ' rows, ' || (select count(*) from pg_replication_slots) || ' slots'\n")
	if out, err := plain.CombinedOutput(); err != nil || !strings.Contains(string(out), `"`+rows+` rows, 0 slots"`) {
		t.Errorf("want %s rows, got %v: %s", rows, err, out)
	}
}
