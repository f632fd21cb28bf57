package consensus

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/systemtest/harness"
)

// balancedUsers simulates users behind a load balancer such as HAProxy with `option httpchk`, `retries` and `option
// redispatch`. Requests go to nodes whose /readyz returns 200, and to the next node if a connection fails. If no node
// is ready, the result is 503.
type balancedUsers struct {
	nodes []*harness.Node
	quit  chan struct{}
	wg    sync.WaitGroup

	mu       sync.Mutex
	up       map[*harness.Node]bool
	requests int
	failures []string
}

// startBalancedUsers starts users that continuously request a project's page. Every response must equal want.
func startBalancedUsers(t *testing.T, c *harness.Cluster, project, want string, users int) *balancedUsers {
	t.Helper()
	u := &balancedUsers{nodes: c.Nodes, quit: make(chan struct{}), up: map[*harness.Node]bool{}}
	for _, n := range c.Nodes {
		u.wg.Go(func() { u.repeat(20*time.Millisecond, func() { u.check(n) }) })
	}
	u.awaitAll(t)
	for i := range users {
		turn := i
		u.wg.Go(func() { u.repeat(5*time.Millisecond, func() { turn++; u.ask(turn, harness.Host(project), want) }) })
	}
	t.Cleanup(func() { u.stop(t) })
	return u
}

// awaitAll waits until the load balancer has seen that every node is ready, and sends users to all of them.
func (u *balancedUsers) awaitAll(t *testing.T) {
	t.Helper()
	harness.Await(t, "the load balancer finds every node ready", 30*time.Second, func() error {
		if up := u.ready(); len(up) != len(u.nodes) {
			return fmt.Errorf("%d are", len(up))
		}
		return nil
	})
}

func (u *balancedUsers) repeat(pause time.Duration, f func()) {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			f()
		case <-u.quit:
			return
		}
	}
}

// check probes one node's readiness. The node keeps its previous state until it responds.
func (u *balancedUsers) check(n *harness.Node) {
	res, err := harness.NoKeepAlive.Get("http://" + n.APIAddr + "/readyz")
	if err == nil {
		_ = res.Body.Close() // only the status matters
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.up[n] = err == nil && res.StatusCode == http.StatusOK
}

func (u *balancedUsers) ready() (up []*harness.Node) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, n := range u.nodes {
		if u.up[n] {
			up = append(up, n)
		}
	}
	return up
}

// ask tries the ready nodes in order until a connection succeeds. If all fail, it retries twice, as load balancers do.
func (u *balancedUsers) ask(turn int, host, want string) {
	failure, again := "", true
	for round := 0; again && round < 3; round++ {
		if failure, again = u.round(turn, host, want); again {
			select {
			case <-time.After(time.Second):
			case <-u.quit:
			}
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.requests++
	if failure != "" {
		u.failures = append(u.failures, failure)
	}
}

// round tries each ready node once. again reports whether every connection failed.
func (u *balancedUsers) round(turn int, host, want string) (failure string, again bool) {
	failure = "503: no node is ready"
	up := u.ready()
	for i := range up {
		n := up[(turn+i)%len(up)]
		status, body, err := harness.Fetch(harness.NoKeepAlive, n, host)
		if err == nil && status == http.StatusOK && body == want {
			return "", false
		}
		failure = fmt.Sprintf("node %s: %d %q, %v", n.Name, status, body, err)
		if err == nil || !broken(err) {
			return failure, false
		}
	}
	return failure, len(up) > 0
}

// broken reports whether a node was unreachable or closed the connection before responding. It matches text because
// net/http returns an unexported error when a connection closes while the request is being written.
func broken(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		strings.HasSuffix(err.Error(), "http: server closed idle connection")
}

// stop stops the users and fails the test if any request failed.
func (u *balancedUsers) stop(t *testing.T) {
	t.Helper()
	select {
	case <-u.quit:
		return
	default:
	}
	close(u.quit)
	u.wg.Wait()
	if len(u.failures) > 0 || u.requests == 0 {
		t.Errorf("%d of %d requests failed, the first: %s", len(u.failures), u.requests, append(u.failures, "-")[0])
	}
}
