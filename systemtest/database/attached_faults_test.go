//go:build faults

package database

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// An added database is replicated, and returns to one server, under writes. It is then removed while replicated, and recovered
// from the trash. No acknowledged commit is lost.
func TestAttachedDatabaseIsReplicatedAndRecovered(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	db := func(args ...string) { t.Log(c.CLI(t, c.Nodes[0], append([]string{"db"}, args...)...)) }
	const project, image = harness.ReplicatedProject, "kontiki-systemtest/postgres"

	db("add", project, "postgres", "--image", image, "--replicated")
	c.AwaitProtected(t)
	c.AwaitStatus(t, c.DeployImage(t, project, "kontiki-systemtest/commits", api.Spec{Port: new(8080)}), fsm.StatusActive)
	writers := c.StartWriters(t, 20*time.Millisecond)
	for _, flag := range []string{"--rotate-passwords", "--replicated=false", "--replicated"} {
		writers.AwaitWrites(t, time.Now())
		db("update", project, flag)
	}
	c.AwaitProtected(t)
	writers.AwaitWrites(t, time.Now())

	db("remove", project, "--yes")
	trash, err := c.Client(t).Trash(t.Context(), project)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(c.CLI(t, c.Nodes[0], "volume", "trash", "list"), c.CLI(t, c.Nodes[0], "volume", "list", project))
	c.CLI(t, c.Nodes[0], "volume", "trash", "restore", trash.Items[len(trash.Items)-1].ID, "--yes")
	harness.WantText(t, c.CLI(t, c.Nodes[0], "db", "add", project, "postgres", "--image", image, "--reuse-volume"), "created snapshot")
	writers.AwaitWrites(t, time.Now())
	writers.Check(t)
}

// The primary's node is lost after its project was deleted. The trash restores a standby's copy, which has every commit.
func TestADeletedDatabaseIsRecoveredFromAStandby(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c := harness.StartReplicated(t, harness.ReplicatedOptions{})
	const project, image = harness.ReplicatedProject, "kontiki-systemtest/postgres"
	deploy := func() {
		c.AwaitStatus(t, c.DeployImage(t, project, "kontiki-systemtest/commits", api.Spec{Port: new(8080)}), fsm.StatusActive)
	}
	c.CLI(t, c.Nodes[0], "db", "add", project, "postgres", "--image", image, "--replicated")
	primary := c.AwaitProtected(t)
	deploy()
	writers := c.StartWriters(t, 20*time.Millisecond)
	writers.AwaitWrites(t, time.Now())
	writers.Stop()
	c.AwaitReplication(t, "both standbys have every commit", func(r api.Replication) bool {
		return !slices.ContainsFunc(r.Members, func(m api.ReplicationMember) bool { return m.Node != r.Primary && (m.Lag == nil || *m.Lag > 0) })
	})
	c.CLI(t, primary, "projects", "delete", project, "--yes")
	c.PowerOff(t, primary)
	survivor := c.Nodes[slices.IndexFunc(c.Nodes, func(n *harness.Node) bool { return n != primary })]
	harness.Await(t, "the primary's volume to be unreachable", time.Minute, func() error {
		trash, err := c.Client(t, survivor).Trash(t.Context(), project)
		if !slices.ContainsFunc(trash.Items, func(e api.TrashEntry) bool { return e.Node == primary.Name && e.Unreachable }) {
			return fmt.Errorf("the trash has %+v: %v", trash, err)
		}
		return nil
	})

	harness.WantText(t, c.CLI(t, survivor, "volume", "trash", "restore", "--project", project, "--yes"), "a standby's copy", "--reuse-volume")
	c.CLI(t, survivor, "db", "add", project, "postgres", "--image", image, "--reuse-volume")
	deploy()
	later := c.StartWriters(t, 20*time.Millisecond)
	later.AwaitWrites(t, time.Now())
	c.PowerOn(t, primary) // its volume must stay in the trash
	c.AwaitReady(t, primary)
	later.Check(t)
	if missing := writers.Missing(t); len(missing) > 0 {
		t.Fatalf("%d acknowledged commits are lost, the first of which is %+v", len(missing), missing[0])
	}
}
