//go:build faults

package deploy

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// servedElsewhere returns an error unless a deployment has the given number of healthy replicas on nodes other than
// not.
func servedElsewhere(t testing.TB, c *harness.Cluster, all *client.Client, id string, replicas int, not *harness.Node) error {
	d, err := all.Deployment(t.Context(), id)
	if err != nil {
		return err
	}
	well := 0
	for _, i := range d.Instances {
		if i.Node != not.Name && i.Status == fsm.HealthHealthy {
			well++
		}
	}
	if well != replicas {
		return fmt.Errorf("it has %+v", d.Instances)
	}
	return nil
}

// holdsBlob returns an error unless a node has a site's blobs.
func holdsBlob(n *harness.Node, d fsm.Deployment) error {
	for _, digest := range []string{d.Artifact.Content, d.Artifact.Manifest} {
		if _, err := os.Stat(blobFile(n, digest)); err != nil {
			return err
		}
	}
	return nil
}

// When a node is lost, its replicas are rescheduled, its blobs are copied, and an alert is raised. No request fails.
// When the node returns, the number of replicas and containers is the same as before.
func TestNodeLossAndRecovery(t *testing.T) {
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"node_away": "1s", "node_lost": "2s"}})
	image := c.SlowImage(t, "")
	shop := c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{Replicas: new(fsm.Replicas(2)), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	blog := c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	users := []*harness.Prober{harness.Probe(t, c, "shop", 2, 20*time.Millisecond), harness.Probe(t, c, "blog", 2, 20*time.Millisecond)}
	users[0].Allow("kept")
	users[1].Allow("blog")
	lost := c.Leader(t) // prefer the leader if it has a replica, to also force an election
	if !shop.Serves(lost.Name) {
		lost = c.Node(shop.Instances[0].Node)
	}
	lost.Kill(t)
	rest := c.Client(t, c.Others(lost)...)
	harness.Await(t, "the replica of the lost node elsewhere", 60*time.Second, func() error { return servedElsewhere(t, c, rest, shop.ID, 2, lost) })
	harness.Await(t, "the operator to be told", 30*time.Second, func() error {
		h, err := rest.MonitoringHealth(t.Context())
		if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool { return a.Kind == "node_lost" && a.Object == lost.Name }) {
			err = fmt.Errorf("there is %+v", h.Alerts)
		}
		return err
	})
	for _, n := range c.Others(lost) {
		harness.Await(t, "what the site is made of on node "+n.Name, 30*time.Second, func() error { return holdsBlob(n, blog) })
	}
	lost.Start(t)
	c.AwaitReady(t, lost)
	c.AwaitMembers(t)
	harness.Await(t, "as many replicas as before", 60*time.Second, func() error {
		d, err := c.Client(t).Deployment(t.Context(), shop.ID)
		if err != nil {
			return err
		}
		if found := c.Containers(t, "kontiki.deployment="+shop.ID); len(d.Instances) != 2 || len(found) != 2 {
			return fmt.Errorf("there are %+v and containers %v", d.Instances, found)
		}
		return nil
	})
	for _, u := range users {
		t.Logf("%d requests of %s", u.Check(t), u.Host)
	}
	c.AwaitEqual(t)
}
