//go:build faults

package volume

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A hook dumps PostgreSQL under writes. Its snapshots never contain the data directory, and the dump recovers the database after its
// node is lost.
func TestSnapshotHookReplacesThePause(t *testing.T) {
	t.Parallel()
	kills := map[string]string{"snapshot.hook.started": "kill", "snapshot.hook.after": "kill"}
	const dump = "pg_dump -h 127.0.0.1 -U postgres -f /dumps/db.sql"
	// The script /dumps/hook replaces the dump. A hook that overlaps with another one fails.
	const script = `if [ -s /dumps/hook ]; then . /dumps/hook; exit; fi
		[ ! -s /dumps/busy ] || exit 9; echo yes > /dumps/busy; while [ -s /dumps/wait ]; do ` + dump + `; done; ` + dump + ` && : > /dumps/busy`
	spec := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}, {Name: "dumps", Path: "/dumps"}},
		Snapshots: &fsm.SnapshotPolicy{Off: true, Hook: &fsm.SnapshotHook{Command: []string{"sh", "-c", script}, Volume: "dumps", Timeout: 60_000}}}
	db := harness.StartDatabase(t, harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }}), spec)
	other, container := db.Others(db.Owner)[0], db.Containers(t)[0]
	write := func(name, text string) {
		harness.DockerFields(t, "exec", container, "sh", "-c", `printf %s "$1" > /dumps/`+name, "-", text)
	}
	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, db.Owner)
	before := harness.AwaitWrites(t, acknowledged)
	harness.WantText(t, db.CLI(t, other, "volume", "snapshot", "db"), "Created snapshot 1 of dumps ", "paused for 0s", "does not contain data")

	// After a restart, the node waits for the hook that it had started.
	var number uint64
	write("wait", "yes")
	crashDatabase(t, db, db.Owner, "snapshot.hook.started", func() { number = takeSnapshot(t, db) }, func() {})
	awaitSnapshots(t, db, "the second attempt starts", func(_ api.Snapshots, last fsm.VolumeSnapshot) bool { return last.Attempts == 2 })
	harness.AwaitWrites(t, acknowledged)
	write("wait", "")
	awaitCopies(t, db, number, 3)
	crashDatabase(t, db, db.Owner, "snapshot.hook.after", func() { number = takeSnapshot(t, db) }, func() {})
	awaitCopies(t, db, number, 3)

	snapshot := []string{"volume", "snapshot", "db", "--server", db.URL(other), "--token", db.Token}
	for hook, want := range map[string][]string{
		dump + " missing": {"hook exited with code 1", `database "missing" does not exist`},
		"true":            {`did not write a file to volume "dumps"`},
	} {
		write("hook", hook)
		harness.WantText(t, other.Refused(t, 1, snapshot...), want...)
	}
	write("hook", "")
	if events := harness.DockerFields(t, "events", "--since", "1", "--until", time.Now().Format(time.RFC3339Nano), "--filter", "container="+container, "--filter", "event=pause"); len(events) > 0 {
		t.Errorf("the database was paused: %v", events)
	}

	// A restore in place replaces only the dump, and says so.
	last := harness.AwaitWrites(t, acknowledged)
	stopWriting()
	harness.WantText(t, db.CLI(t, other, "volume", "restore", "db", "--snapshot", "1", "--yes"), "does not contain data", "Restored snapshot 1")
	db.WantRows(t, last, acknowledged.Load()+1)

	lost, rest := db.Owner, db.Others(db.Owner)
	lost.Kill(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, db.Containers(t, "kontiki.node="+lost.Name)...)...)
	db.AwaitState(t, lost, fsm.NodeLost)
	db.CLI(t, rest[0], "peers", "remove", lost.Name, "--yes")
	harness.WantText(t, rest[0].Refused(t, 1, "volume", "restore", "db", "--snapshot", fmt.Sprint(number), "--volume", "data", "--yes", "--server", db.URL(rest[0]), "--token", db.Token), "a hook replaced it with a dump")
	db.CLI(t, rest[0], "volume", "accept-empty", "db", "--yes")
	harness.Await(t, "the empty database is restarted with the dump", 2*time.Minute, func() error {
		out, err := rest[0].Command(t, "volume", "restore", "db", "--snapshot", fmt.Sprint(number), "--yes", "--server", db.URL(rest[0]), "--token", db.Token).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	db.SetOwner(awaitSnapshots(t, db, "the restore is listed", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool { return all.Restore != nil }).Restore.Node)
	db.AwaitSQL(t, db.Owner, "SELECT 1")
	rest[0].Run(t, "exec", "db", "--server", db.URL(rest[0]), "--token", db.Token, "--", "psql", "-h", "127.0.0.1", "-U", "postgres", "-v", "ON_ERROR_STOP=1", "-f", "/dumps/db.sql")
	db.WantRows(t, before, acknowledged.Load()+1)
}

// A hook cannot pass off the live data directory as a dump, and is stopped at its timeout.
func TestSnapshotHookIsChecked(t *testing.T) {
	t.Parallel()
	hook := &fsm.SnapshotHook{Command: []string{"sh", "-c", `pg_dump -h 127.0.0.1 -U postgres -f "$PGDATA/db.sql"`}, Volume: "data"}
	spec := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}, Snapshots: &fsm.SnapshotPolicy{Off: true, Hook: hook}}
	db := harness.StartDatabase(t, harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]}), spec)
	n := db.Owner
	snapshot := []string{"volume", "snapshot", "db", "--server", db.URL(n), "--token", db.Token}
	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, n)
	harness.AwaitWrites(t, acknowledged)
	harness.WantText(t, n.Refused(t, 1, snapshot...), "changed after the snapshot hook had finished")
	stopWriting()
	harness.WantText(t, db.CLI(t, n, "volume", "snapshot", "db", "--no-hook", "--max-pause", "1m"), "Created snapshot 2 of data")

	hook.Command, hook.Timeout = []string{"sh", "-c", "while :; do pg_dump -h 127.0.0.1 -U postgres; done # endless"}, 2000
	db.AwaitStatus(t, db.Cluster.DeployImage(t, "db", db.Image, spec), fsm.StatusActive)
	harness.WantText(t, n.Refused(t, 1, snapshot...), "the snapshot hook timed out after 2s")
	if running := harness.DockerFields(t, "top", db.Containers(t)[0]); slices.Contains(running, "endless") {
		t.Errorf("the hook is still running: %v", running)
	}

	// A hook that fails does not block a deployment.
	hook.Command, spec.Snapshots.Every, spec.Snapshots.MaxPause = []string{"sh", "-c", "exit 3"}, 3_600_000, 60_000
	db.AwaitStatus(t, db.Cluster.DeployImage(t, "db", db.Image, spec), fsm.StatusActive)
	awaitSnapshots(t, db, "the deployment has paused the service instead", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool {
		return slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool {
			return v.Trigger == fsm.SnapshotDeployment && v.Status == fsm.SnapshotComplete && v.Hook == nil
		})
	})
}

// describeFiles returns the metadata and content of the files below dir.
func describeFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files, first := map[string]string{}, map[uint64]string{}
	err := filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		name := strings.TrimPrefix(path, dir)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		text := fmt.Sprintf("%d:%d %o %d %s", st.Uid, st.Gid, st.Mode, st.Mtim.Nano(), first[st.Ino])
		for _, attribute := range []string{"user.note", "security.capability"} {
			value := make([]byte, 100)
			size, _ := unix.Lgetxattr(path, attribute, value) // most files have none
			text += fmt.Sprintf(" %x", value[:max(size, 0)])
		}
		var content []byte
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFREG:
			content, err = os.ReadFile(path)
			text += fmt.Sprintf(" %d bytes, %x, sparse: %t", len(content), sha256.Sum256(content), st.Blocks*512 < st.Size/2)
		case unix.S_IFLNK:
			var target string
			target, err = os.Readlink(path)
			text += " -> " + target
		}
		files[name] = text
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// File metadata survives a snapshot and a backup, and the pause limit holds while the node hangs.
func TestSnapshotMetadataAndPauseLimit(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Fatal("this test requires root, to access the volume's directory")
	}
	const paused = "snapshot.paused"
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{paused: "hold"}) }})
	n := c.Nodes[0]
	c.AwaitStatus(t, c.DeployImage(t, "db", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
	volume := func(c *harness.Cluster, n *harness.Node) string {
		return harness.DockerFields(t, "inspect", "--format", `{{range .Mounts}}{{if eq .Type "volume"}}{{.Source}}{{end}}{{end}}`, c.Containers(t, "kontiki.node="+n.Name)[0])[0]
	}
	dir := volume(c, n)
	at := func(name string) string { return filepath.Join(dir, name) }
	bindService := []byte{1, 0, 0, 2, 0, 4, 19: 0} // cap_net_bind_service+ep
	err := errors.Join(os.Mkdir(at("dir"), 0o700), os.WriteFile(at("dir/file"), []byte(rand.Text()), 0o600), os.WriteFile(at("sparse"), []byte("start"), 0o600),
		os.Truncate(at("sparse"), 16<<20), os.Link(at("dir/file"), at("link")), os.Symlink("../nowhere", at("dir/symlink")), unix.Mkfifo(at("fifo"), 0o620),
		os.Chown(dir, 70, 71), os.Chown(at("dir"), 1000, 1001), os.Chown(at("link"), 1002, 1003), os.Lchown(at("dir/symlink"), 1004, 1005),
		unix.Chmod(dir, 0o750), unix.Chmod(at("dir"), 0o3770), unix.Chmod(at("link"), 0o4751), unix.Chmod(at("sparse"), 0),
		unix.Setxattr(at("dir"), "user.note", []byte("dir"), 0), unix.Setxattr(at("link"), "user.note", []byte{0, 1}, 0), unix.Setxattr(at("link"), "security.capability", bindService, 0))
	if err != nil {
		t.Fatal(err)
	}
	want := describeFiles(t, dir)
	check := func(what, dir string) {
		t.Helper()
		if got := describeFiles(t, dir); !maps.Equal(got, want) {
			t.Errorf("after restoring the %s:\ngot  %q\nwant %q", what, got, want)
		}
	}
	c.CLI(t, n, "volume", "snapshot", "db", "--max-pause", "1m")
	if err := errors.Join(os.RemoveAll(at("dir")), os.Remove(at("sparse")), os.Chown(dir, 0, 0), os.WriteFile(at("new"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	c.CLI(t, n, "volume", "restore", "db", "--snapshot", "1", "--yes")
	check("snapshot", volume(c, n))

	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	c.CLI(t, n, "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(n.Run(t, "backup", "key", key))))

	awaitSnapshots(t, (&harness.Database{Cluster: c}), "the snapshot after the restore is complete", func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return last.Trigger == fsm.SnapshotPostRestore && last.Status == fsm.SnapshotComplete
	})
	armed := time.Now().Format(time.RFC3339Nano)
	n.Arm(t, paused)
	c.CLI(t, n, "volume", "snapshot", "db", "--max-pause", "5s", "--detach")
	n.AwaitFired(t, paused)
	harness.Await(t, "the container resumes while its node hangs", time.Minute, func() error {
		events := harness.DockerFields(t, "events", "--since", armed, "--until", time.Now().Format(time.RFC3339Nano), "--filter", "container="+c.Containers(t)[0], "--filter", "event=unpause", "--format", "{{.Action}}")
		if len(events) != 1 {
			return fmt.Errorf("the events are %v", events)
		}
		return nil
	})
	if err := os.WriteFile(n.FaultFile(paused, "release"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitSnapshots(t, (&harness.Database{Cluster: c}), "the snapshot fails", func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return strings.Contains(last.Error, "maximum pause time (5s)")
	})
	n.Stop(t)

	next, restored := c.RestoredOnDocker(t, file, "--identity-file", key)
	harness.Await(t, "the restored service", 90*time.Second, func() error {
		_, err := harness.Get(restored, harness.Host("db"), "/")
		return err
	})
	check("backup", volume(next, restored))
}
