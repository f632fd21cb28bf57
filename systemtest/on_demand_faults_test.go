//go:build faults

package systemtest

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
)

// A request to a superseded deployment's own host, through any node, restarts its container, even if the leader is
// killed right after committing that. The container stops when idle. The project's users are not affected.
func TestSystemSupersededContainerStartsOnDemand(t *testing.T) {
	t.Parallel()
	shared := t.TempDir() // shared by the nodes, so that only one of them is killed
	c := startCluster(t, 3, options{engines: machine, settings: map[string]any{"wanted_idle": "15s"}, env: func(*node) []string {
		return []string{"KONTIKI_FAULT=ingress.want.after=kill", "KONTIKI_FAULT_DIR=" + shared}
	}})
	name := appImage(t, "one")
	spec := func(version string, replicas fsm.Replicas) api.Spec {
		return api.Spec{Replicas: &replicas, Health: quick(), Env: map[string]string{"VERSION": version}, StopGrace: ptr(fsm.Millis(5000))}
	}
	c.ends(t, c.image(t, "shop", name, spec("v1", 1)), fsm.StatusActive)
	second := c.ends(t, c.image(t, "shop", name, spec("v2", fsm.ReplicasAll)), fsm.StatusActive)
	c.gone(t, second.Replaced)
	first, err := c.client(t).Deployment(t.Context(), second.Replaced)
	if err != nil {
		t.Fatal(err)
	}
	own := "d1--" + host("shop")
	users := probe(t, c, "shop", 4, 50*time.Millisecond)
	users.allow("v2")

	leader := c.leader(t)
	if got, err := get(leader, own, "/"); err == nil {
		t.Fatalf("the leader answers %q, and was to be killed", got)
	}
	leader.awaitEnd(t, 10*time.Second)
	if fired, _ := filepath.Glob(filepath.Join(shared, "*.fired")); len(fired) != 1 {
		t.Fatalf("fired %v", fired)
	}
	await(t, "the container is restarted under any leader", 30*time.Second, func() error {
		if found := c.containers(t, "kontiki.deployment="+first.ID); len(found) != 1 {
			return fmt.Errorf("there are %v", found)
		}
		return nil
	})
	leader.start(t)
	c.awaitReady(t, leader)
	c.awaitMembers(t)
	c.serves(t, own, "/", "v1")
	if body, err := long(t, c.nodes[0], own, 20*time.Second); err != nil || !bytes.Contains(body, []byte("two")) {
		t.Errorf("a request that takes longer than that: %q, %v", body, err)
	}
	c.serves(t, own, "/", "v1")
	now, err := c.client(t).Deployment(t.Context(), first.ID)
	replicas := 1
	if len(now.Instances) > 1 && now.Serves(leader.name) {
		replicas = 2 // the killed leader had the first order, and completed it after another node had replaced it
	}
	if err != nil || now.Status != fsm.StatusSuperseded || !now.OnDemand() || len(now.Instances) != replicas || len(now.Events) != len(first.Events) || now.FinishedAt != first.FinishedAt {
		t.Errorf("it is %+v, %v", now, err)
	}
	c.gone(t, first.ID)
	began := time.Now()
	c.serves(t, own, "/", "v1")
	t.Logf("it answers again after %s", time.Since(began).Round(time.Millisecond))
	if p, err := c.client(t).Project(t.Context(), "shop"); err != nil || p.Active != second.ID || p.Health.Status != fsm.HealthHealthy {
		t.Errorf("the project is %+v, %v", p, err)
	}
	users.check(t)
	c.gone(t, first.ID)
	c.awaitEqual(t)
}

// long sends a request that takes the given time, and returns the response.
func long(t *testing.T, n *node, host string, takes time.Duration) ([]byte, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), takes+slack*20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s/stream?ms=%d", n.ingress, takes.Milliseconds()), nil)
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
