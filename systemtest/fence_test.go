package systemtest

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
	"kontiki/systemtest/released"
)

// split recovers the cluster on n1, which stays stopped, and starts n2 and n3 again. It returns both clusters.
func (c *cluster) split(t *testing.T) (recovered, old *cluster) {
	t.Helper()
	n1 := c.nodes[0]
	recovered, old = &cluster{id: c.id, token: c.token, nodes: []*node{n1}}, &cluster{id: c.id, token: c.token, nodes: c.others(n1)}
	t.Cleanup(func() { recovered.end(t) })
	for _, n := range c.nodes {
		n.kill(t)
	}
	n1.binary = ""
	n1.run(t, "recover", "--data", n1.data(), "--yes")
	for _, n := range old.nodes {
		n.start(t)
	}
	old.awaitReady(t, old.nodes...)
	return recovered, old
}

// awaitCritical waits until a node reports a critical alert whose message contains text.
func (c *cluster) awaitCritical(t *testing.T, n *node, kind, object, text string) {
	t.Helper()
	client := c.client(t, n)
	await(t, fmt.Sprintf("%s reports %s %s: %s", n.name, kind, object, text), 40*time.Second, func() error {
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
func (c *cluster) wantWrite(t *testing.T, n *node, project string, want errs.Code) {
	t.Helper()
	_, err := c.client(t, n).CreateProject(t.Context(), api.ProjectCreate{Name: project})
	if (err == nil) != (want == "") || err != nil && errs.CodeOf(err) != want {
		t.Fatalf("create %s through %s: %v, want %q", project, n.name, err, want)
	}
}

func TestSystemOldNodesAreFencedAfterRecovery(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{})
	c.publish(t, "hello", "v1")
	c.awaitEqual(t)
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	page, err := get(n2, host("hello"), "/")
	if err != nil {
		t.Fatal(err)
	}
	recovered, old := c.split(t)
	old.wantWrite(t, n2, "before", "")

	n1.start(t)
	recovered.awaitReady(t, n1)
	for _, n := range old.nodes {
		recovered.awaitCritical(t, n1, api.AlertFormerNode, n.name, "is read-only (fenced)")
		old.awaitCritical(t, n, api.AlertFenced, "", "new cluster on node n1")
		old.wantWrite(t, n, "refused", errs.Fenced)
		if a, err := old.once(n, http.MethodGet, "/api/projects/before?consistent=true", "", ""); err != nil || a.status != http.StatusOK {
			t.Errorf("a read through %s: %d, %v", n.name, a.status, err)
		}
	}
	old.serves(t, host("hello"), "/", page)
	recovered.wantWrite(t, n1, "after", "")
	if out := recovered.kontiki(t, n1, "fence"); strings.Count(out, "  fenced  ") != 2 {
		t.Errorf("kontiki fence prints\n%s", out)
	}

	// Without a leader, a node asks its peers whether it was removed, and n1 says so. A fenced node must keep running.
	n2.kill(t)
	n3.kill(t)
	n2.start(t)
	awaitPage(t, n2, "hello", page, time.Now()) // it serves once it has given up waiting for a leader
	old.wantWrite(t, n2, "refused", errs.Fenced)
	n3.start(t)
	old.leader(t)

	// A backup of the recovered cluster does not contain the former nodes, and one of the fenced cluster does not contain the fence.
	key := filepath.Join(n1.dir, "key")
	public := strings.TrimSpace(string(n1.run(t, "backup", "key", key)))
	for _, from := range []*node{n1, n2} {
		file, drill := filepath.Join(from.dir, "backup.age"), &cluster{id: c.id, token: c.token}
		t.Cleanup(func() { drill.end(t) })
		c.kontiki(t, from, "backup", file, "--recipient", public)
		r1 := drill.addNode(t, filepath.Join(from.dir, "r1"), "r1")
		r1.run(t, append([]string{"restore", file, "--identity-file", key}, r1.flags()...)...)
		r1.start(t)
		drill.awaitReady(t, r1)
		if now, err := drill.client(t).Fencing(t.Context()); err != nil || now.Fence != nil || len(now.Former) > 0 {
			t.Errorf("restored from %s: %+v, %v", from.name, now, err)
		}
		r1.kill(t)
	}

	old.kontiki(t, n2, "fence", "lift", "--yes")
	for _, n := range old.nodes {
		recovered.awaitCritical(t, n1, api.AlertFormerNode, n.name, "writable again") // shows that the fence request was repeated
		old.wantWrite(t, n, "lifted-"+n.name, "")
	}
	recovered.kontiki(t, n1, "fence", "forget", "n2")
	n3.kill(t)
	await(t, "the alerts are resolved", 20*time.Second, func() error {
		for _, n := range old.nodes {
			if recovered.alerts(t, api.SeverityCritical, api.AlertFormerNode, n.name) == nil {
				return fmt.Errorf("the alert about %s is still there", n.name)
			}
		}
		return nil
	})
}

// The recovered cluster is at level 7, and its leader is a node that joined after the recovery.
func TestSystemFencingNodesOfEarlierVersion(t *testing.T) {
	t.Parallel()
	recovered, old := startCluster(t, 3, options{binary: released.Second.Binary(t)}).split(t)
	n1 := recovered.nodes[0]
	n1.start(t)
	recovered.awaitReady(t, n1)
	recovered.awaitCritical(t, n1, api.AlertFormerNode, "n2", "older version")
	for _, name := range []string{"n4", "n5"} {
		n := recovered.addNode(t, filepath.Join(filepath.Dir(n1.dir), name), name)
		recovered.join(t, n)
		n.start(t)
		recovered.awaitReady(t, n)
		await(t, name+" has the list of former nodes", 20*time.Second, func() error {
			_, err := os.Stat(n.data("recovery.json"))
			return err
		})
	}
	recovered.awaitMembers(t)
	n1.kill(t)
	leader := recovered.leader(t)
	recovered.awaitCritical(t, leader, api.AlertFormerNode, "n3", "older version")

	n2 := old.nodes[0]
	n2.kill(t)
	n2.binary = ""
	n2.start(t)
	recovered.awaitCritical(t, leader, api.AlertFormerNode, "n2", "is read-only (fenced)")
	old.wantWrite(t, n2, "refused", errs.Fenced)
	if s, err := recovered.client(t, leader).Status(t.Context()); err != nil || s.Upgrade.Level != 7 {
		t.Errorf("the recovered cluster is at level %d: %v", s.Upgrade.Level, err)
	}
}
