package systemtest

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/pki"
	"kontiki/systemtest/released"
)

// cluster is a running test cluster and its credentials.
type cluster struct {
	nodes       []*node // n1, n2, …
	id          string
	token       string
	trust       *tls.Config // TLS configuration for nodes on separate machines; nil for plain HTTP
	fingerprint string      // of the CA
}

// options configures a test cluster. The zero value selects the defaults.
type options struct {
	binary       string                  // "" for the binary under test
	env          func(n *node) []string  // environment for the node's processes, including init and join
	settings     map[string]any          // overrides of the default settings
	large        int                     // size in bytes of a large page in testbed sites; 0 for none
	network      *lan                    // gives each node a separate machine; nil to run locally
	hosts        []*dockertest.Namespace // the host of each node, in a test that is inNamespace
	unprivileged bool                    // run the nodes as a user other than root; requires engines
	engines      []string                // host of each node's Docker engine, "" for the machine's; none for embedded nodes
	autoEngine   bool                    // with engines: use the default engine setting, which serves sites without containers
}

// slowNodeAway holds settings for tests that count replicas. A node that stalls on a busy machine keeps its work.
var slowNodeAway = map[string]any{"node_away": "30s"}

// setNodeTimeouts sets how long a node may be unreachable before it is away, and before it is lost.
func (c *cluster) setNodeTimeouts(t *testing.T, away, lost string) {
	t.Helper()
	if _, err := c.client(t).UpdateSettings(t.Context(), map[string]any{"node_away": away, "node_lost": lost}); err != nil {
		t.Fatal(err)
	}
}

// startCluster starts a cluster of n nodes and waits until all are ready.
func startCluster(t *testing.T, n int, o options) *cluster {
	t.Helper()
	c := &cluster{}
	dir := runDir(t)
	t.Cleanup(func() { c.end(t) })
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		m := c.addNode(t, filepath.Join(dir, name), name)
		m.binary = o.binary
		if o.network != nil {
			o.network.place(t, m)
		}
		if o.hosts != nil {
			c.placeOn(m, o.hosts[i])
		}
		if o.unprivileged {
			m.dropPrivileges(t, o.engines[i])
		}
		if o.env != nil {
			m.env = o.env(m)
		}
		if o.engines != nil {
			c.onDocker(t, m, o.engines[i])
		}
		if o.autoEngine {
			m.engine[1] = "auto"
		}
	}
	first := c.nodes[0]
	var made struct{ Cluster, Token, Fingerprint string }
	out := first.run(t, append([]string{"init", "--json", "--no-context"}, first.flags()...)...)
	if err := json.Unmarshal(out, &made); err != nil || made.Token == "" {
		t.Fatalf("kontiki init prints %s: %v", out, err)
	}
	c.id, c.token, c.fingerprint = made.Cluster, made.Token, made.Fingerprint
	if o.network != nil || o.hosts != nil {
		c.trust = pki.PinnedTLS(made.Fingerprint, errors.New("it is not of this cluster"))
	}
	first.start(t)
	c.awaitReady(t, first)
	if len(o.settings) > 0 {
		if _, err := c.client(t).UpdateSettings(t.Context(), o.settings); err != nil {
			t.Fatalf("change settings: %v", err)
		}
	}
	for _, m := range c.nodes[1:] {
		c.join(t, m)
		m.start(t)
		c.awaitReady(t, m)
	}
	c.awaitMembers(t)
	return c
}

// addNode creates a node's directory and allocates its ports. The node has not joined yet.
func (c *cluster) addNode(t *testing.T, dir, name string) *node {
	t.Helper()
	m := &node{name: name, dir: dir, ports: freePorts(t)}
	if err := os.MkdirAll(filepath.Join(dir, "faults"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, m)
	return m
}

func (n *node) flags() []string {
	flags := append(n.engineFlags(), "--data", n.data(), "--node", n.name, "--cluster-addr", n.cluster, "--api-addr", n.api, "--ingress-addr", n.ingress)
	if n.binary == "" || strings.Contains(n.binary, released.Second.Commit) || strings.Contains(n.binary, released.Third.Commit) { // the first release does not have it
		flags = append(flags, "--ingress-tls-addr", n.secure)
	}
	return flags
}

// join admits the node; its server is not started.
func (c *cluster) join(t *testing.T, m *node) {
	t.Helper()
	token, err := c.client(t).CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatalf("make a join token: %v", err)
	}
	m.env = append(m.env, "KONTIKI_JOIN_TOKEN="+token.Token)
	m.run(t, append([]string{"join", c.url(c.nodes[0])}, m.flags()...)...)
}

func (c *cluster) end(t *testing.T) {
	for _, n := range c.nodes {
		n.end(t)
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", n.name, n.lastLines(60))
		}
	}
}

// client returns a client that tries the nodes in the given order. By default it tries all nodes, running ones first.
func (c *cluster) client(t testing.TB, nodes ...*node) *client.Client {
	t.Helper()
	return c.clientWith(t, client.Config{}, nodes...)
}

func (c *cluster) clientWith(t testing.TB, cfg client.Config, nodes ...*node) *client.Client {
	t.Helper()
	if len(nodes) == 0 {
		nodes = slices.Clone(c.nodes)
		slices.SortStableFunc(nodes, func(a, b *node) int { return a.absence() - b.absence() })
	}
	cfg.Token, cfg.TLS = c.token, c.trust
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, c.url(n))
	}
	made, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(made.Close)
	return made
}

// url returns the base URL of a node's API.
func (c *cluster) url(n *node) string {
	if c.trust != nil {
		return "https://" + n.api
	}
	return "http://" + n.api
}

// absence returns a sort key for nodes: running, then exited, then paused.
func (n *node) absence() int {
	switch {
	case !n.alive():
		return 1
	case n.paused:
		return 2
	}
	return 0
}

func (c *cluster) awaitReady(t testing.TB, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		one := c.client(t, n)
		await(t, "node "+n.name+" is ready", 20*time.Second, func() error {
			if !n.alive() {
				t.Fatalf("node %s has ended: %s", n.name, n.cmd.ProcessState)
			}
			return one.ReadyForWrites(t.Context())
		})
	}
}

// awaitState waits until the leader reports the node in the given state.
func (c *cluster) awaitState(t testing.TB, n *node, state fsm.NodeState) {
	t.Helper()
	others := c.client(t, c.others(n)...)
	await(t, "node "+n.name+" is "+string(state), 20*time.Second, func() error {
		s, err := others.Status(t.Context())
		if err != nil {
			return err
		}
		for _, p := range s.Peers {
			if p.ID == n.name && p.State != state {
				return fmt.Errorf("it is %s", p.State)
			}
		}
		return nil
	})
}

// awaitMembers waits until every node is a voter and is ready.
func (c *cluster) awaitMembers(t testing.TB) {
	t.Helper()
	all := c.client(t)
	await(t, "every node votes and is ready", 30*time.Second, func() error {
		s, err := all.Status(t.Context())
		if err != nil {
			return err
		}
		return settledPeers(s, len(c.nodes))
	})
}

func settledPeers(s api.ClusterStatus, want int) error {
	if s.Leader == "" || len(s.Peers) != want {
		return fmt.Errorf("leader %q, %d peers", s.Leader, len(s.Peers))
	}
	for _, p := range s.Peers {
		if p.State != fsm.NodeReady || !p.Reachable || p.Role != api.RoleLeader && p.Role != api.RoleFollower {
			return fmt.Errorf("node %s is %s and %s, reachable: %v", p.ID, p.Role, p.State, p.Reachable)
		}
	}
	return nil
}

// leader waits until the running nodes agree on a leader, and returns it.
func (c *cluster) leader(t testing.TB) *node { t.Helper(); return c.leaderAmong(t, c.nodes) }

// leaderAmong is like leader, but for a subset of nodes, such as one side of a partition.
func (c *cluster) leaderAmong(t testing.TB, nodes []*node) *node {
	t.Helper()
	var found *node
	await(t, "the nodes agree on a leader", 20*time.Second, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		found = nil
		for _, n := range nodes {
			if !n.alive() || n.paused {
				continue
			}
			s, err := c.client(t, n).Status(ctx)
			if err != nil {
				return err
			}
			if found != nil && found.name != s.Leader || s.Leader == "" {
				return fmt.Errorf("%s says %q leads", n.name, s.Leader)
			}
			found = c.node(s.Leader)
			if !slices.Contains(nodes, found) || !found.alive() || found.paused {
				return fmt.Errorf("%s says %q leads, which does not run", n.name, s.Leader)
			}
		}
		return nil
	})
	return found
}

func (c *cluster) node(name string) *node {
	for _, n := range c.nodes {
		if n.name == name {
			return n
		}
	}
	return nil
}

// others returns all nodes except the given ones.
func (c *cluster) others(without ...*node) []*node {
	var out []*node
	for _, n := range c.nodes {
		if !slices.Contains(without, n) {
			out = append(out, n)
		}
	}
	return out
}

// depose kills and restarts a node until it is no longer the leader.
func (c *cluster) depose(t testing.TB, n *node) {
	t.Helper()
	for c.leader(t) == n {
		n.kill(t)
		c.leader(t)
		n.start(t)
		c.awaitReady(t, n)
		c.awaitState(t, n, fsm.NodeReady) // a slow start marks the node away, and it would get no work
	}
}

// stableLeader is the environment of nodes that must not hold an election when the machine stalls.
var stableLeader = []string{"KONTIKI_RAFT_HEARTBEAT=2s", "KONTIKI_RAFT_ELECTION=2s", "KONTIKI_RAFT_LEASE=2s"}

// awaitEqual waits until all nodes have the same state at one log index.
func (c *cluster) awaitEqual(t testing.TB) {
	t.Helper()
	all := c.client(t)
	await(t, "equal states", 20*time.Second, func() error {
		h, err := all.Hashes(t.Context())
		if err != nil {
			return err
		}
		if len(h.Errors) == 0 && !h.Equal {
			t.Fatalf("the nodes' states differ at index %d: %v", h.Index, h.Hashes)
		}
		if !h.Equal || len(h.Hashes) != len(c.nodes) {
			return fmt.Errorf("hashes %v, errors %v", h.Hashes, h.Errors)
		}
		return nil
	})
}

// follow waits until a deployment's event stream ends, and returns the deployment.
func follow(t testing.TB, c *client.Client, id string, within time.Duration) fsm.Deployment {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), slack*within)
	defer cancel()
	if err := c.Follow(ctx, id, 0, func(api.Event) error { return nil }); err != nil {
		now, getErr := c.Deployment(t.Context(), id)
		t.Fatalf("deployment %s has not ended within %s: %v; it is %s in %s with steps %+v (%v)",
			id, within, err, now.Status, now.Phase, now.Steps, getErr)
	}
	d, err := c.Deployment(t.Context(), id)
	if err != nil {
		t.Fatal(errors.Join(errors.New("get the deployment that has ended"), err))
	}
	return d
}

// once sends one request to one node, without retries.
func (c *cluster) once(n *node, method, path, key, body string) (answer, error) {
	header := http.Header{}
	if key != "" {
		header.Set(api.HeaderKey, key)
	}
	return c.send(c.browser(), n, method, path, header, body)
}

func (c *cluster) send(through *http.Client, n *node, method, path string, header http.Header, body string) (answer, error) {
	req, err := http.NewRequest(method, c.url(n)+path, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	req.Header = header
	req.Header.Set("Authorization", "Bearer "+c.token)
	if body != "" {
		req.Header.Set("Content-Type", api.ContentTypeJSON)
	}
	res, err := through.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer res.Body.Close()
	a := answer{status: res.StatusCode, header: res.Header}
	if a.body, err = io.ReadAll(res.Body); err != nil {
		return a, err
	}
	if a.status >= http.StatusBadRequest {
		var e api.ErrorBody
		if err := json.Unmarshal(a.body, &e); err != nil {
			return a, fmt.Errorf("answer %d is no error as all: %w", a.status, err)
		}
		a.code = e.Error.Code
	}
	return a, nil
}

// browser returns a client that opens a new connection for each request.
func (c *cluster) browser() *http.Client {
	if c.trust == nil {
		return noKeepAlive
	}
	return &http.Client{Timeout: noKeepAlive.Timeout, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: c.trust}}
}

// answer is an HTTP response.
type answer struct {
	status int
	header http.Header
	body   []byte
	code   errs.Code // error code, if any
}

// host returns a project's host name.
func host(project string) string { return project + "." + fsm.DefaultSettings().BaseDomain }

// noKeepAlive makes a new connection for each request.
var noKeepAlive = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
