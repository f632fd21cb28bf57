package consensus

import (
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// The leader of three nodes is removed, and then one of the other two, while users read and write. No acknowledged
// write is lost, writes continue, no site request fails, and the removed nodes exit.
func TestSystemNodeRemovalUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	blog := c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("blog"), "/", "blog")
	last := c.Others(c.Leader(t))[0]
	users := harness.Probe(t, c, "blog", 2, 10*time.Millisecond)
	users.SetAttempts(3)
	users.Allow("blog")
	writers := startWriter(t, c, 2, last)
	for len(c.Nodes) > 1 {
		gone := c.Leader(t)
		if gone == last {
			gone = c.Others(last)[0]
		}
		harness.Await(t, "the removal is accepted", 20*time.Second, func() error {
			out, err := last.Command(t, "peers", "remove", gone.Name, "--yes", "--server", c.URL(last), "--token", c.Token).CombinedOutput()
			if err != nil && !strings.Contains(string(out), "lose quorum") { // a stalled follower counts as unreachable
				t.Fatalf("kontiki peers remove: %v\n%s", err, out)
			}
			return err
		})
		if s := gone.AwaitEnd(t, 30*time.Second); s.ExitCode() != 5 {
			t.Errorf("node %s ended with %s", gone.Name, s)
		}
		c.Nodes = c.Others(gone)
		c.AwaitMembers(t)
		awaitProgress(t, c, 20)
		t.Logf("without node %s: %d requests", gone.Name, users.Check(t))
	}
	writers.stop()
	accepted, unknown, refused, slowest := writers.sum()
	t.Logf("%d writes accepted, %d unknown, %d refused, the slowest took %s", accepted, unknown, refused, slowest)
	if accepted == 0 || refused > 0 {
		t.Error("writes do not go on")
	}
	writers.check(t, c)
	c.AwaitServing(t, harness.Host("blog"), "/", "blog")
	if now, err := c.Client(t).Deployment(t.Context(), blog.ID); err != nil || now.Status != fsm.StatusActive {
		t.Errorf("it is %s, %v", now.Status, err)
	}
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "later"), api.Deploy{}), fsm.StatusActive)
	c.AwaitEqual(t)
}

// One of two nodes is removed, and the leader is killed while demoting it. After a restart, the leader completes the
// removal and continues alone.
func TestSystemKillLeaderDuringNodeRemoval(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"cluster.members.before", "cluster.members.after"} {
		t.Run(point, func(t *testing.T) {
			c := harness.StartCluster(t, 2, harness.Options{Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "kill"}) }})
			leader := c.Leader(t)
			gone := c.Others(leader)[0]
			leader.Arm(t, point)
			removal := gone.Command(t, "peers", "remove", gone.Name, "--yes", "--server", "http://"+gone.APIAddr, "--token", c.Token)
			if err := removal.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _, _ = removal.Process.Kill(), removal.Wait() }() // it retries at the removed node for a minute
			leader.AwaitFired(t, point)
			leader.AwaitEnd(t, 10*time.Second)
			leader.Start(t)
			if s := gone.AwaitEnd(t, 30*time.Second); s.ExitCode() != 5 {
				t.Errorf("the removed node ended with %s", s)
			}
			c.Nodes = []*harness.Node{leader}
			c.AwaitMembers(t)
			c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "alone"), api.Deploy{}), fsm.StatusActive)
			c.AwaitServing(t, harness.Host("blog"), "/", "alone")
		})
	}
}
