//go:build faults

package deploy

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// An application passes its health check while its users' requests fail. The project is unhealthy until a request
// succeeds, and its container is left alone.
func TestFailingRequestsMakeAProjectUnhealthy(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	n, health := c.Nodes[0], harness.QuickHealthCheck()
	health.Path = new("/env")
	d := c.AwaitStatus(t, c.DeployImage(t, "app", harness.AppImage(t, "one"), api.Spec{Health: health}), fsm.StatusActive)
	if _, err := harness.Get(n, harness.Host("app"), "/sicken"); err != nil {
		t.Fatal(err)
	}
	all := c.Client(t)
	requestUntil := func(path string, status fsm.HealthStatus, reason string) {
		harness.Await(t, "the project is "+string(status), 90*time.Second, func() error {
			_, failed := harness.Get(n, harness.Host("app"), path)
			p, err := all.Project(t.Context(), "app")
			if err == nil && (p.Health.Status != status || !strings.Contains(p.Health.Reason, reason)) {
				err = fmt.Errorf("its health is %+v; the last request: %v", p.Health, failed)
			}
			return err
		})
	}
	requestUntil("/", fsm.HealthUnhealthy, "requests are failing: the application responds with status 500")
	if out := c.CLI(t, n, "status", "app"); !strings.Contains(out, "requests are failing") {
		t.Errorf("kontiki status printed\n%s", out)
	}
	requestUntil("/env", fsm.HealthHealthy, "")
	if _, err := harness.Get(n, harness.Host("app"), "/"); err == nil {
		t.Errorf("the container of deployment %s was restarted", d.ID)
	}
}
