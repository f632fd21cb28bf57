package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// hasObjects returns a node's application and site containers on the default engine.
func hasObjects(t testing.TB, c *harness.Cluster, n *harness.Node) []string {
	t.Helper()
	return dockertest.Containers(t, "", "kontiki.cluster="+c.ID, "kontiki.node="+n.Name)
}

// servesOn waits until the CLI reports that a project is served on count nodes.
func servesOn(t *testing.T, c *harness.Cluster, through *harness.Node, project, count string) {
	t.Helper()
	harness.Await(t, project+" on "+count+" nodes", 60*time.Second, func() error {
		if said := c.CLI(t, through, "status", project); !strings.Contains(said, "on "+count+" nodes") {
			return fmt.Errorf("status says %s", said)
		}
		return nil
	})
}

// One node is removed while lost and one while serving. For the lost node, the response includes a command that removes
// its containers. The serving node removes its own containers and lists the remaining volumes. No request fails.
func TestSystemRemovedNodeLeavesNoContainer(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: harness.SlowNodeAway})
	image := c.SlowImage(t, "")
	c.AwaitStatus(t, c.DeployImage(t, "all", image, api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	shop := c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}), fsm.StatusActive)
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}), fsm.StatusActive)
	leaving := c.Node(shop.Instances[0].Node)
	lost, last := c.Others(leaving)[0], c.Others(leaving)[1]

	c.SetNodeTimeouts(t, "1s", "2s")
	lost.Kill(t)
	c.AwaitState(t, lost, fsm.NodeLost)
	said := c.CLI(t, last, "peers", "remove", lost.Name, "--yes")
	cleanup := "kontiki node cleanup --cluster " + c.ID + " --node " + lost.Name
	if !strings.Contains(said, cleanup) {
		t.Fatalf("the answer names no command that cleans up there: %s", said)
	}
	if found := hasObjects(t, c, lost); len(found) < 2 {
		t.Fatalf("of a node that was killed there are only %v", found)
	}
	args := append(strings.Fields(cleanup)[1:], lost.Engine[2:]...) // the test engine may have a different address
	if out, err := lost.Command(t, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "--yes") || len(hasObjects(t, c, lost)) == 0 {
		t.Errorf("it does not ask: %s, %v", out, err)
	}
	lost.Run(t, append(args, "--yes")...)
	if found := hasObjects(t, c, lost); len(found) > 0 {
		t.Errorf("when it has been cleaned up there are still %v", found)
	}

	c.Nodes = c.Others(lost)
	c.SetNodeTimeouts(t, "30s", "30s") // the next node must be removed while it is reachable
	c.AwaitMembers(t)
	servesOn(t, c, last, "all", "2 of 2")
	users := harness.Probe(t, c, "all", 2, 10*time.Millisecond)
	users.SetAttempts(3)
	users.Allow("kept")
	said = c.CLI(t, last, "peers", "remove", leaving.Name, "--yes")
	if !strings.Contains(said, "volume data of project shop stays") || strings.Contains(said, "cleanup") {
		t.Errorf("the command says %s", said)
	}
	if s := leaving.AwaitEnd(t, 60*time.Second); s.ExitCode() != 5 {
		t.Errorf("the removed node ended with %s", s)
	}
	if found := hasObjects(t, c, leaving); len(found) > 0 {
		t.Errorf("the node that was removed has left %v", found)
	}
	c.Nodes = c.Others(leaving)
	t.Logf("%d requests", users.Check(t))
	servesOn(t, c, last, "all", "1 of 1")
	checkVolumes(t, c, leaving)
}

// checkVolumes fails the test unless a removed node's volume is still there and can be deleted.
func checkVolumes(t *testing.T, c *harness.Cluster, gone *harness.Node) {
	t.Helper()
	for _, want := range []int{1, 0} {
		var found struct{ Engines []api.PeerRemoval }
		out := gone.Run(t, "node", "cleanup", "--data", gone.Data(), "--volumes", "--yes", "--json")
		if err := json.Unmarshal(out, &found); err != nil || len(found.Engines) != 1 || len(found.Engines[0].Volumes) != want {
			t.Errorf("there should be %d volumes: %s, %v", want, out, err)
		}
	}
}

// A node is restarted without Docker. Its containers are removed, and another node serves their project. That node is then
// restarted with another address of the same engine, and keeps its containers.
func TestSystemNodeChangesEngine(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine[:2]})
	image := c.SlowImage(t, "")
	shop, _ := c.DeployOne(t, "", "shop", image)
	changed := c.Node(shop.Instances[0].Node)
	other := c.Others(changed)[0]
	changed.Stop(t)
	changed.Engine = []string{"--engine", "embedded"}
	changed.Start(t)
	c.AwaitReady(t, changed)
	servesOn(t, c, other, "shop", "1 of 1")
	harness.Await(t, "the node has nothing on the engine that it has left", 30*time.Second, func() error {
		if found := hasObjects(t, c, changed); len(found) > 0 {
			return fmt.Errorf("there are %v", found)
		}
		return nil
	})
	harness.Await(t, "only one node is said to serve it", 60*time.Second, func() error {
		now, err := c.Client(t).Deployment(t.Context(), shop.ID)
		if err == nil && (len(now.Instances) != 1 || now.Instances[0].Node != other.Name) {
			err = fmt.Errorf("it is served by %+v", now.Instances)
		}
		return err
	})
	c.AwaitServing(t, harness.Host("shop"), "/", "kept")

	before := hasObjects(t, c, other)
	other.Stop(t)
	other.Engine = []string{"--engine", "docker", "--docker-host", dockertest.Record(t, "").Host}
	other.Start(t)
	c.AwaitReady(t, other)
	harness.Await(t, "the node has made sure that the engine is the same", 30*time.Second, func() error {
		b, err := os.ReadFile(other.Data("engines.json"))
		if err == nil && strings.Contains(string(b), "left") {
			err = fmt.Errorf("it says %s", b)
		}
		return err
	})
	if after := hasObjects(t, c, other); len(before) != 1 || fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("it had %v and has %v", before, after)
	}
	c.AwaitServing(t, harness.Host("shop"), "/", "kept")
}
