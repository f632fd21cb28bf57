//go:build bench

package bench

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
	"kontiki/systemtest/harness"
)

// reportRequests finishes the load and prints its results. The target is that no request fails.
func reportRequests(t *testing.T, l *harness.RequestLoad, title string) {
	t.Helper()
	l.Finish(t)
	header(title, "requests", "failed", "slowest", "target failed")
	row(l.Done, len(l.Failures), l.Slowest.Round(time.Millisecond), 0)
}

func ingressAddrs(nodes []*harness.Node) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.IngressAddr)
	}
	return addrs
}

// awaitOneReplica waits until a deployment has exactly one replica, and returns its node.
func awaitOneReplica(t *testing.T, c *harness.Cluster, id string) (holder *harness.Node) {
	t.Helper()
	all := c.Client(t)
	harness.Await(t, "the deployment has one replica", time.Minute, func() error {
		d, err := all.Deployment(t.Context(), id)
		if err != nil {
			return err
		}
		if found := c.Containers(t, "kontiki.deployment="+id); len(d.Instances) != 1 || len(found) != 1 {
			return fmt.Errorf("the instances are %+v and the containers %v", d.Instances, found)
		}
		holder = c.Node(d.Instances[0].Node)
		return nil
	})
	return holder
}

func TestBenchRestartSingleNode(t *testing.T) {
	kontiki, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	m := dockertest.NewMachine(t, "n1")
	m.Copy(t, kontiki, "/usr/local/bin/kontiki")
	m.Copy(t, "../../packaging/tarball.service", "/etc/systemd/system/kontiki.service")
	m.Run(t, "kontiki init --data /var/lib/kontiki --node n1; systemctl start kontiki")
	harness.AwaitMachineReady(t, m)
	m.Run(t, "mkdir site; echo ahoy > site/index.html; kontiki deploy site --project hello")
	load := harness.StartRequests(t, "hello", []string{m.Address + ":7480"}, http.MethodGet)
	for range 4 {
		m.Run(t, "systemctl restart kontiki")
		harness.AwaitMachineReady(t, m)
		load.AwaitMore(t)
	}
	reportRequests(t, load, "systemctl restart of a single node, 4 times")
	m.Run(t, "systemctl stop kontiki; curl -sm 5 http://127.0.0.1:7480/ || test $? = 7") // a stopped node refuses connections
}

func TestBenchRestartInCluster(t *testing.T) {
	c := harness.StartCluster(t, 3, withDefaults(3))
	shop, _ := c.DeployOne(t, "", "shop", c.SlowImage(t, ""))
	holder := awaitOneReplica(t, c, shop.ID)
	load := harness.StartRequests(t, "shop", ingressAddrs(c.Others(holder)), http.MethodGet, http.MethodPost)
	for range 4 {
		holder.Stop(t)
		holder.Start(t)
		c.AwaitReady(t, holder)
		load.AwaitMore(t)
	}
	reportRequests(t, load, "Graceful restart of the node with the only replica, 4 times; GET and POST through the other nodes")
}

func TestBenchNodeDeath(t *testing.T) {
	c := harness.StartCluster(t, 3, withDefaults(3))
	shop, _ := c.DeployOne(t, "", "shop", c.SlowImage(t, ""))
	var took []time.Duration
	for range 5 {
		holder := awaitOneReplica(t, c, shop.ID)
		load := harness.StartRequests(t, "shop", ingressAddrs(c.Others(holder)), http.MethodGet)
		began := time.Now()
		holder.Kill(t)
		took = append(took, harness.AwaitPage(t, c.Others(holder)[0], "shop", "kept", began))
		load.Finish(t)
		holder.Start(t)
		c.AwaitReady(t, holder)
		c.AwaitMembers(t)
	}
	header("Node killed → its stateless replica serves elsewhere, default settings; no GET may fail", "p50", "max", "times", "target")
	benchRow(t, took, 8*time.Second)
	atMost(t, "the longest", slices.Max(took), 8*time.Second)
}

func TestBenchFrozenNode(t *testing.T) {
	guide, err := os.ReadFile("../../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, 3, withDefaults(3))
	c.AwaitStatus(t, c.DeployImage(t, "shop", c.SlowImage(t, ""), api.Spec{Replicas: new(fsm.Replicas(2)), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	proxy := harness.StartHAProxy(t, harness.BackendIn(t, guide), "", c.Nodes...)
	load := harness.StartRequests(t, "shop", []string{proxy.IngressAddr}, http.MethodGet)
	for _, n := range c.Nodes {
		n.Pause(t)
		time.Sleep(8 * time.Second) // the length of the outage
		n.Resume(t)
		c.AwaitMembers(t)
		proxy.AwaitUp(t, len(c.Nodes))
	}
	reportRequests(t, load, "Each node frozen for 8 s behind the manual's HAProxy setup, two replicas")
}

func TestBenchFailoverWithSites(t *testing.T) {
	l := harness.StartLoaded(t, 1000, harness.Options{})
	l.Deploy = harness.DeploySite(t)
	l.Round(t, "first")
	var took []time.Duration
	for i := range 5 {
		took = append(took, measureFailover(t, l.Cluster, fmt.Sprint("after-", i)))
	}
	header(fmt.Sprintf("Leader killed → next acknowledged write, right after deploying %d sites", len(l.Projects)), "p50", "max", "times", "target p50")
	benchRow(t, took, 500*time.Millisecond)
}
