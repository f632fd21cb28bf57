package harness

import (
	"bufio"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/mirror/pgserver"
)

// Database is a cluster that runs PostgreSQL as the project "db".
type Database struct {
	*Cluster
	Owner *Node // the node that has the volume
	Image string
}

// NoSnapshots turns off the default schedule, for tests that count on the numbers of their own snapshots.
func NoSnapshots() *fsm.SnapshotPolicy { return &fsm.SnapshotPolicy{} }

func StartDatabase(t *testing.T, c *Cluster, spec api.Spec) *Database {
	t.Helper()
	if spec.Snapshots == nil {
		spec.Snapshots = NoSnapshots()
	}
	db := &Database{Cluster: c, Image: PostgresImage(t, c, "")}
	d := c.AwaitStatus(t, c.DeployImage(t, "db", db.Image, spec), fsm.StatusActive)
	db.SetOwner(d.Instances[0].Node)
	c.AwaitSQL(t, db.Owner, "CREATE TABLE entries (id int PRIMARY KEY, body text)")
	return db
}

func (db *Database) SetOwner(name string) {
	for _, n := range db.Nodes {
		if n.Name == name {
			db.Owner = n
		}
	}
}

// AwaitWrites waits until the database has acknowledged more rows.
func AwaitWrites(t *testing.T, acknowledged *atomic.Int64) int64 {
	t.Helper()
	want := acknowledged.Load() + 20
	Await(t, "acknowledged writes", time.Minute, func() error {
		if now := acknowledged.Load(); now < want {
			return fmt.Errorf("the last acknowledged row is %d", now)
		}
		return nil
	})
	return acknowledged.Load()
}

// WantRows checks that the table has no gaps or damaged rows, agrees with its index, and has from least to most rows.
func (db *Database) WantRows(t *testing.T, least, most int64) {
	t.Helper()
	got := db.AwaitSQL(t, db.Owner, fmt.Sprintf(`SET enable_seqscan = off; SELECT count(*) FROM entries WHERE id <= %d;
		RESET enable_seqscan; SELECT count(*) = max(id) AND max(id) <= %d AND bool_and(body = repeat(md5(id::text), 20)) FROM entries`, least, most))
	if want := fmt.Sprintf("%d\nt", least); got != want {
		t.Fatalf("the database returns %q, want %q (%d to %d rows)", got, want, least, most)
	}
}

// WriteRows inserts numbered rows over one connection, each in its own transaction, and counts those that were acknowledged.
func WriteRows(t *testing.T, c *Cluster, n *Node) (acknowledged *atomic.Int64, stop func()) {
	t.Helper()
	cmd, err := c.psql(t, n)
	if err != nil {
		t.Fatal(err)
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	acknowledged = new(atomic.Int64)
	var writer sync.WaitGroup
	writer.Go(func() {
		for id, lines := int64(1), bufio.NewScanner(out); id <= 100_000; id++ {
			fmt.Fprintf(in, "SELECT pg_sleep(0.002) \\gset\nINSERT INTO entries VALUES (%d, repeat(md5('%[1]d'), 20)) RETURNING id;\n", id)
			if !lines.Scan() || lines.Text() != strconv.FormatInt(id, 10) {
				return
			}
			acknowledged.Store(id)
		}
	})
	stop = sync.OnceFunc(func() { _ = cmd.Process.Kill(); writer.Wait(); _ = cmd.Wait() })
	t.Cleanup(stop)
	return acknowledged, stop
}

// AwaitSQL runs statements as soon as the node's database accepts them, and returns their output.
func (c *Cluster) AwaitSQL(t *testing.T, n *Node, sql string) (out string) {
	t.Helper()
	Await(t, "PostgreSQL on "+n.Name, 90*time.Second, func() error {
		cmd, err := c.psql(t, n)
		if err != nil {
			return err
		}
		cmd.Stdin = strings.NewReader(sql)
		b, err := cmd.CombinedOutput()
		if out = strings.TrimSpace(string(b)); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return out
}

// psql returns a client for the port that the node's only container publishes.
func (c *Cluster) psql(t *testing.T, n *Node) (*exec.Cmd, error) {
	t.Helper()
	found := c.Containers(t, "kontiki.node="+n.Name)
	if len(found) != 1 {
		return nil, fmt.Errorf("the node has the containers %v", found)
	}
	published, err := exec.CommandContext(t.Context(), "docker", "port", found[0], "5432/tcp").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, published)
	}
	address, port, err := net.SplitHostPort(strings.TrimSpace(string(published)))
	if err != nil {
		return nil, err
	}
	bin, err := pgserver.Programs()
	return exec.CommandContext(t.Context(), filepath.Join(bin, "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", "-h", address, "-p", port, "-U", "postgres"), err
}

// PostgresImage builds an image from this machine's PostgreSQL. Like the official one, it declares its data directory as a VOLUME,
// initializes it when it is empty, and runs the server as an unprivileged user.
func PostgresImage(t *testing.T, c *Cluster, engine string) (tag string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bin, err := pgserver.Programs()
	check(err)
	output := func(name string, args ...string) string {
		out, err := exec.CommandContext(t.Context(), name, args...).Output()
		check(err)
		return strings.TrimSpace(string(out))
	}
	files := map[string][]byte{"etc/passwd": []byte("root:x:0:0::/:\npostgres:x:999:999::/:\n"), "entrypoint": []byte(`set -e
chown 999:999 "$PGDATA"
as_postgres="setpriv --reuid 999 --regid 999 --clear-groups"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	$as_postgres initdb --auth trust --no-sync
	echo 'host all all all trust' >> "$PGDATA/pg_hba.conf"
fi
exec $as_postgres postgres -c 'listen_addresses=*' -c unix_socket_directories=
`)}
	add := func(to, from string) {
		files[strings.TrimPrefix(to, "/")], err = os.ReadFile(from)
		check(err)
	}
	lib := output(filepath.Join(bin, "pg_config"), "--pkglibdir")
	maps.Copy(files, ProgramFiles(t, "sh", "chown", "setpriv", bin+"/postgres", bin+"/initdb", bin+"/pg_dump", bin+"/psql", lib+"/plpgsql.so", lib+"/dict_snowball.so"))
	check(filepath.WalkDir(output(filepath.Join(bin, "pg_config"), "--sharedir"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && !strings.Contains(path, "/man/") {
			add(path, path)
		}
		return err
	}))
	files["usr/share/zoneinfo/.keep"] = nil // a server that was built with the system's time zones requires the directory
	tag = "kontiki-systemtest/postgres:" + strings.ToLower(c.ID)
	dockertest.Load(t, engine, dockertest.Image{Tag: tag, Program: "/bin/sh", Entrypoint: []string{"/bin/sh", "/entrypoint"}, Files: files, Ports: []string{"5432/tcp"},
		Env: []string{"PGDATA=/var/lib/postgresql/data", "PATH=/bin:" + bin}, Volumes: []string{"/var/lib/postgresql/data"}, Labels: map[string]string{"of": tag},
		StopSignal: "SIGINT"}) // as in the official image; with SIGTERM, PostgreSQL waits for its clients to disconnect
	return tag
}
