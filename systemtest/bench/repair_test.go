//go:build bench

package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// benchRow prints how long something took and checks the target.
func benchRow(t *testing.T, took []time.Duration, target time.Duration) {
	t.Helper()
	slices.Sort(took)
	p50 := took[len(took)/2]
	row(p50.Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), fmt.Sprint(len(took)), target)
	atMost(t, "p50", p50, target)
}

// TestBenchKilledContainer measures how long it takes from a killed container until its project is served again. It kills one
// container of each project, as repeated repairs are delayed.
func TestBenchKilledContainer(t *testing.T) {
	c := harness.StartCluster(t, 3, withDefaults(3))
	image := c.SlowImage(t, "")
	var took []time.Duration
	for i := range 12 {
		project := fmt.Sprintf("shop-%d", i)
		_, name := c.DeployOne(t, "", project, image)
		began := time.Now()
		dockertest.Kill(t, "", name)
		took = append(took, harness.AwaitPage(t, c.Nodes[2], project, "kept", began))
	}
	header("Container killed → served again, one replica of an image that takes 0.3 s to start", "p50", "max", "times", "target p50")
	benchRow(t, took, 1500*time.Millisecond)
}

// TestBenchDeletedCurrent measures how long it takes until a site's deleted current link is back.
func TestBenchDeletedCurrent(t *testing.T) {
	c := harness.StartCluster(t, 3, harness.Options{})
	const sites = 8
	made := map[string]string{}
	for i := range sites {
		d := c.AwaitStatus(t, c.DeployUpload(t, fmt.Sprintf("site-%d", i), harness.Site(t, "first"), api.Deploy{}), fsm.StatusActive)
		made[d.Project] = d.ID
	}
	c.AwaitWatched(t, made)
	var took []time.Duration
	for i := range 3 * sites {
		link := filepath.Join(c.Nodes[i%3].Data(), "static", fmt.Sprintf("site-%d", i/3), "current")
		if err := os.Remove(link); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		harness.Await(t, "current to be back", 30*time.Second, func() error { _, err := os.Readlink(link); return err })
		took = append(took, time.Since(began))
	}
	header("current deleted → there again", "p50", "max", "times", "target p50")
	benchRow(t, took, time.Second)
}

// TestBenchLostNode measures how long it takes until another node serves a project whose only replica was on a killed node.
func TestBenchLostNode(t *testing.T) {
	const grace = 3 * time.Second
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, AutoEngine: true, Settings: map[string]any{"node_away": grace.String(), "node_lost": grace.String()}}) // no early failover
	shop, _ := c.DeployOne(t, "", "shop", c.SlowImage(t, ""))
	var took []time.Duration
	for range 7 {
		d, err := c.Client(t).Deployment(t.Context(), shop.ID)
		if err != nil {
			t.Fatal(err)
		}
		lost := c.Node(d.Instances[0].Node)
		lost.Kill(t)
		began := time.Now()
		took = append(took, harness.AwaitPage(t, c.Others(lost)[0], "shop", "kept", began))
		lost.Start(t)
		c.AwaitReady(t, lost)
		c.AwaitMembers(t)
		harness.Await(t, "one replica, as before", 60*time.Second, func() error {
			d, err := c.Client(t).Deployment(t.Context(), shop.ID)
			if found := c.Containers(t, "kontiki.deployment="+shop.ID); err == nil && (len(d.Instances) != 1 || len(found) != 1) {
				err = fmt.Errorf("there are %+v and containers %v", d.Instances, found)
			}
			return err
		})
	}
	header("Node killed → its only replica serves elsewhere, node_lost "+grace.String(), "p50", "max", "times", "target")
	benchRow(t, took, grace+3*time.Second)
	atMost(t, "the longest", slices.Max(took), grace+3*time.Second)
}
