package deploy

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// An image without a port does not replace a deployment that serves users. A worker that fails at startup never becomes
// active.
func TestSystemImagesWithoutPort(t *testing.T) {
	c := noRetries.Use(t, "shop", "worker")
	bare := func(version string, cmd ...string) string {
		name := "kontiki-systemtest/bare-" + strings.ToLower(c.ID[len(c.ID)-8:]) + ":" + version
		dockertest.Load(t, "", dockertest.Image{Tag: name, Cmd: cmd, Labels: map[string]string{"of": name}})
		return name
	}
	works, crashes := bare("works", "sleep"), bare("crashes", "crash", "2", "no configuration")

	c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	for _, image := range []string{works, crashes} {
		d := c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{}), fsm.StatusFailed)
		if d.Failure.Code != errs.Invalid || !strings.Contains(d.Failure.Hint, "port: ") {
			t.Errorf("%s failed by %+v", image, d.Failure)
		}
		c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	}
	crowded := api.Spec{Replicas: new(fsm.Replicas(len(c.Nodes) + 1))}
	if d := c.AwaitStatus(t, c.DeployImage(t, "shop", works, crowded), fsm.StatusFailed); d.Failure.Code != errs.Invalid {
		t.Errorf("with more replicas than nodes, the deployment failed with %+v", d.Failure)
	}

	if d := c.AwaitStatus(t, c.DeployImage(t, "worker", crashes, api.Spec{}), fsm.StatusFailed); d.Failure.Code != errs.Unhealthy ||
		!strings.Contains(d.Failure.Message, "no configuration") {
		t.Errorf("the worker failed by %+v", d.Failure)
	}
	if d := c.AwaitStatus(t, c.DeployImage(t, "worker", works, api.Spec{}), fsm.StatusActive); d.Listens() {
		t.Errorf("the worker is at %+v", d.Instances)
	}
	if d := c.AwaitStatus(t, c.DeployImage(t, "worker", works, crowded), fsm.StatusActive); d.Listens() || len(d.Instances) <= len(c.Nodes) {
		t.Errorf("with more replicas than nodes, the worker is at %+v", d.Instances)
	}
}
