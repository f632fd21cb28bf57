//go:build bench

package bench

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A node loses its network while a container on another node has an idle connection to one of its replicas.
func TestBenchConnectionReset(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	const rounds, probeInterval = 9, 2 * time.Second
	c := &harness.LinkedCluster{}
	for range 3 {
		h := dockertest.NewHost(t)
		c.Hosts, c.Engines = append(c.Hosts, h), append(c.Engines, h.StartEngine(t, "").Host)
	}
	c.Cluster = harness.StartCluster(t, 3, harness.Options{Hosts: c.Hosts, Engines: c.Engines, AutoEngine: true})
	c.App = harness.AppImage(t, "v1", c.Engines...)
	c.AwaitStatus(t, c.Deploy(t, "web", fsm.Network{Links: []string{"db"}}), fsm.StatusActive)
	c.DeployDB(t)

	header("Reset of an idle connection to an unreachable replica", "since the loss", "since withdrawal")
	var times []time.Duration
	for round := range rounds {
		leader := slices.Index(c.Nodes, c.Leader(t))
		victim, observer := (leader+1)%3, (leader+2)%3
		web, leaderAPI := c.Inside(t, observer, "web"), c.Client(t, c.Nodes[leader])
		conn := harness.Connect(t, web, "tcp", c.Resolve(t, web, "db"), c.Nodes[victim].Name+"#1")
		if err := errors.Join(conn.Conn.(*net.TCPConn).SetKeepAlive(false), conn.SetReadDeadline(time.Now().Add(time.Minute))); err != nil {
			t.Fatal(err)
		}
		var resetAt time.Time
		ended := make(chan error, 1)
		go func() {
			_, err := conn.Read(make([]byte, 1))
			resetAt = time.Now()
			ended <- err
		}()
		// Let the router see its peer again, and spread the rounds over its probe interval.
		time.Sleep(time.Until(time.Now().Truncate(probeInterval).Add(3*probeInterval + time.Duration(round)*probeInterval/rounds)))
		c.Hosts[victim].Run(t, `table ip outage {
			chain in { type filter hook prerouting priority -400; iifname "eth0" drop; }
			chain out { type filter hook postrouting priority 400; oifname "eth0" drop; }
		}`, "nft", "-f", "-")
		lost := time.Now()
		withdrawn := lastReady(t, leaderAPI, c.Nodes[victim].Name)
		if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("the connection was not reset: %v", err)
		}
		times = append(times, resetAt.Sub(withdrawn))
		row(resetAt.Sub(lost).Round(time.Millisecond), resetAt.Sub(withdrawn).Round(time.Millisecond))
		c.Hosts[victim].Run(t, "", "nft", "delete", "table", "ip", "outage")
		harness.Await(t, "the node is ready again", time.Minute, func() error {
			if state := stateOfNode(t, leaderAPI, c.Nodes[victim].Name); state != fsm.NodeReady {
				return fmt.Errorf("it is %s", state)
			}
			return nil
		})
	}
	slices.Sort(times)
	row("median", times[rounds/2].Round(time.Millisecond))
	atMost(t, "the longest time from the withdrawal to the reset", times[rounds-1], 2*time.Second)
}

// lastReady waits until a node is no longer ready, which withdraws its replicas, and returns the last time that it was.
func lastReady(t *testing.T, c *client.Client, name string) time.Time {
	for began, last := time.Now(), time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		asked := time.Now()
		if stateOfNode(t, c, name) != fsm.NodeReady {
			return last
		}
		last = asked
	}
	t.Fatalf("%s is still ready", name)
	return time.Time{}
}

func stateOfNode(t *testing.T, c *client.Client, name string) fsm.NodeState {
	peers, err := c.Peers(t.Context())
	i := slices.IndexFunc(peers.Items, func(p api.Peer) bool { return p.ID == name })
	if err != nil || i < 0 {
		t.Fatalf("%s is not listed: %v", name, err)
	}
	return peers.Items[i].State
}
