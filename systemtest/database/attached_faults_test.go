//go:build faults

package database

import (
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
