package systemtest

import (
	"bufio"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
	"kontiki/systemtest/released"
)

// PostgreSQL is deployed with defaults, backed up under writes and restored on a new cluster. It also keeps accepting writes when its
// node is killed during a second backup.
func TestSystemPostgreSQLBackupAndRestore(t *testing.T) {
	t.Parallel()
	const paused = "snapshot.paused"
	c := startCluster(t, 1, options{engines: machine[:1], env: func(n *node) []string { return n.faultEnv(t, map[string]string{paused: "kill"}) }})
	n := c.nodes[0]
	c.ends(t, c.image(t, "db", postgresImage(t, c, ""), api.Spec{}), fsm.StatusActive)
	c.awaitSQL(t, n, "CREATE TABLE entries (id int PRIMARY KEY, body text)")
	acknowledged, stopWriting := writeRows(t, c, n)
	writesPass := func(what string, id int64) {
		t.Helper()
		await(t, what, 30*time.Second, func() error {
			if now := acknowledged.Load(); now <= id {
				return fmt.Errorf("the last acknowledged row is %d", now)
			}
			return nil
		})
	}
	writesPass("writes before the backup", 100)

	dir := t.TempDir()
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	public := strings.TrimSpace(string(n.run(t, "backup", "key", key)))
	backup := []string{"backup", file, "--volumes", "--recipient", public, "--server", c.url(n), "--token", c.token}
	before := acknowledged.Load()
	n.run(t, backup...)
	writesPass("writes after the backup", acknowledged.Load()+1)

	n.arm(t, paused)
	second := n.command(t, backup...)
	if err := second.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = second.Process.Kill(), second.Wait() }) // it retries the dead node
	n.awaitFired(t, paused)
	<-n.ended
	writesPass("writes after the node was killed during the pause", acknowledged.Load()+1)
	stopWriting()

	n.run(t, "backup", "verify", file, "--identity-file", key)
	next, restored := c.restoredOnDocker(t, file, "--identity-file", key)
	// No gaps, no damaged rows, and the index agrees with the table.
	got := next.awaitSQL(t, restored, fmt.Sprintf(`SET enable_seqscan = off; SELECT count(*) FROM entries WHERE id <= %d;
		RESET enable_seqscan; SELECT count(*) = max(id) AND bool_and(body = repeat(md5(id::text), 20)) FROM entries;
		INSERT INTO entries VALUES (0, 'writable') RETURNING body`, before))
	if want := fmt.Sprintf("%d\nt\nwritable", before); got != want {
		t.Errorf("the restored database answers %q, want %q", got, want)
	}
}

// Version 0.2.0 wrote backups with image volumes that it could not restore, and kept a byte order mark in the passphrase.
func TestSystemRestoreBackupOfLatestRelease(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{binary: released.Second.Binary(t), engines: machine[:1]})
	n := c.nodes[0]
	image := "kontiki-systemtest/volume:" + strings.ToLower(c.id)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	c.ends(t, c.image(t, "store", image, api.Spec{Health: quick()}), fsm.StatusActive)
	if _, err := get(n, host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	file, passphrase := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "passphrase")
	if err := os.WriteFile(passphrase, []byte("\ufeffseven green bottles\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n.run(t, "backup", file, "--volumes", "--passphrase-file", passphrase, "--server", c.url(n), "--token", c.token)
	public := strings.TrimSpace(string(n.run(t, "backup", "key", filepath.Join(t.TempDir(), "key"))))
	if _, _, err := c.client(t).Backup(t.Context(), api.Backup{Recipients: []string{public}, StateOnly: true, AllowIncomplete: true}, io.Discard); err != nil {
		t.Errorf("allow_incomplete during a rolling upgrade: %v", err)
	}
	n.stop(t)

	next, restored := c.restoredOnDocker(t, file, "--passphrase-file", passphrase)
	kept := func() error {
		got, err := get(restored, host("store"), "/read?path=/data/file")
		if err == nil && got != "kept" {
			err = fmt.Errorf("the file contains %q", got)
		}
		return err
	}
	await(t, "the restored volume", 90*time.Second, kept)

	restored.run(t, "projects", "delete", "store", "--yes", "--server", next.url(restored), "--token", c.token)
	restored.run(t, "projects", "restore", "store", file, "--yes", "--passphrase-file", passphrase, "--server", next.url(restored), "--token", c.token)
	await(t, "the restored project", 90*time.Second, kept)
}

// restoredOnDocker restores a backup as a new cluster whose node has a Docker engine.
func (c *cluster) restoredOnDocker(t *testing.T, file string, flags ...string) (*cluster, *node) {
	t.Helper()
	next := &cluster{id: c.id, token: c.token}
	t.Cleanup(func() { next.end(t) })
	n := next.addNode(t, filepath.Join(runDir(t), "n2"), "n2")
	next.onDocker(t, n, "")
	n.run(t, append(append([]string{"restore", file}, flags...), n.flags()...)...)
	n.start(t)
	next.awaitReady(t, n)
	return next, n
}

// writeRows inserts numbered rows over one connection, each in its own transaction, and counts those that were acknowledged.
func writeRows(t *testing.T, c *cluster, n *node) (acknowledged *atomic.Int64, stop func()) {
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

// awaitSQL runs statements as soon as the node's database accepts them, and returns their output.
func (c *cluster) awaitSQL(t *testing.T, n *node, sql string) (out string) {
	t.Helper()
	await(t, "PostgreSQL on "+n.name, 90*time.Second, func() error {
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
func (c *cluster) psql(t *testing.T, n *node) (*exec.Cmd, error) {
	t.Helper()
	found := c.containers(t, "kontiki.node="+n.name)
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

// postgresImage builds an image from this machine's PostgreSQL. Like the official one, it declares its data directory as a VOLUME,
// initializes it when it is empty, and runs the server as an unprivileged user.
func postgresImage(t *testing.T, c *cluster, engine string) (tag string) {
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
	programs := map[string]string{}
	for _, path := range []string{bin + "/postgres", bin + "/initdb", bin + "/pg_dump", bin + "/psql", lib + "/plpgsql.so", lib + "/dict_snowball.so"} {
		programs[path] = path
	}
	for _, name := range []string{"sh", "chown", "setpriv"} {
		programs["/bin/"+name], err = exec.LookPath(name)
		check(err)
	}
	for to, from := range programs {
		add(to, from)
		for _, library := range regexp.MustCompile(`/\S+`).FindAllString(output("ldd", from), -1) {
			add(library, library)
		}
	}
	check(filepath.WalkDir(output(filepath.Join(bin, "pg_config"), "--sharedir"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && !strings.Contains(path, "/man/") {
			add(path, path)
		}
		return err
	}))
	files["usr/share/zoneinfo/.keep"] = nil // a server that was built with the system's time zones requires the directory
	tag = "kontiki-systemtest/postgres:" + strings.ToLower(c.id)
	dockertest.Load(t, engine, dockertest.Image{Tag: tag, Program: programs["/bin/sh"], Entrypoint: []string{"/bin/sh", "/entrypoint"}, Files: files, Ports: []string{"5432/tcp"},
		Env: []string{"PGDATA=/var/lib/postgresql/data", "PATH=/bin:" + bin}, Volumes: []string{"/var/lib/postgresql/data"}, Labels: map[string]string{"of": tag},
		StopSignal: "SIGINT"}) // as in the official image; with SIGTERM, PostgreSQL waits for its clients to disconnect
	return tag
}
