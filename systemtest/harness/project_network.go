package harness

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// LinkedCluster is a cluster that runs the projects web, db and stranger on every node. Only web and db link to each other.
type LinkedCluster struct {
	*Cluster
	Hosts   []*dockertest.Namespace // by node
	Engines []string
	App     string
}

const (
	DatabasePort  = 5432 // no spec or image declares it
	PublishedPort = 15432
	CallTimeout   = Slack * 5 * time.Second
)

var EmbeddedDNS = netip.MustParseAddr("127.0.0.11")

func (c *LinkedCluster) Deploy(t *testing.T, project string, n fsm.Network) fsm.Deployment {
	t.Helper()
	n.Private = true
	return c.DeployImage(t, project, c.App, api.Spec{Replicas: AllReplicas(), Health: QuickHealthCheck(), StopGrace: new(fsm.Millis(500)), Network: &n})
}

// DeployDB deploys db, and starts a server in each container that responds with the node and the deployment's number.
func (c *LinkedCluster) DeployDB(t *testing.T) {
	t.Helper()
	d := c.AwaitStatus(t, c.Deploy(t, "db", fsm.Network{Links: []string{"web"}, Ports: []fsm.PublishedPort{
		{Port: PublishedPort, Target: DatabasePort, Protocol: fsm.TCP}, {Port: PublishedPort, Target: DatabasePort, Protocol: fsm.UDP}}}), fsm.StatusActive)
	for i, n := range c.Nodes {
		c.Inside(t, i, "db").Serve(t, DatabasePort, fmt.Sprintf("%s#%d", n.Name, d.Number))
	}
}

// Inside returns the network namespace of a project's live container on the ith node.
func (c *LinkedCluster) Inside(t *testing.T, i int, project string) *dockertest.Namespace {
	t.Helper()
	p, err := c.Client(t).Project(t.Context(), project)
	if err != nil {
		t.Fatal(err)
	}
	return dockertest.NamespaceOf(t, c.Engines[i], c.Container(t, i, "kontiki.deployment="+p.Active).ID)
}

// Owned returns the ith node's containers that have a label, given as key=value.
func (c *LinkedCluster) Owned(t *testing.T, i int, label string) []dockertest.Container {
	key, value, _ := strings.Cut(label, "=")
	return slices.DeleteFunc(dockertest.ListAll(t, c.Engines[i]).Containers, func(x dockertest.Container) bool {
		return x.Labels["kontiki.node"] != c.Nodes[i].Name || x.Labels[key] != value
	})
}

// Container waits until the ith node has exactly one container with the label, and that is running.
func (c *LinkedCluster) Container(t *testing.T, i int, label string) (found dockertest.Container) {
	t.Helper()
	Await(t, "one container with "+label+" runs", 30*time.Second, func() error {
		all := c.Owned(t, i, label)
		if len(all) != 1 || all[0].State != "running" {
			return fmt.Errorf("there are %+v", all)
		}
		found = all[0]
		return nil
	})
	return found
}

func (c *LinkedCluster) Resolve(t *testing.T, from *dockertest.Namespace, name string) (at netip.AddrPort) {
	t.Helper()
	Await(t, name+" resolves", 10*time.Second, func() error {
		addr, err := from.Lookup("udp", EmbeddedDNS, name)
		at = netip.AddrPortFrom(addr, DatabasePort)
		return err
	})
	return at
}

// Connect opens connections until one reaches the named server, and returns it.
func Connect(t *testing.T, from *dockertest.Namespace, protocol string, to netip.AddrPort, server string) (conn dockertest.Conn) {
	t.Helper()
	Await(t, fmt.Sprintf("%s to %s reaches %s", protocol, to, server), 15*time.Second, func() (err error) {
		if conn, err = from.Dial(protocol, to, 3*time.Second); err != nil {
			return err
		}
		name, _, err := conn.Call(8000)
		if err != nil || name != server {
			return errors.Join(fmt.Errorf("it reached %q", name), err, conn.Close())
		}
		return nil
	})
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (c *LinkedCluster) AwaitAlert(t *testing.T, kind string, words ...string) {
	t.Helper()
	Await(t, "the alert "+kind+" fires", 30*time.Second, func() error {
		alerts, err := c.Client(t).Alerts(t.Context(), client.AlertFilter{})
		for _, a := range alerts.Items {
			if a.Kind == kind && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(a.Message, w) }) {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("there are %+v", alerts.Items), err)
	})
}
