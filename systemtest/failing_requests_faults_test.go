//go:build faults

package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// An application passes its health check while its users' requests fail. The project is unhealthy until a request
// succeeds, and its container is left alone.
func TestFailingRequestsMakeAProjectUnhealthy(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: machine[:1]})
	n, health := c.nodes[0], quick()
	health.Path = ptr("/env")
	d := c.ends(t, c.image(t, "app", appImage(t, "one"), api.Spec{Health: health}), fsm.StatusActive)
	if _, err := get(n, host("app"), "/sicken"); err != nil {
		t.Fatal(err)
	}
	all := c.client(t)
	requestUntil := func(path string, status fsm.HealthStatus, reason string) {
		await(t, "the project is "+string(status), 90*time.Second, func() error {
			_, failed := get(n, host("app"), path)
			p, err := all.Project(t.Context(), "app")
			if err == nil && (p.Health.Status != status || !strings.Contains(p.Health.Reason, reason)) {
				err = fmt.Errorf("its health is %+v; the last request: %v", p.Health, failed)
			}
			return err
		})
	}
	requestUntil("/", fsm.HealthUnhealthy, "requests are failing: the application responds with status 500")
	if out := c.kontiki(t, n, "status", "app"); !strings.Contains(out, "requests are failing") {
		t.Errorf("kontiki status printed\n%s", out)
	}
	requestUntil("/env", fsm.HealthHealthy, "")
	if _, err := get(n, host("app"), "/"); err == nil {
		t.Errorf("the container of deployment %s was restarted", d.ID)
	}
}
