package consensus

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// splitCluster recovers the cluster on n1, which stays stopped, and starts n2 and n3 again. It returns both clusters.
func splitCluster(t *testing.T, c *harness.Cluster) (recovered, old *harness.Cluster) {
	t.Helper()
	n1 := c.Nodes[0]
	recovered, old = &harness.Cluster{ID: c.ID, Token: c.Token, Nodes: []*harness.Node{n1}}, &harness.Cluster{ID: c.ID, Token: c.Token, Nodes: c.Others(n1)}
	t.Cleanup(func() { recovered.End(t) })
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	n1.Binary = ""
	n1.Run(t, "recover", "--data", n1.Data(), "--yes")
	for _, n := range old.Nodes {
		n.Start(t)
	}
	old.AwaitReady(t, old.Nodes...)
	return recovered, old
}

// awaitCritical waits until a node reports a critical alert whose message contains text.
func awaitCritical(t *testing.T, c *harness.Cluster, n *harness.Node, kind, object, text string) {
	t.Helper()
	client := c.Client(t, n)
	harness.Await(t, fmt.Sprintf("%s reports %s %s: %s", n.Name, kind, object, text), 40*time.Second, func() error {
		h, err := client.MonitoringHealth(t.Context())
		for _, a := range h.Alerts {
			if a.Kind == kind && a.Object == object && a.Severity == api.SeverityCritical && strings.Contains(a.Message, text) {
				return nil
			}
		}
		return fmt.Errorf("the alerts are %+v (%v)", h.Alerts, err)
	})
}

// wantWrite creates a project through a node and expects an error code, or "" for success.
func wantWrite(t *testing.T, c *harness.Cluster, n *harness.Node, project string, want errs.Code) {
	t.Helper()
	_, err := c.Client(t, n).CreateProject(t.Context(), api.ProjectCreate{Name: project})
	if (err == nil) != (want == "") || err != nil && errs.CodeOf(err) != want {
		t.Fatalf("create %s through %s: %v, want %q", project, n.Name, err, want)
	}
}

func TestSystemOldNodesAreFencedAfterRecovery(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	c.Publish(t, "hello", "v1")
	c.AwaitEqual(t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	page, err := harness.Get(n2, harness.Host("hello"), "/")
	if err != nil {
		t.Fatal(err)
	}
	recovered, old := splitCluster(t, c)
	wantWrite(t, old, n2, "before", "")

	n1.Start(t)
	recovered.AwaitReady(t, n1)
	for _, n := range old.Nodes {
		awaitCritical(t, recovered, n1, api.AlertFormerNode, n.Name, "is read-only (fenced)")
		awaitCritical(t, old, n, api.AlertFenced, "", "new cluster on node n1")
		wantWrite(t, old, n, "refused", errs.Fenced)
		if a, err := old.RequestOnce(n, http.MethodGet, "/api/projects/before?consistent=true", "", ""); err != nil || a.Status != http.StatusOK {
			t.Errorf("a read through %s: %d, %v", n.Name, a.Status, err)
		}
	}
	old.AwaitServing(t, harness.Host("hello"), "/", page)
	wantWrite(t, recovered, n1, "after", "")
	if out := recovered.CLI(t, n1, "fence"); strings.Count(out, "  fenced  ") != 2 {
		t.Errorf("kontiki fence prints\n%s", out)
	}

	// Without a leader, a node asks its peers whether it was removed, and n1 says so. A fenced node must keep running.
	n2.Kill(t)
	n3.Kill(t)
	n2.Start(t)
	harness.AwaitPage(t, n2, "hello", page, time.Now()) // it serves once it has given up waiting for a leader
	wantWrite(t, old, n2, "refused", errs.Fenced)
	n3.Start(t)
	old.Leader(t)

	// A backup of the recovered cluster does not contain the former nodes, and one of the fenced cluster does not contain the fence.
	key := filepath.Join(n1.Dir, "key")
	public := strings.TrimSpace(string(n1.Run(t, "backup", "key", key)))
	for _, from := range []*harness.Node{n1, n2} {
		file, drill := filepath.Join(from.Dir, "backup.age"), &harness.Cluster{ID: c.ID, Token: c.Token}
		t.Cleanup(func() { drill.End(t) })
		c.CLI(t, from, "backup", file, "--recipient", public)
		r1 := drill.AddNode(t, filepath.Join(from.Dir, "r1"), "r1")
		r1.Run(t, append([]string{"restore", file, "--identity-file", key}, r1.Flags()...)...)
		r1.Start(t)
		drill.AwaitReady(t, r1)
		if now, err := drill.Client(t).Fencing(t.Context()); err != nil || now.Fence != nil || len(now.Former) > 0 {
			t.Errorf("restored from %s: %+v, %v", from.Name, now, err)
		}
		r1.Kill(t)
	}

	old.CLI(t, n2, "fence", "lift", "--yes")
	for _, n := range old.Nodes {
		awaitCritical(t, recovered, n1, api.AlertFormerNode, n.Name, "writable again") // shows that the fence request was repeated
		wantWrite(t, old, n, "lifted-"+n.Name, "")
	}
	recovered.CLI(t, n1, "fence", "forget", "n2")
	n3.Kill(t)
	harness.Await(t, "the alerts are resolved", 20*time.Second, func() error {
		for _, n := range old.Nodes {
			if listAlerts(t, recovered, api.SeverityCritical, api.AlertFormerNode, n.Name) == nil {
				return fmt.Errorf("the alert about %s is still there", n.Name)
			}
		}
		return nil
	})
}

// The recovered cluster is at level 7, and its leader is a node that joined after the recovery.
func TestSystemFencingNodesOfEarlierVersion(t *testing.T) {
	t.Parallel()
	recovered, old := splitCluster(t, harness.StartCluster(t, 3, harness.Options{Binary: released.Second.Binary(t)}))
	n1 := recovered.Nodes[0]
	n1.Start(t)
	recovered.AwaitReady(t, n1)
	awaitCritical(t, recovered, n1, api.AlertFormerNode, "n2", "older version")
	for _, name := range []string{"n4", "n5"} {
		n := recovered.AddNode(t, filepath.Join(filepath.Dir(n1.Dir), name), name)
		recovered.Join(t, n)
		n.Start(t)
		recovered.AwaitReady(t, n)
		harness.Await(t, name+" has the list of former nodes", 20*time.Second, func() error {
			_, err := os.Stat(n.Data("recovery.json"))
			return err
		})
	}
	recovered.AwaitMembers(t)
	n1.Kill(t)
	leader := recovered.Leader(t)
	awaitCritical(t, recovered, leader, api.AlertFormerNode, "n3", "older version")

	n2 := old.Nodes[0]
	n2.Kill(t)
	n2.Binary = ""
	n2.Start(t)
	awaitCritical(t, recovered, leader, api.AlertFormerNode, "n2", "is read-only (fenced)")
	wantWrite(t, old, n2, "refused", errs.Fenced)
	if s, err := recovered.Client(t, leader).Status(t.Context()); err != nil || s.Upgrade.Level != 7 {
		t.Errorf("the recovered cluster is at level %d: %v", s.Upgrade.Level, err)
	}
}
