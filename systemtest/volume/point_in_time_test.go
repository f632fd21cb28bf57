package volume

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// archived is a cluster whose project "shop" has an attached PostgreSQL database with the table orders.
type archived struct {
	*harness.Application
	t *testing.T
}

const (
	archivedImage = "postgres:17-bookworm"
	listOrders    = "SELECT coalesce(range_agg(int4range(id, id + 1))::text, 'none') FROM orders"
)

func startArchived(t *testing.T, o harness.Options) archived {
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "postgres", archivedImage)
	}
	c := harness.StartCluster(t, len(o.Engines), o)
	a := archived{&harness.Application{Cluster: c, Project: "shop", Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}, t}
	a.LogContainersOnFailure(t)
	return a
}

func (a archived) create() {
	a.CLI(a.t, "db", "add", "shop", "postgres")
	a.createOrders()
}

func (a archived) createOrders() {
	a.sql("shop", "CREATE TABLE orders (id int PRIMARY KEY)")
	a.awaitStatus("a recoverable range", func(r api.DatabaseRecovery) bool { return len(r.Ranges) > 0 })
}

// messages runs a command, and returns both its output and its messages.
func (a archived) messages(args ...string) string {
	a.t.Helper()
	cmd := a.Command(a.t, args...)
	cmd.Stderr = nil
	out, err := cmd.CombinedOutput()
	if err != nil {
		a.t.Fatalf("kontiki %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// sql runs a statement as the application does, with its password.
func (a archived) sql(project, statement string) (out string) {
	a.t.Helper()
	harness.Await(a.t, statement, 3*time.Minute, func() error {
		b, err := a.Command(a.t, "exec", project, "db", "--", "sh", "-c",
			`PGPASSWORD=$KONTIKI_DATABASE_PASSWORD exec psql -qAt -h 127.0.0.1 -U app -c "$0"`, statement).Output()
		out = strings.TrimSpace(string(b))
		return err
	})
	return out
}

// insert adds orders, and returns a time between that commit and the next.
func (a archived) insert(from, to int) string {
	a.t.Helper()
	a.sql("shop", fmt.Sprintf("INSERT INTO orders SELECT generate_series(%d, %d)", from, to))
	return time.Now().Format(time.RFC3339Nano)
}

func (a archived) wantOrders(project, want string) {
	a.t.Helper()
	if got := a.sql(project, listOrders); got != want {
		a.t.Fatalf("%s has the orders %s, want %s", project, got, want)
	}
}

func (a archived) wantRecovered(at, want string) {
	a.t.Helper()
	harness.WantText(a.t, a.messages("db", "restore", "shop", "--at", at), "unchanged", time.Now().Format("(MST, "))
	if got := a.CLI(a.t, "db", "inspect", "shop", "--", "-Atc", listOrders); got != want {
		a.t.Fatalf("at %s, the orders are %s, want %s", at, got, want)
	}
}

func (a archived) awaitStatus(what string, check func(api.DatabaseRecovery) bool) (r api.DatabaseRecovery) {
	a.t.Helper()
	harness.Await(a.t, what, 3*time.Minute, func() error {
		status, err := a.Client(a.t).DatabaseStatus(a.t.Context(), "shop", "")
		if err != nil {
			return err
		}
		if r = *status.Recovery; !check(r) {
			snapshots, err := a.Client(a.t).Snapshots(a.t.Context(), "shop")
			return fmt.Errorf("the status is %+v, and the snapshots are %+v, %v", r, snapshots.Items, err)
		}
		return nil
	})
	return r
}

// awaitCopy waits until a location has the commits before a time, and logs how long that took.
func (a archived) awaitCopy(location, at string) {
	a.t.Helper()
	committed, _ := time.Parse(time.RFC3339Nano, at)
	a.awaitStatus("the WAL is on "+location, func(r api.DatabaseRecovery) bool {
		return slices.ContainsFunc(r.Copies, func(c api.WALCopy) bool { return c.Location == location && c.Until >= fsm.TimeOf(committed) })
	})
	a.t.Logf("the commit was on %s after %s", location, time.Since(committed).Round(time.Second))
}

// A mistake is undone on a single node. The data that the recovery has replaced is then cloned into another project. Finally the project
// is deleted, and restored from S3 with the commits after its last snapshot.
func TestSystemPointInTimeRecovery(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	a := startArchived(t, harness.SeparateHosts(t, 1))
	a.create()
	keptRunning := a.KeepsRunning(t, "db")
	beforeMistake := a.insert(1, 100)
	a.sql("shop", "DELETE FROM orders")
	afterMistake := a.insert(101, 110)
	harness.WantText(t, a.messages("db", "status", "shop"), "Recoverable:", "node n1", "only on this node")
	a.CLIUser(t, a.Nodes[0], a.Token).Launch(t, nil, "db restore shop --at 24h").Exits(t, 1, "outside the recoverable range")
	a.StoreSnapshotsInS3(t, dockertest.LANGateway.String())

	a.wantRecovered(beforeMistake, "{[1,101)}")
	a.wantOrders("shop", "{[101,111)}")
	keptRunning()
	snapshots, err := a.Client(t).Snapshots(t.Context(), "shop")
	if err != nil || slices.ContainsFunc(snapshots.Items, func(v fsm.VolumeSnapshot) bool { return v.Pause != 0 }) {
		t.Errorf("a snapshot has paused the database: %+v, %v", snapshots.Items, err)
	}
	harness.WantText(t, a.messages("db", "restore", "shop", "--switch", "--yes"), "to undo")
	a.wantOrders("shop", "{[1,101)}")
	a.awaitStatus("a range for the recovered data", func(r api.DatabaseRecovery) bool { return len(r.Ranges) == 2 })

	a.CLI(t, "db", "add", "staging", "postgres")
	a.CLI(t, "db", "clone", "shop", "staging", "--at", afterMistake, "--yes")
	a.wantOrders("staging", "{[101,111)}")
	password := a.CLI(t, "exec", "shop", "db", "--", "printenv", fsm.DatabasePasswordVariable)
	if a.Command(t, "exec", "staging", "db", "-e", "PGPASSWORD="+password, "--", "psql", "-h", "127.0.0.1", "-U", "app", "-c", "SELECT").Run() == nil {
		t.Error("the clone accepts the source's password")
	}

	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	a.CLI(t, "backup", file, "--recipient", a.CLI(t, "backup", "key", key))
	last := a.AwaitS3(t, "shop")
	lastCommit := a.insert(201, 210)
	// Commit a barrier and switch the segment, which the supervisor would do within 30 seconds.
	a.CLI(t, "exec", "shop", "db", "--", "psql", "-U", "postgres", "-d", "postgres", "-c", "SELECT pg_current_xact_id()", "-c", "SELECT pg_switch_wal()")
	a.awaitCopy("S3", lastCommit)
	a.CLI(t, "projects", "delete", "shop", "--yes")
	harness.WantText(t, a.messages("projects", "restore", "shop", file, "--identity-file", key, "--yes"), fmt.Sprint("from snapshot ", last.Number), "rolled forward")
	a.wantOrders("shop", "{[1,101),[201,211)}")
	harness.Await(t, "the stages are removed", time.Minute, func() error {
		if left := harness.DockerFields(t, "--host", a.Engines[0], "volume", "ls", "--quiet", "--filter", "label=kontiki.stage"); len(left) > 0 {
			return fmt.Errorf("the engine has %s", left)
		}
		return nil
	})
}
