//go:build faults

package consensus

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
	"kontiki/systemtest/harness"
)

// TestADatabaseOnAFullDisk fills the disk of the mirror's database. Users are not affected, and the mirror reports why
// it lags. It catches up once space is available.
func TestADatabaseOnAFullDisk(t *testing.T) {
	server := postgrestest.Start(t, postgrestest.Options{})
	dir := filepath.Join(server.Dir(), "small")
	disk := harness.NewDisk(t, dir, func() {})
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
	c := harness.StartCluster(t, 1, harness.Options{Env: func(*harness.Node) []string { return []string{"KONTIKI_POSTGRES=" + db.DSN()} }})
	user := c.Client(t)
	mirrored := &harness.MirroredCluster{Cluster: c, T: t, Server: server, DB: db}
	mirrored.AwaitMirror()
	disk.LeaveFree(t, 128<<10)
	n := 0
	harness.Await(t, "the mirror has no room", time.Minute, func() error {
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
	disk.MakeRoom(t)
	mirrored.AwaitMirror()
	m := harness.ReadMirror(t, db)
	c.Nodes[0].Stop(t)
	harness.ReplayMirror(t, c.Nodes[0], m.State.Applied).Compare(m)
	if got := len(m.Rows["projects"]); got != n {
		t.Errorf("of %d projects the mirror has %d", n, got)
	}
}
