//go:build linux && faults

package postgres

import (
	"fmt"
	"os"
	"os/exec"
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
	p.sql("set synchronous_commit = local; select count(pg_logical_emit_message(true, 'bulk', repeat('x', 1 << 20))) from generate_series(1, 280)")
	p.sql("select pg_terminate_backend(pid, 5000) from pg_stat_replication where sync_priority > 0")
	time.Sleep(2 * time.Second) // the supervisor sees a primary without standbys
	p.sql("checkpoint")
	if strings.Contains(p.log(), "invalidating") {
		t.Fatal("the slots were invalidated")
	}

	const limit = "show max_slot_wal_keep_size"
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
