package systemtest

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kontiki/errs"
)

// copyOf returns a node with a copy of n's data and its own ports. n must be stopped.
func (n *node) copyOf(t *testing.T) *node {
	t.Helper()
	m := &node{name: n.name, dir: filepath.Join(filepath.Dir(n.dir), n.name+"-copy"), ports: freePorts(t)}
	shell(t, "cp", "-a", n.dir, m.dir)
	m.engine = []string{"--engine", "embedded", "--cluster-addr", m.cluster, "--api-addr", m.api, "--ingress-addr", m.ingress}
	t.Cleanup(func() { m.end(t) })
	return m
}

// While a node runs, a second process cannot start with its data or a copy of it, on any ports. A copy started while
// the node is down takes over its identity at the new address, and the original exits when restarted. No write is lost.
func TestSystemDuplicateNodeID(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{})
	n := c.others(c.leader(t))[0]
	writers := c.write(t, 1, c.others(n)...)
	n.stop(t)
	twin := n.copyOf(t)
	n.start(t)
	c.awaitReady(t, n)
	says := []string{string(errs.IdentityMismatch), "another process is already running as node", n.cluster, "kontiki join"}
	elsewhere := append([]string{"server", "--json", "--data", twin.data()}, twin.engine...)
	wantText(t, twin.refused(t, 1, elsewhere...), says...)
	wantText(t, twin.refused(t, 1, twin.serverArgs()...), says...) // on the node's own addresses
	wantText(t, n.refused(t, 1, n.serverArgs()...), says...)
	if !n.alive() {
		t.Error("the node has ended for its copy")
	}

	n.stop(t)
	twin.start(t)
	c.awaitReady(t, twin)
	n.start(t)
	if s := n.awaitEnd(t, 20*time.Second); s.ExitCode() != 1 {
		t.Errorf("what it was copied from ended with %s", s)
	}
	wantText(t, n.lastLines(20), says[1], twin.cluster, says[3])
	c.nodes[slices.Index(c.nodes, n)] = twin
	writers.stop()
	c.awaitMembers(t)
	writers.check(t, c)
	c.awaitEqual(t)
}
