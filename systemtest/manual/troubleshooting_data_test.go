package manual

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/systemtest/harness"
)

const missesAnEntry = "cluster.apply.before"

// The Troubleshooting page is correct for problems where a mistake can lose data. Its commands print the documented
// output, and no data is lost.
func TestSystemTroubleshootingDataLoss(t *testing.T) {
	t.Parallel()
	const mends = "cluster.members.before"
	c := harness.StartCluster(t, 3, harness.Options{Settings: map[string]any{"full_pass": "1s"},
		Env: func(n *harness.Node) []string { // only one leader is held, and the next one would not know about the resync
			return append(n.FaultEnv(t, map[string]string{missesAnEntry: "error", mends: "hold"}), harness.StableLeader...)
		}})
	first := c.Nodes[0]

	first.Stop(t)
	foreignBlobs(t, first, 7)
	first.Start(t)
	c.AwaitReady(t, first)
	runbook(t, c, "Removals need confirmation")

	leader := c.Leader(t)
	wrong := c.Others(leader)[0]
	right := c.Others(wrong)
	here := []string{"n1, n3 versus n2", fmt.Sprintf("%s, %s versus %s", right[0].Name, right[1].Name, wrong.Name), "node n2", "node " + wrong.Name}
	leader.Arm(t, mends) // delays the repair until the operator's commands have run
	pointAtWrongData(t, c, wrong, "before")
	runbook(t, c, "One node differs", here...)
	leader.Touch(t, mends, "release")
	runbook(t, c, "The node was resynced from a snapshot", here...)
	c.AwaitMembers(t)
	c.AwaitEqual(t)

	for _, n := range c.Nodes {
		n.Stop(t)
	}
	first.MoveData(t)
	c.Nodes = c.Nodes[:2] // the third node is permanently lost
	for _, n := range c.Nodes {
		n.Start(t)
	}
	runbook(t, c, "A node does not vote")
	runbook(t, c, "The required nodes are permanently lost")
	c.AwaitMembers(t)

	leader = c.Leader(t)
	wrong = c.Others(leader)[0]
	c.Nodes = []*harness.Node{leader, wrong}
	pointAtWrongData(t, c, wrong, "shop")
	runbook(t, c, "No majority agrees", "http://n1:7400", "http://"+leader.APIAddr, "http://n2:7400", "http://"+wrong.APIAddr,
		"n1 ", leader.Name+" ", "remove n2", "remove "+wrong.Name)
	for _, name := range []string{"before", "shop"} {
		if _, err := c.Client(t, leader).Project(t.Context(), name); err != nil {
			t.Errorf("project %s is lost: %v", name, err)
		}
	}
}

// foreignBlobs adds files from another cluster to a stopped node.
func foreignBlobs(t *testing.T, n *harness.Node, count int) {
	t.Helper()
	old := time.Now().Add(-time.Hour) // newer files may belong to an upload in progress
	for i := range count {
		text := fmt.Sprintf("version %d of another cluster's site", i)
		sum := fmt.Sprintf("%x", sha256.Sum256([]byte(text)))
		path := n.Data("blobs", "sha256", sum[:2], sum)
		err := os.MkdirAll(filepath.Dir(path), 0o700)
		if err == nil {
			err = os.WriteFile(path, []byte(text), 0o600)
		}
		if err == nil {
			err = os.Chtimes(path, old, old)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// pointAtWrongData makes a node miss the creation of a project.
func pointAtWrongData(t *testing.T, c *harness.Cluster, n *harness.Node, name string) {
	t.Helper()
	others := c.Client(t, c.Others(n)...)
	harness.Await(t, "node "+n.Name+" misses project "+name, 20*time.Second, func() error {
		n.Arm(t, missesAnEntry)
		if _, err := others.CreateProject(t.Context(), api.ProjectCreate{Name: name}); err != nil {
			t.Fatal(err)
		}
		n.AwaitFired(t, missesAnEntry)
		_, err := c.Client(t, n).Project(t.Context(), name)
		if errs.CodeOf(err) == errs.NotFound {
			return nil
		}
		return errors.Join(fmt.Errorf("it has missed another entry: %w", err), others.DeleteProject(t.Context(), name))
	})
}
