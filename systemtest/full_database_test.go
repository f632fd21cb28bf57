//go:build faults

package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/internal/mirror/postgrestest"
)

// TestADatabaseOnAFullDisk fills the disk of the mirror's database. Users are not affected, and the mirror reports why
// it lags. It catches up once space is available.
func TestADatabaseOnAFullDisk(t *testing.T) {
	server := postgrestest.Start(t, postgrestest.Options{})
	dir := filepath.Join(server.Dir(), "small")
	disk := newDisk(t, dir, func() {})
	info, err := os.Stat(server.Data())
	if err != nil {
		t.Fatal(err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	if err := os.Chown(dir, int(owner.Uid), int(owner.Gid)); err != nil {
		t.Fatal(err)
	}
	db := server.Database(t)
	for _, sql := range []string{"CREATE TABLESPACE small LOCATION '" + dir + "'", "ALTER DATABASE " + db.Name + " SET TABLESPACE small"} {
		if _, err := server.Query("postgres", sql); err != nil {
			t.Fatal(err)
		}
	}
	c := startCluster(t, 1, options{env: func(*node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	user := c.client(t)
	mirrored := &mirroredCluster{cluster: c, t: t, server: server, db: db}
	mirrored.awaitMirror()
	disk.leaveFree(t, 128<<10)
	n := 0
	await(t, "the mirror has no room", time.Minute, func() error {
		for range 20 { // each is acknowledged
			n++
			if _, err := user.CreateProject(t.Context(), api.ProjectCreate{Name: fmt.Sprint("p", n), Metadata: map[string]string{"x": strings.Repeat("y", 1000)}}); err != nil {
				t.Fatalf("while the database has no room: %v", err)
			}
		}
		m, err := user.Mirror(t.Context())
		if err == nil && (m.LastError == nil || m.LastError.Code != errs.DiskFull || m.LagEntries == 0) {
			err = fmt.Errorf("after %d projects it is %s, %+v", n, m.State, m.LastError)
		}
		return err
	})
	disk.makeRoom(t)
	mirrored.awaitMirror()
	m := readMirror(t, db)
	c.nodes[0].stop(t)
	replay(t, c.nodes[0], m.State.Applied).compare(m)
	if got := len(m.Rows["projects"]); got != n {
		t.Errorf("of %d projects the mirror has %d", n, got)
	}
}
