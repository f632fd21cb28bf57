package deploy

import (
	"fmt"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A superseded deployment whose node is drained starts on another node's engine, which fetches the image first. When
// that node is drained too, the container moves back before it is stopped.
func TestSystemOnDemandStartOnAnotherEngine(t *testing.T) {
	t.Parallel()
	one, two := dockertest.Start(t), dockertest.Start(t)
	c := harness.StartCluster(t, 2, harness.Options{Engines: []string{one.Host, two.Host}})
	name := harness.AppImage(t, "one", one.Host)
	spec := func(version string) api.Spec {
		return api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}, StopGrace: new(fsm.Millis(2000))}
	}
	first := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v1")), fsm.StatusActive)
	c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v2")), fsm.StatusActive)
	all, own := c.Client(t), "d1--"+harness.Host("shop")
	drain := func(id string) {
		t.Helper()
		if _, err := all.Drain(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		harness.Await(t, id+" is drained", 60*time.Second, func() error {
			p, err := all.DrainPlan(t.Context(), id)
			if err == nil && p.Drain != fsm.NodeDrained {
				err = fmt.Errorf("it is %s, and serves %+v", p.State, p.Moves)
			}
			return err
		})
	}
	ran := first.Instances[0].Node
	other := c.Others(c.Node(ran))[0].Name
	drain(ran)
	c.AwaitServing(t, own, "/", "v1")
	servedBy(t, c, first.ID, other)
	if _, err := all.Undrain(t.Context(), ran); err != nil {
		t.Fatal(err)
	}
	drain(other)
	c.AwaitServing(t, own, "/", "v1")
	servedBy(t, c, first.ID, ran)
	c.AwaitServing(t, harness.Host("shop"), "/", "v2")
	c.AwaitEqual(t)
}

// servedBy fails the test unless a replaced version is served on demand by one node only.
func servedBy(t *testing.T, c *harness.Cluster, id, node string) {
	t.Helper()
	d, err := c.Client(t).Deployment(t.Context(), id)
	if err != nil || !d.OnDemand() || len(d.Instances) != 1 || d.Instances[0].Node != node {
		t.Errorf("it serves on %+v, should on %s, %v", d.Instances, node, err)
	}
}

// A superseded site is served at its own host even if the only node that had it is lost. Another node recreates it on
// the first request and keeps it.
func TestSystemOnDemandSiteAfterNodeLoss(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Settings: map[string]any{"node_away": "30s", "full_pass": "2s"}})
	alone := api.Deploy{Spec: api.Spec{Replicas: new(fsm.Replicas(1))}}
	first := c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "one"), alone), fsm.StatusActive)
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "two"), alone), fsm.StatusActive)
	own := "d1--" + harness.Host("blog")
	c.AwaitServing(t, own, "/", "one")
	lost := c.Node(first.Instances[0].Node)
	c.SetNodeTimeouts(t, "1s", "2s")
	lost.Kill(t)
	rest := c.Others(lost)
	for _, n := range rest {
		harness.Await(t, "node "+n.Name+" serves the replaced site", 60*time.Second, func() error {
			got, err := harness.Get(n, own, "/")
			if err == nil && got != "one" {
				err = fmt.Errorf("answers %q", got)
			}
			return err
		})
	}
	all := c.Client(t, rest...)
	now, err := all.Deployment(t.Context(), first.ID)
	if err != nil || now.OnDemand() || len(now.Instances) != 2 || !now.Serves(lost.Name) {
		t.Fatalf("it is to stay, and is %+v, %v", now, err)
	}
	c.SetNodeTimeouts(t, "30s", "30s") // a node that stalls must keep its replicas
	lost.Start(t)
	c.AwaitReady(t, lost)
	c.AwaitMembers(t)
	c.AwaitServing(t, own, "/", "one")
	c.AwaitServing(t, harness.Host("blog"), "/", "two")
	repairs, err := c.AllRepairs(t)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range repairs {
		if r.Deployment == first.ID && r.Object != "" {
			t.Errorf("what is well is mended: %+v", r)
		}
	}
	c.AwaitEqual(t)
}
