//go:build faults

package deploy

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A request to a superseded deployment's own host, through any node, restarts its container, even if the leader is
// killed right after committing that. The container stops when idle. The project's users are not affected.
func TestSystemSupersededContainerStartsOnDemand(t *testing.T) {
	t.Parallel()
	shared := t.TempDir() // shared by the nodes, so that only one of them is killed
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: map[string]any{"wanted_idle": "15s"}, Env: func(*harness.Node) []string {
		return []string{"KONTIKI_FAULT=ingress.want.after=kill", "KONTIKI_FAULT_DIR=" + shared}
	}})
	name := harness.AppImage(t, "one")
	spec := func(version string, replicas fsm.Replicas) api.Spec {
		return api.Spec{Replicas: &replicas, Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}, StopGrace: new(fsm.Millis(5000))}
	}
	c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v1", 1)), fsm.StatusActive)
	second := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v2", fsm.ReplicasAll)), fsm.StatusActive)
	c.AwaitNoContainers(t, second.Replaced)
	first, err := c.Client(t).Deployment(t.Context(), second.Replaced)
	if err != nil {
		t.Fatal(err)
	}
	own := "d1--" + harness.Host("shop")
	users := harness.Probe(t, c, "shop", 4, 50*time.Millisecond)
	users.Allow("v2")

	leader := c.Leader(t)
	if got, err := harness.Get(leader, own, "/"); err == nil {
		t.Fatalf("the leader answers %q, and was to be killed", got)
	}
	leader.AwaitEnd(t, 10*time.Second)
	if fired, _ := filepath.Glob(filepath.Join(shared, "*.fired")); len(fired) != 1 {
		t.Fatalf("fired %v", fired)
	}
	harness.Await(t, "the container is restarted under any leader", 30*time.Second, func() error {
		if found := c.Containers(t, "kontiki.deployment="+first.ID); len(found) != 1 {
			return fmt.Errorf("there are %v", found)
		}
		return nil
	})
	leader.Start(t)
	c.AwaitReady(t, leader)
	c.AwaitMembers(t)
	c.AwaitServing(t, own, "/", "v1")
	if body, err := long(t, c.Nodes[0], own, 20*time.Second); err != nil || !bytes.Contains(body, []byte("two")) {
		t.Errorf("a request that takes longer than that: %q, %v", body, err)
	}
	c.AwaitServing(t, own, "/", "v1")
	now, err := c.Client(t).Deployment(t.Context(), first.ID)
	replicas := 1
	if len(now.Instances) > 1 && now.Serves(leader.Name) {
		replicas = 2 // the killed leader had the first order, and completed it after another node had replaced it
	}
	if err != nil || now.Status != fsm.StatusSuperseded || !now.OnDemand() || len(now.Instances) != replicas || len(now.Events) != len(first.Events) || now.FinishedAt != first.FinishedAt {
		t.Errorf("it is %+v, %v", now, err)
	}
	c.AwaitNoContainers(t, first.ID)
	began := time.Now()
	c.AwaitServing(t, own, "/", "v1")
	t.Logf("it answers again after %s", time.Since(began).Round(time.Millisecond))
	if p, err := c.Client(t).Project(t.Context(), "shop"); err != nil || p.Active != second.ID || p.Health.Status != fsm.HealthHealthy {
		t.Errorf("the project is %+v, %v", p, err)
	}
	users.Check(t)
	c.AwaitNoContainers(t, first.ID)
	c.AwaitEqual(t)
}

// long sends a request that takes the given time, and returns the response.
func long(t *testing.T, n *harness.Node, host string, takes time.Duration) ([]byte, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), takes+harness.Slack*20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/stream?ms=%d", n.IngressAddr, takes.Milliseconds()), nil)
	if err != nil {
		return nil, err
	}
	req.Host = host
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	return io.ReadAll(res.Body)
}
