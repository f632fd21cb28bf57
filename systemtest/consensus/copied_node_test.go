package consensus

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/systemtest/harness"
)

// copyOf returns a node with a copy of n's data and its own ports. n must be stopped.
func copyOf(t *testing.T, n *harness.Node) *harness.Node {
	t.Helper()
	m := &harness.Node{Name: n.Name, Dir: filepath.Join(filepath.Dir(n.Dir), n.Name+"-copy"), Ports: harness.FreePorts(t)}
	harness.Shell(t, "cp", "-a", n.Dir, m.Dir)
	m.Engine = []string{"--engine", "embedded", "--cluster-addr", m.ClusterAddr, "--api-addr", m.APIAddr, "--ingress-addr", m.IngressAddr}
	t.Cleanup(func() { m.End(t) })
	return m
}

// While a node runs, a second process cannot start with its data or a copy of it, on any ports. A copy started while
// the node is down takes over its identity at the new address, and the original exits when restarted. No write is lost.
func TestSystemDuplicateNodeID(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	n := c.Others(c.Leader(t))[0]
	writers := startWriter(t, c, 1, c.Others(n)...)
	// Without this file, a starting node cannot ask its peers whether a copy of it is running.
	harness.Await(t, "the node has saved its peers' addresses", 20*time.Second, func() error {
		saved, err := os.ReadFile(n.Data("peers.json"))
		for _, other := range c.Others(n) {
			if err == nil && !strings.Contains(string(saved), other.ClusterAddr) {
				err = fmt.Errorf("it has saved %s", saved)
			}
		}
		return err
	})
	n.Stop(t)
	twin := copyOf(t, n)
	n.Start(t)
	c.AwaitReady(t, n)
	says := []string{string(errs.IdentityMismatch), "another process is already running as node", n.ClusterAddr, "kontiki join"}
	elsewhere := append([]string{"server", "--json", "--data", twin.Data()}, twin.Engine...)
	harness.WantText(t, twin.Refused(t, 1, elsewhere...), says...)
	harness.WantText(t, twin.Refused(t, 1, twin.ServerArgs()...), says...) // on the node's own addresses
	harness.WantText(t, n.Refused(t, 1, n.ServerArgs()...), says...)
	if !n.Running() {
		t.Error("the node has ended for its copy")
	}

	n.Stop(t)
	twin.Start(t)
	c.AwaitReady(t, twin)
	// Until its address is committed, the copy exits if it finds the original at the previous one.
	throughTwin := c.Client(t, twin)
	harness.Await(t, "the copy's address is committed", 20*time.Second, func() error {
		s, err := throughTwin.Status(t.Context())
		if err == nil && !slices.ContainsFunc(s.Peers, func(p api.Peer) bool { return p.ClusterAddr == twin.ClusterAddr }) {
			err = fmt.Errorf("the peers are %+v", s.Peers)
		}
		return err
	})
	n.Start(t)
	if s := n.AwaitEnd(t, 20*time.Second); s.ExitCode() != 1 {
		t.Errorf("what it was copied from ended with %s", s)
	}
	harness.WantText(t, n.LastLines(20), says[1], twin.ClusterAddr, says[3])
	c.Nodes[slices.Index(c.Nodes, n)] = twin
	writers.stop()
	c.AwaitMembers(t)
	writers.check(t, c)
	c.AwaitEqual(t)
}
