//go:build linux && faults

package postgres

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/database/archiver"
	"kontiki/internal/engine/docker/dockertest"
)

// awaitSQL waits until a query returns one value.
func (h *host) awaitSQL(sql, want string) {
	h.t.Helper()
	eventually(h.t, sql+" returns "+want, func() error {
		if got, err := h.try(h.t.Context(), sql); len(got) != 1 || got[0] != want {
			return fmt.Errorf("%q, %v", got, err)
		}
		return nil
	})
}

func TestABulkWriteThatOutrunsBothStandbysReplacesNeither(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := newCluster(t, unpack(t))
	disk := c.hosts[0].volumes
	must(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=900m")) // slots keep 256 MB
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	c.hosts[0].newVolumes()
	c.begin()
	p, a, b := c.roles()
	a.signal(syscall.SIGSTOP, "walreceiver")
	b.signal(syscall.SIGSTOP, "walreceiver")
	const limit = "show max_slot_wal_keep_size"
	const write = "set synchronous_commit = local; select count(pg_logical_emit_message(true, 'bulk', repeat('x', 1 << 20))) from generate_series(1, %d)"
	p.sql(fmt.Sprintf(write, 210))
	p.awaitSQL(limit, "448MB") // a tmpfs can take the whole limit between two passes of the supervisor
	p.sql(fmt.Sprintf(write, 70))
	p.sql("select pg_terminate_backend(pid, 5000) from pg_stat_replication where sync_priority > 0")
	time.Sleep(2 * time.Second) // the supervisor sees a primary without standbys
	p.sql("checkpoint")
	if strings.Contains(p.log(), "invalidating") {
		t.Fatal("the slots were invalidated")
	}

	p.awaitSQL(limit, "512MB")
	must(t, exec.Command("fallocate", "-l", "250M", disk+"/filler").Run())
	p.awaitSQL(limit, "256MB")
	must(t, os.Remove(disk+"/filler"))
	p.awaitSQL(limit, "512MB")
	a.signal(syscall.SIGCONT, "walreceiver")
	p.awaitSQL(limit, "256MB") // one standby that is behind does not raise it
	base, err := connect(t.Context(), p.Addr.String(), "postgres", password, "")
	must(t, err)
	must(t, base.Exec(t.Context(), "select pg_copy_physical_replication_slot(slot_name, '"+archiver.OverlayPrefix+"a', true) from "+
		"(select slot_name from pg_replication_slots order by restart_lsn limit 1) oldest").Close())
	p.awaitSQL(limit, "512MB") // a base backup does
	must(t, base.Close(t.Context()))
	p.awaitSQL(limit, "256MB")
	b.signal(syscall.SIGCONT, "walreceiver")
	if c.finish(); c.group().Named > 3 {
		t.Errorf("a member was replaced: %s", c.describe())
	}
}

func TestACopyStopsBeforeItFillsTheDisk(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	c := newCluster(t, unpack(t))
	p, joining := c.hosts[0], c.hosts[1]
	disk := filepath.Join(filepath.Dir(joining.volumes), "generation1") // a member that joins gets a new volume
	must(t, os.Mkdir(disk, 0o755), syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=400m"))
	t.Cleanup(func() { _ = syscall.Unmount(disk, syscall.MNT_DETACH) })
	filler := disk + "/filler"
	awaitLog := func(text string) {
		t.Helper()
		eventually(t, "the log has "+text, func() error {
			if !strings.Contains(joining.log(), text) {
				return errors.New("not yet")
			}
			return nil
		})
	}
	must(t, exec.Command("fallocate", "-l", "300M", filler).Run())
	c.run()
	awaitLog("copying the primary requires")
	p.sql(createTables)
	p.signal(syscall.SIGSTOP, "checkpointer") // the copy waits for its checkpoint
	must(t, os.Remove(filler))
	awaitLog("copying the primary into")
	must(t, exec.Command("fallocate", "-l", "340M", filler).Run())
	awaitLog("no room for the primary's data")
	p.signal(syscall.SIGCONT, "checkpointer")
	must(t, os.Remove(filler))
	c.settle()
	c.finish()
}
