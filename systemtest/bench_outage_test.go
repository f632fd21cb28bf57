//go:build bench

package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// report finishes the load and prints its results. The target is that no request fails.
func (l *requestLoad) report(t *testing.T, title string) {
	t.Helper()
	l.finish(t)
	header(title, "requests", "failed", "slowest", "target failed")
	row(l.done, len(l.failures), l.slowest.Round(time.Millisecond), 0)
}

func ingressAddrs(nodes []*node) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.ingress)
	}
	return addrs
}

// awaitOneReplica waits until a deployment has exactly one replica, and returns its node.
func (c *cluster) awaitOneReplica(t *testing.T, id string) (holder *node) {
	t.Helper()
	all := c.client(t)
	await(t, "the deployment has one replica", time.Minute, func() error {
		d, err := all.Deployment(t.Context(), id)
		if err != nil {
			return err
		}
		if found := c.containers(t, "kontiki.deployment="+id); len(d.Instances) != 1 || len(found) != 1 {
			return fmt.Errorf("the instances are %+v and the containers %v", d.Instances, found)
		}
		holder = c.node(d.Instances[0].Node)
		return nil
	})
	return holder
}

func TestBenchRestartSingleNode(t *testing.T) {
	kontiki, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	m := dockertest.NewMachine(t, "n1")
	m.Copy(t, kontiki, "/usr/local/bin/kontiki")
	m.Copy(t, "../packaging/tarball.service", "/etc/systemd/system/kontiki.service")
	m.Run(t, "kontiki init --data /var/lib/kontiki --node n1; systemctl start kontiki")
	awaitReady(t, m)
	m.Run(t, "mkdir site; echo ahoy > site/index.html; kontiki deploy site --project hello")
	load := startRequests(t, "hello", []string{m.Address + ":7480"}, http.MethodGet)
	for range 4 {
		m.Run(t, "systemctl restart kontiki")
		awaitReady(t, m)
		load.awaitMore(t)
	}
	load.report(t, "systemctl restart of a single node, 4 times")
	m.Run(t, "systemctl stop kontiki; curl -sm 5 http://127.0.0.1:7480/ || test $? = 7") // a stopped node refuses connections
}

func TestBenchRestartInCluster(t *testing.T) {
	c := startCluster(t, 3, withDefaults(3))
	shop, _ := c.deployOne(t, "", "shop", c.slowImage(t, ""))
	holder := c.awaitOneReplica(t, shop.ID)
	load := startRequests(t, "shop", ingressAddrs(c.others(holder)), http.MethodGet, http.MethodPost)
	for range 4 {
		holder.stop(t)
		holder.start(t)
		c.awaitReady(t, holder)
		load.awaitMore(t)
	}
	load.report(t, "Graceful restart of the node with the only replica, 4 times; GET and POST through the other nodes")
}

func TestBenchNodeDeath(t *testing.T) {
	c := startCluster(t, 3, withDefaults(3))
	shop, _ := c.deployOne(t, "", "shop", c.slowImage(t, ""))
	var took []time.Duration
	for range 5 {
		holder := c.awaitOneReplica(t, shop.ID)
		load := startRequests(t, "shop", ingressAddrs(c.others(holder)), http.MethodGet)
		began := time.Now()
		holder.kill(t)
		took = append(took, awaitPage(t, c.others(holder)[0], "shop", "kept", began))
		load.finish(t)
		holder.start(t)
		c.awaitReady(t, holder)
		c.awaitMembers(t)
	}
	header("Node killed → its stateless replica serves elsewhere, default settings; no GET may fail", "p50", "max", "times", "target")
	benchRow(t, took, 8*time.Second)
	atMost(t, "the longest", slices.Max(took), 8*time.Second)
}

func TestBenchFrozenNode(t *testing.T) {
	guide, err := os.ReadFile("../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 3, withDefaults(3))
	c.ends(t, c.image(t, "shop", c.slowImage(t, ""), api.Spec{Replicas: ptr(fsm.Replicas(2)), Health: quick()}), fsm.StatusActive)
	proxy := startHAProxy(t, backendIn(t, guide), "", c.nodes...)
	load := startRequests(t, "shop", []string{proxy.ingress}, http.MethodGet)
	for _, n := range c.nodes {
		n.pause(t)
		time.Sleep(8 * time.Second) // the length of the outage
		n.resume(t)
		c.awaitMembers(t)
		proxy.awaitUp(t, len(c.nodes))
	}
	load.report(t, "Each node frozen for 8 s behind the manual's HAProxy setup, two replicas")
}

func TestBenchFailoverWithSites(t *testing.T) {
	l := startLoaded(t, 1000, options{})
	l.deploy = deploySite(t)
	l.round(t, "first")
	var took []time.Duration
	for i := range 5 {
		took = append(took, l.failover(t, fmt.Sprint("after-", i)))
	}
	header(fmt.Sprintf("Leader killed → next acknowledged write, right after deploying %d sites", len(l.projects)), "p50", "max", "times", "target p50")
	benchRow(t, took, 500*time.Millisecond)
}
