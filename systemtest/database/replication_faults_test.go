//go:build faults

package database

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

const bank = harness.ReplicatedProject

// wantVolumes checks the node of the project's only volume, and the number of its stale volumes.
func wantVolumes(t *testing.T, c *harness.ReplicatedCluster, node *harness.Node, stale int) {
	t.Helper()
	p, err := c.Client(t).Project(t.Context(), bank)
	if err != nil || len(p.Volumes) != 1 || p.Volumes[0].Node != node.Name || p.Volumes[0].Missing != "" || len(p.StaleVolumes) != stale {
		t.Fatalf("want a volume on %s and %d stale ones, got %+v and %+v: %v", node.Name, stale, p.Volumes, p.StaleVolumes, err)
	}
}

// An ordinary database becomes replicated, is updated, and becomes ordinary again on the node of its last primary.
func TestReplicationIsAdoptedUpdatedAndRemoved(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	faults := map[string]string{}
	for _, point := range []string{"agent.database.before", "agent.database.after", "database.decision.before", "database.decision.after",
		"docker.supervisor.before", "docker.supervisor.after", "docker.supervisor.release"} {
		faults[point] = "error"
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{Settings: map[string]any{"max_attempts": 8, "retry_backoff": "100ms"},
		Env: func(n *harness.Node) []string { return n.FaultEnv(t, faults) }})
	app := harness.ReplicatedApp{Version: "v1"}
	c.AwaitLive(t, c.Deploy(t, app))
	writers := c.StartWriters(t, 50*time.Millisecond)
	writers.Check(t)
	for _, n := range c.Nodes {
		for point := range faults {
			n.Arm(t, point)
		}
	}

	t.Log("adopt the data")
	app.Mode = fsm.PostgresReplicated
	c.AwaitLive(t, c.Deploy(t, app))
	first := c.AwaitProtected(t)
	writers.Check(t)

	t.Log("restart Kontiki on the primary's node")
	const started = "SELECT pg_postmaster_start_time()"
	before, containers := c.SQL(t, started), c.MemberContainers(t, first)
	first.Stop(t)
	c.AwaitState(t, first, fsm.NodeAway)
	writers.Check(t)
	first.Start(t)
	if c.AwaitProtected(t) != first || c.SQL(t, started) != before || !slices.Equal(c.MemberContainers(t, first), containers) {
		t.Fatal("the primary was restarted")
	}

	t.Log("deploy the application while a member is down")
	down := c.Others(first)[0]
	c.PowerOff(t, down)
	c.AwaitState(t, down, fsm.NodeAway)
	app.Version = "v2"
	c.AwaitLive(t, c.Deploy(t, app))
	c.PowerOn(t, down)
	c.AwaitProtected(t)

	t.Log("change a setting")
	began := time.Now()
	app.DB = "command: [postgres, -c, max_connections=150]"
	c.AwaitLive(t, c.Deploy(t, app))
	primary := c.AwaitProtected(t)
	writers.Check(t)
	t.Logf("the update paused writes for %s", writers.LongestPause(began))
	if got := c.SQL(t, "SHOW max_connections"); got != "150" || primary == first {
		t.Fatalf("max_connections is %s on %s", got, primary.Name)
	}

	// The supervisor refuses the first setting. With the second, the server exits.
	for _, setting := range []string{"no_such_setting=1", "shared_preload_libraries=missing"} {
		t.Log("deploy " + setting)
		before, app.DB = c.SQL(t, started), "command: [postgres, -c, "+setting+"]"
		if d := harness.Follow(t, c.Client(t), c.Deploy(t, app).ID, 4*time.Minute); d.Status != fsm.StatusFailed {
			t.Fatalf("the deployment is %s", d.Status)
		} else {
			t.Log(d.Failure.Message)
		}
		if c.AwaitProtected(t); c.SQL(t, started) != before {
			t.Fatal("the primary was restarted")
		}
		wantVolumes(t, c, primary, 0)
	}

	t.Log("roll back, stop and start")
	c.CLI(t, primary, "rollback", bank, "--yes")
	if c.AwaitProtected(t); c.SQL(t, "SHOW max_connections") != "100" {
		t.Fatal("the setting was not rolled back")
	}
	writers.Check(t)
	c.CLI(t, primary, "stop", bank, "db", "--yes")
	c.CLI(t, primary, "start", bank, "db")
	if primary = c.AwaitProtected(t); primary == first {
		c.CLI(t, primary, "db", "switchover", bank)
		primary = c.AwaitProtected(t)
	}
	writers.Check(t)
	wantVolumes(t, c, primary, 0)

	t.Log("remove the line")
	app.Mode, app.DB = "", ""
	c.AwaitLive(t, c.Deploy(t, app))
	writers.Check(t)
	wantVolumes(t, c, primary, 2)
	if got := c.SQL(t, "SELECT count(*) || ' ' || current_setting('synchronous_standby_names') || current_setting('archive_mode') FROM pg_replication_slots"); got != "0 off" {
		t.Errorf("the slots and settings are %q", got)
	}
	for point := range faults {
		if !slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { _, err := os.Stat(n.FaultFile(point, "fired")); return err == nil }) {
			t.Errorf("the fault at %s did not fire", point)
		}
	}

	t.Log("delete the project")
	writers.Stop()
	c.CLI(t, primary, "projects", "delete", bank, "--yes")
	c.CLI(t, primary, "volume", "trash", "purge", "--project", bank, "--yes")
	c.AwaitRemoved(t, bank, c.Engine(c.Nodes[0]), c.Engine(c.Nodes[1]), c.Engine(c.Nodes[2]))
}

// The web application fails after all members have been updated.
func TestAFailedUpdateIsRevertedWithASwitchover(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	app := harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}
	c.AwaitLive(t, c.Deploy(t, app))
	c.AwaitProtected(t)
	writers := c.StartWriters(t, 50*time.Millisecond)
	writers.Check(t)

	began := time.Now()
	app.DB, app.Web = "command: [postgres, -c, work_mem=7MB]", "entrypoint: [/missing]"
	if d := harness.Follow(t, c.Client(t), c.Deploy(t, app).ID, 4*time.Minute); d.Status != fsm.StatusFailed || len(d.Reverting) != 1 {
		t.Fatalf("the deployment is %s, with the reverts %v", d.Status, d.Reverting)
	}
	var last *harness.Node // the node whose member was restarted last
	harness.Await(t, "all members are reverted", 4*time.Minute, func() error {
		var latest time.Time
		for _, n := range c.Nodes {
			ids := c.MemberContainers(t, n)
			if len(ids) != 1 {
				return fmt.Errorf("%s runs the members %v", n.Name, ids)
			}
			out, err := exec.CommandContext(t.Context(), "docker", "--host", c.Engine(n), "inspect", "--format", "{{.State.StartedAt}} {{.Config.Cmd}}", ids[0]).Output()
			started, command, _ := strings.Cut(string(out), " ")
			at, _ := time.Parse(time.RFC3339Nano, started) // zero after an error
			if at.Before(began) || strings.Contains(command, "work_mem") {
				return fmt.Errorf("the member on %s is %q: %v", n.Name, out, err)
			}
			if at.After(latest) {
				last, latest = n, at
			}
		}
		return nil
	})
	if primary := c.AwaitProtected(t); primary == last {
		t.Errorf("the member on %s was restarted without a switchover", last.Name)
	}
	writers.Check(t)
	t.Logf("the update and its revert paused writes for at most %s", writers.LongestPause(began))
	if got := c.SQL(t, "SHOW work_mem"); got != "4MB" {
		t.Errorf("work_mem is %s", got)
	}
	c.AwaitReplication(t, "the revert has ended", func(r api.Replication) bool { return r.Revert == nil })
	replicas, err := c.Client(t).Replicas(t.Context(), bank)
	if err != nil || slices.ContainsFunc(replicas.Items, func(r api.Replica) bool { return r.Service == "db" && r.Restarts > 0 }) {
		t.Errorf("the replicas are %+v: %v", replicas.Items, err)
	}
}

// dataVolume returns the name of the Docker volume of a node's member.
func dataVolume(t *testing.T, c *harness.ReplicatedCluster, n *harness.Node) string {
	return harness.DockerFields(t, "--host", c.Engine(n), "inspect", "--format",
		`{{range .Mounts}}{{if eq .Destination "/var/lib/postgresql/data"}}{{.Name}}{{end}}{{end}}`, c.MemberContainers(t, n)[0])[0]
}

func memberNodes(r api.Replication) (nodes []string) {
	for _, m := range r.Members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

// Members leave with a drain, a lost volume and a removed node, and the last one is promoted.
func TestMembersAreReplaced(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{Nodes: 4})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	writers := c.StartWriters(t, 50*time.Millisecond)

	t.Log("freeze the primary") // the pool's connections would hang unless they are reset
	t.Logf("writes resumed after %s", rounds["freeze of primary"](round{T: t, c: c, writers: writers, primary: c.AwaitProtected(t)}))
	writers.Check(t)
	drained := c.AwaitProtected(t)
	project, err := c.Client(t).Project(t.Context(), bank)
	if err != nil {
		t.Fatal(err)
	}
	if len(project.StaleVolumes) > 0 {
		t.Fatalf("the former primary was copied instead of rewound: %+v", project.StaleVolumes)
	}
	without := func(n *harness.Node) *harness.Node {
		t.Helper()
		c.AwaitReplication(t, "no member on "+n.Name, func(r api.Replication) bool { return !slices.Contains(memberNodes(r), n.Name) })
		primary := c.AwaitProtected(t)
		writers.Check(t)
		return primary
	}

	t.Log("drain the primary's node")
	harness.WantText(t, c.CLI(t, drained, "node", "drain", drained.Name, "--yes"), "switches over", "gets a new member", "is drained")
	primary := without(drained)
	wantVolumes(t, c, primary, 1)
	c.CLI(t, drained, "node", "undrain", drained.Name)

	t.Log("lose the primary's volume")
	engine := c.Engine(primary)
	container := c.MemberContainers(t, primary)[0]
	volume := dataVolume(t, c, primary)
	primary.Pause(t)
	harness.DockerFields(t, "--host", engine, "rm", "--force", container)
	harness.DockerFields(t, "--host", engine, "volume", "rm", volume)
	primary.Resume(t)
	c.AwaitReplication(t, "another primary", func(r api.Replication) bool { return r.Writable && r.Primary != primary.Name })
	primary = c.AwaitProtected(t)
	writers.Check(t)

	t.Log("lose the primary's volume while the database is stopped")
	stopAndRemoveVolumes(t, c, primary)
	c.CLI(t, primary, "start", bank, "db")
	primary = c.AwaitProtected(t)
	writers.Check(t)

	t.Log("remove the primary's node")
	removed := primary
	c.CLI(t, drained, "peers", "remove", removed.Name, "--yes")
	primary = without(removed)

	t.Log("lose the engines of the primary and a standby")
	survivor := c.Others(removed, primary)[0]
	for _, n := range c.Others(removed, survivor) {
		c.Daemons[slices.Index(c.Nodes, n)].PowerOff()
	}
	c.AwaitReplication(t, "blocked writes", func(r api.Replication) bool { // a promotion is refused until the lost members' reports expire
		lostResponds := slices.ContainsFunc(r.Members, func(m api.ReplicationMember) bool { return m.Responds && m.Node != survivor.Name })
		return !r.Writable && !r.Health.Status.Serving() && !lostResponds
	})
	harness.WantText(t, c.CLI(t, survivor, "db", "promote", bank, "--accept-loss"), "not protected yet")
	writers.AwaitWrites(t, time.Now())
	t.Logf("the promotion lost %d commits", len(writers.Missing(t)))
	writers.Stop()
	writers = c.StartWriters(t, 50*time.Millisecond)
	for _, n := range c.Others(removed, survivor) {
		c.Daemons[slices.Index(c.Nodes, n)].PowerOn(t)
	}
	if c.AwaitProtected(t) != survivor {
		t.Fatal("a former member became the primary")
	}
	writers.Check(t)
}

func TestAStoppedDatabaseStartsFromItsLastStandby(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	primary := c.AwaitProtected(t)
	c.SQL(t, "CREATE TABLE marks AS SELECT 'kept' AS name")
	standbys := c.Others(primary)
	stopAndRemoveVolumes(t, c, primary, standbys[0])
	out, err := c.CLIUser(t, primary, c.Token).Command(t, "start", bank, "db").CombinedOutput()
	if err == nil {
		t.Fatalf("the database has started with one member: %s", out)
	}
	harness.WantText(t, string(out), "only the one on node "+standbys[1].Name, "--accept-loss")
	c.CLI(t, primary, "db", "promote", bank, "db", "--accept-loss", "--ignore-archive")
	c.CLI(t, primary, "start", bank, "db")
	if c.AwaitProtected(t) != standbys[1] {
		t.Fatal("a member without data became the primary")
	}
	harness.WantText(t, c.SQL(t, "SELECT name FROM marks"), "kept")
}

// A snapshot and a backup each hold one copy, from which a new group is built.
func TestReplicatedDatabaseIsRestored(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated}))
	writers := c.StartWriters(t, 50*time.Millisecond)
	primary := c.AwaitProtected(t)
	c.SQL(t, "CREATE TABLE marks AS SELECT 'snapshot' AS name")
	created, err := c.Client(t).CreateSnapshot(t.Context(), bank, api.CreateSnapshot{MaxPause: 60_000})
	if err != nil || len(created.Items) != 1 {
		t.Fatalf("the snapshots are %+v: %v", created, err)
	}
	harness.Await(t, "the snapshot", 2*time.Minute, func() error {
		all, err := c.Client(t).Snapshots(t.Context(), bank)
		for _, v := range all.Items {
			if v.Number == created.Items[0].Number && v.Status == fsm.SnapshotComplete {
				return nil
			}
		}
		return fmt.Errorf("the snapshots are %+v: %v", all.Items, err)
	})
	c.SQL(t, "INSERT INTO marks VALUES ('later')")
	c.CLI(t, primary, "db", "switchover", bank)
	primary = c.AwaitProtected(t)
	writers.Check(t)
	writers.Stop()
	wantMarks := func(want string) {
		t.Helper()
		for range 2 { // also on a standby, which must have the restored history
			if got := strings.Fields(c.SQL(t, "SELECT name FROM marks ORDER BY 1")); strings.Join(got, " ") != want {
				t.Fatalf("the marks are %q, want %s", got, want)
			}
			c.CLI(t, c.AwaitProtected(t), "db", "switchover", bank)
		}
	}

	t.Log("restore the snapshot")
	c.CLI(t, primary, "volume", "restore", bank, "--snapshot", fmt.Sprint(created.Items[0].Number), "--yes")
	wantVolumes(t, c, c.AwaitProtected(t), 2)
	wantMarks("snapshot")

	t.Log("restore the cluster from a backup")
	c.SQL(t, "INSERT INTO marks VALUES ('backup')")
	c.AwaitProtected(t)
	c.RestoreElsewhere(t, c.BackUp(t))
	c.AwaitProtected(t)
	wantMarks("backup snapshot")
	c.StartWriters(t, 50*time.Millisecond).Check(t)
}

// stopAndRemoveVolumes stops the database, and removes its volumes on the nodes.
func stopAndRemoveVolumes(t *testing.T, c *harness.ReplicatedCluster, nodes ...*harness.Node) {
	volumes := map[string]string{}
	for _, n := range nodes {
		volumes[c.Engine(n)] = dataVolume(t, c, n)
	}
	c.CLI(t, nodes[0], "stop", bank, "db", "--yes")
	for engine, volume := range volumes {
		for _, id := range harness.DockerFields(t, "--host", engine, "ps", "--all", "--quiet", "--filter", "volume="+volume) {
			harness.DockerFields(t, "--host", engine, "rm", "--force", id)
		}
		harness.DockerFields(t, "--host", engine, "volume", "rm", volume)
	}
}
