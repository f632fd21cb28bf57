//go:build faults

package systemtest

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// servedElsewhere returns an error unless a deployment has the given number of healthy replicas on nodes other than
// not.
func (c *cluster) servedElsewhere(t testing.TB, all *client.Client, id string, replicas int, not *node) error {
	d, err := all.Deployment(t.Context(), id)
	if err != nil {
		return err
	}
	well := 0
	for _, i := range d.Instances {
		if i.Node != not.name && i.Status == fsm.HealthHealthy {
			well++
		}
	}
	if well != replicas {
		return fmt.Errorf("it has %+v", d.Instances)
	}
	return nil
}

// holds returns an error unless a node has a site's blobs.
func (n *node) holds(d fsm.Deployment) error {
	for _, digest := range []string{d.Artifact.Content, d.Artifact.Manifest} {
		if _, err := os.Stat(n.blobFile(digest)); err != nil {
			return err
		}
	}
	return nil
}

// When a node is lost, its replicas are rescheduled, its blobs are copied, and an alert is raised. No request fails.
// When the node returns, the number of replicas and containers is the same as before.
func TestNodeLossAndRecovery(t *testing.T) {
	c := startCluster(t, 3, options{engines: machine, settings: map[string]any{"node_away": "1s", "node_lost": "2s"}})
	image := c.slowImage(t, "")
	shop := c.ends(t, c.image(t, "shop", image, api.Spec{Replicas: ptr(fsm.Replicas(2)), Health: quick()}), fsm.StatusActive)
	blog := c.ends(t, c.upload(t, "blog", site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	users := []*prober{probe(t, c, "shop", 2, 20*time.Millisecond), probe(t, c, "blog", 2, 20*time.Millisecond)}
	users[0].allow("kept")
	users[1].allow("blog")
	lost := c.leader(t) // prefer the leader if it has a replica, to also force an election
	if !shop.Serves(lost.name) {
		lost = c.node(shop.Instances[0].Node)
	}
	lost.kill(t)
	rest := c.client(t, c.others(lost)...)
	await(t, "the replica of the lost node elsewhere", 60*time.Second, func() error { return c.servedElsewhere(t, rest, shop.ID, 2, lost) })
	await(t, "the operator to be told", 30*time.Second, func() error {
		h, err := rest.MonitoringHealth(t.Context())
		if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool { return a.Kind == "node_lost" && a.Object == lost.name }) {
			err = fmt.Errorf("there is %+v", h.Alerts)
		}
		return err
	})
	for _, n := range c.others(lost) {
		await(t, "what the site is made of on node "+n.name, 30*time.Second, func() error { return n.holds(blog) })
	}
	lost.start(t)
	c.awaitReady(t, lost)
	c.awaitMembers(t)
	await(t, "as many replicas as before", 60*time.Second, func() error {
		d, err := c.client(t).Deployment(t.Context(), shop.ID)
		if err != nil {
			return err
		}
		if found := c.containers(t, "kontiki.deployment="+shop.ID); len(d.Instances) != 2 || len(found) != 2 {
			return fmt.Errorf("there are %+v and containers %v", d.Instances, found)
		}
		return nil
	})
	for _, u := range users {
		t.Logf("%d requests of %s", u.check(t), u.host)
	}
	c.awaitEqual(t)
}
