package harness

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

// Cluster is a running test cluster and its credentials.
type Cluster struct {
	Nodes       []*Node // n1, n2, …
	ID          string
	Token       string
	TLS         *tls.Config // TLS configuration for nodes on separate machines; nil for plain HTTP
	Fingerprint string      // of the CA

	shared bool               // the cluster outlives the test that starts it
	atEnd  []func(*testing.T) // cleanups of a shared cluster
}

// Options configures a test cluster. The zero value selects the defaults.
type Options struct {
	Binary       string                  // "" for the binary under test
	Env          func(n *Node) []string  // environment for the node's processes, including init and join
	Settings     map[string]any          // overrides of the default settings
	LargePage    int                     // size in bytes of a large page in testbed sites; 0 for none
	Network      *LAN                    // gives each node a separate machine; nil to run locally
	Hosts        []*dockertest.Namespace // the host of each node, in a test that is InNamespace
	Unprivileged bool                    // run the nodes as a user other than root; requires engines
	Engines      []string                // host of each node's Docker engine, "" for the machine's; none for embedded nodes
	Race         bool                    // run the first node's server with the race detector, if KONTIKI_RACE_BINARY is set
	AutoEngine   bool                    // with engines: use the default engine setting, which serves sites without containers
}

// SlowNodeAway holds settings for tests that count replicas. A node that stalls on a busy machine keeps its work.
var SlowNodeAway = map[string]any{"node_away": "30s"}

// SetNodeTimeouts sets how long a node may be unreachable before it is away, and before it is lost.
func (c *Cluster) SetNodeTimeouts(t *testing.T, away, lost string) {
	t.Helper()
	if _, err := c.Client(t).UpdateSettings(t.Context(), map[string]any{"node_away": away, "node_lost": lost}); err != nil {
		t.Fatal(err)
	}
}

// StartCluster starts a cluster of n nodes and waits until all are ready.
func StartCluster(t *testing.T, n int, o Options) *Cluster {
	t.Helper()
	c := &Cluster{}
	c.start(t, n, o)
	return c
}

func (c *Cluster) start(t *testing.T, n int, o Options) {
	t.Helper()
	dir := RunDir(t)
	c.onEnd(t, c.End)
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		m := c.AddNode(t, filepath.Join(dir, name), name)
		m.Binary, m.race = o.Binary, o.Race && i == 0
		if o.Network != nil {
			o.Network.place(t, m)
		}
		if o.Hosts != nil {
			c.placeOn(m, o.Hosts[i])
		}
		if o.Unprivileged {
			m.dropPrivileges(t, o.Engines[i])
		}
		if o.Env != nil {
			m.Env = o.Env(m)
		}
		if o.Engines != nil {
			c.OnDocker(t, m, o.Engines[i])
		}
		if o.AutoEngine {
			m.Engine[1] = "auto"
		}
	}
	first := c.Nodes[0]
	var made struct{ Cluster, Token, Fingerprint string }
	args := append([]string{"init", "--json", "--no-context"}, first.Flags()...)
	if first.Binary == "" { // project networks add containers to every node, so tests opt in with Options.Settings
		args = append(args, "--isolate-projects=false")
	}
	out := first.Run(t, args...)
	if err := json.Unmarshal(out, &made); err != nil || made.Token == "" {
		t.Fatalf("kontiki init prints %s: %v", out, err)
	}
	c.ID, c.Token, c.Fingerprint = made.Cluster, made.Token, made.Fingerprint
	if o.Network != nil || o.Hosts != nil {
		c.TLS = pki.PinnedTLS(made.Fingerprint, errors.New("it is not of this cluster"))
	}
	first.Start(t)
	c.AwaitReady(t, first)
	if len(o.Settings) > 0 {
		if _, err := c.Client(t).UpdateSettings(t.Context(), o.Settings); err != nil {
			t.Fatalf("change settings: %v", err)
		}
	}
	for _, m := range c.Nodes[1:] {
		c.Join(t, m)
		m.Start(t)
		c.AwaitReady(t, m)
	}
	c.AwaitMembers(t)
}

// AddNode creates a node's directory and allocates its ports. The node has not joined yet.
func (c *Cluster) AddNode(t *testing.T, dir, name string) *Node {
	t.Helper()
	m := &Node{Name: name, Dir: dir, Ports: FreePorts(t)}
	if err := os.MkdirAll(filepath.Join(dir, "faults"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.Nodes = append(c.Nodes, m)
	return m
}

func (n *Node) Flags() []string {
	flags := append(n.engineFlags(), "--data", n.Data(), "--node", n.Name, "--cluster-addr", n.ClusterAddr, "--api-addr", n.APIAddr, "--ingress-addr", n.IngressAddr)
	if n.Binary == "" || strings.Contains(n.Binary, released.Second.Commit) || strings.Contains(n.Binary, released.Third.Commit) { // the first release does not have it
		flags = append(flags, "--ingress-tls-addr", n.TLSAddr)
	}
	return flags
}

// Join admits the node; its server is not started.
func (c *Cluster) Join(t *testing.T, m *Node) {
	t.Helper()
	token, err := c.Client(t).CreateJoinToken(t.Context(), 0)
	if err != nil {
		t.Fatalf("make a join token: %v", err)
	}
	m.Env = append(m.Env, "KONTIKI_JOIN_TOKEN="+token.Token)
	m.Run(t, append([]string{"join", c.URL(c.Nodes[0])}, m.Flags()...)...)
}

// End kills the nodes and checks their logs.
func (c *Cluster) End(t *testing.T) {
	for _, n := range c.Nodes {
		n.End(t)
	}
	c.checkLogs(t)
}

// checkLogs fails the test if a node has reported a data race, and prints the logs if the test has failed.
func (c *Cluster) checkLogs(t *testing.T) {
	for _, n := range c.Nodes {
		if report := n.newRaceReport(); report != "" {
			t.Errorf("node %s reports a data race:\n%s", n.Name, report)
		}
		if t.Failed() {
			t.Logf("last log lines of %s:\n%s", n.Name, n.LastLines(60))
		}
	}
}

// Client returns a client that tries the nodes in the given order. By default it tries all nodes, running ones first.
func (c *Cluster) Client(t testing.TB, nodes ...*Node) *client.Client {
	t.Helper()
	return c.ClientWith(t, client.Config{}, nodes...)
}

func (c *Cluster) ClientWith(t testing.TB, cfg client.Config, nodes ...*Node) *client.Client {
	t.Helper()
	if len(nodes) == 0 {
		nodes = slices.Clone(c.Nodes)
		slices.SortStableFunc(nodes, func(a, b *Node) int { return a.absence() - b.absence() })
	}
	cfg.Token, cfg.TLS = c.Token, c.TLS
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, c.URL(n))
	}
	made, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(made.Close)
	return made
}

// URL returns the base URL of a node's API.
func (c *Cluster) URL(n *Node) string {
	if c.TLS != nil {
		return "https://" + n.APIAddr
	}
	return "http://" + n.APIAddr
}

// absence returns a sort key for nodes: running, then exited, then paused.
func (n *Node) absence() int {
	switch {
	case !n.Running():
		return 1
	case n.paused:
		return 2
	}
	return 0
}

func (c *Cluster) AwaitReady(t testing.TB, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		one := c.Client(t, n)
		Await(t, "node "+n.Name+" is ready", 20*time.Second, func() error {
			if !n.Running() {
				t.Fatalf("node %s has ended: %s", n.Name, n.Cmd.ProcessState)
			}
			return one.ReadyForWrites(t.Context())
		})
	}
}

// AwaitState waits until the leader reports the node in the given state.
func (c *Cluster) AwaitState(t testing.TB, n *Node, state fsm.NodeState) {
	t.Helper()
	others := c.Client(t, c.Others(n)...)
	Await(t, "node "+n.Name+" is "+string(state), 20*time.Second, func() error {
		s, err := others.Status(t.Context())
		if err != nil {
			return err
		}
		for _, p := range s.Peers {
			if p.ID == n.Name && p.State != state {
				return fmt.Errorf("it is %s", p.State)
			}
		}
		return nil
	})
}

// AwaitMembers waits until every node is ready, and as many as possible are voters.
func (c *Cluster) AwaitMembers(t testing.TB) {
	t.Helper()
	all := c.Client(t)
	Await(t, "every node votes and is ready", 30*time.Second, func() error {
		s, err := all.Status(t.Context())
		if err != nil {
			return err
		}
		return SettledPeers(s, len(c.Nodes))
	})
}

func SettledPeers(s api.ClusterStatus, want int) error {
	if s.Leader == "" || len(s.Peers) != want {
		return fmt.Errorf("leader %q, %d peers", s.Leader, len(s.Peers))
	}
	learners := max(0, want-fsm.MaxVoters)
	for _, p := range s.Peers {
		if p.Role != api.RoleLeader && p.Role != api.RoleFollower {
			learners--
		}
		if p.State != fsm.NodeReady || !p.Reachable || learners < 0 {
			return fmt.Errorf("node %s is %s and %s, reachable: %v", p.ID, p.Role, p.State, p.Reachable)
		}
	}
	return nil
}

// Leader waits until the running nodes agree on a leader, and returns it.
func (c *Cluster) Leader(t testing.TB) *Node { t.Helper(); return c.LeaderAmong(t, c.Nodes) }

// LeaderAmong is like leader, but for a subset of nodes, such as one side of a partition.
func (c *Cluster) LeaderAmong(t testing.TB, nodes []*Node) *Node {
	t.Helper()
	var found *Node
	Await(t, "the nodes agree on a leader", 20*time.Second, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		found = nil
		for _, n := range nodes {
			if !n.Running() || n.paused {
				continue
			}
			s, err := c.Client(t, n).Status(ctx)
			if err != nil {
				return err
			}
			if found != nil && found.Name != s.Leader || s.Leader == "" {
				return fmt.Errorf("%s says %q leads", n.Name, s.Leader)
			}
			found = c.Node(s.Leader)
			if !slices.Contains(nodes, found) || !found.Running() || found.paused {
				return fmt.Errorf("%s says %q leads, which does not run", n.Name, s.Leader)
			}
		}
		return nil
	})
	return found
}

func (c *Cluster) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// Others returns all nodes except the given ones.
func (c *Cluster) Others(without ...*Node) []*Node {
	var out []*Node
	for _, n := range c.Nodes {
		if !slices.Contains(without, n) {
			out = append(out, n)
		}
	}
	return out
}

// Depose kills and restarts a node until it is no longer the leader.
func (c *Cluster) Depose(t testing.TB, n *Node) {
	t.Helper()
	for c.Leader(t) == n {
		n.Kill(t)
		c.Leader(t)
		n.Start(t)
		c.AwaitReady(t, n)
		c.AwaitState(t, n, fsm.NodeReady) // a slow start marks the node away, and it would get no work
	}
}

// StableLeader is the environment of nodes that must not hold an election when the machine stalls.
var StableLeader = []string{"KONTIKI_RAFT_HEARTBEAT=2s", "KONTIKI_RAFT_ELECTION=2s", "KONTIKI_RAFT_LEASE=2s"}

// AwaitEqual waits until all nodes have the same state at one log index.
func (c *Cluster) AwaitEqual(t testing.TB) {
	t.Helper()
	all := c.Client(t)
	Await(t, "equal states", 20*time.Second, func() error {
		h, err := all.Hashes(t.Context())
		if err != nil {
			return err
		}
		if len(h.Errors) == 0 && !h.Equal {
			t.Fatalf("the nodes' states differ at index %d: %v", h.Index, h.Hashes)
		}
		if !h.Equal || len(h.Hashes) != len(c.Nodes) {
			return fmt.Errorf("hashes %v, errors %v", h.Hashes, h.Errors)
		}
		return nil
	})
}

// Follow waits until a deployment's event stream ends, and returns the deployment.
func Follow(t testing.TB, c *client.Client, id string, within time.Duration) fsm.Deployment {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Slack*within)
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

// RequestOnce sends one request to one node, without retries.
func (c *Cluster) RequestOnce(n *Node, method, path, key, body string) (Response, error) {
	header := http.Header{}
	if key != "" {
		header.Set(api.HeaderKey, key)
	}
	return c.Send(c.HTTPClient(), n, method, path, header, body)
}

func (c *Cluster) Send(through *http.Client, n *Node, method, path string, header http.Header, body string) (Response, error) {
	req, err := http.NewRequest(method, c.URL(n)+path, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	req.Header = header
	req.Header.Set("Authorization", "Bearer "+c.Token)
	if body != "" {
		req.Header.Set("Content-Type", api.ContentTypeJSON)
	}
	res, err := through.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer res.Body.Close()
	a := Response{Status: res.StatusCode, Header: res.Header}
	if a.Body, err = io.ReadAll(res.Body); err != nil {
		return a, err
	}
	if a.Status >= http.StatusBadRequest {
		var e api.ErrorBody
		if err := json.Unmarshal(a.Body, &e); err != nil {
			return a, fmt.Errorf("answer %d is no error as all: %w", a.Status, err)
		}
		a.Code = e.Error.Code
	}
	return a, nil
}

// HTTPClient returns a client that opens a new connection for each request.
func (c *Cluster) HTTPClient() *http.Client {
	if c.TLS == nil {
		return NoKeepAlive
	}
	return &http.Client{Timeout: NoKeepAlive.Timeout, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: c.TLS}}
}

// Response is an HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
	Code   errs.Code // error code, if any
}

// Host returns a project's host name.
func Host(project string) string { return project + "." + fsm.DefaultSettings().BaseDomain }

// NoKeepAlive makes a new connection for each request.
var NoKeepAlive = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
