package systemtest

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// An image without a port does not replace a deployment that serves users. A worker that fails at startup never becomes
// active.
func TestSystemImagesWithoutPort(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: machine[:1], settings: map[string]any{"max_attempts": 1}})
	bare := func(version string, cmd ...string) string {
		name := "kontiki-systemtest/bare-" + strings.ToLower(c.id[len(c.id)-8:]) + ":" + version
		dockertest.Load(t, "", dockertest.Image{Tag: name, Cmd: cmd, Labels: map[string]string{"of": name}})
		return name
	}
	works, crashes := bare("works", "sleep"), bare("crashes", "crash", "2", "no configuration")

	c.ends(t, c.image(t, "shop", appImage(t, "v1"), api.Spec{Health: quick()}), fsm.StatusActive)
	for _, image := range []string{works, crashes} {
		d := c.ends(t, c.image(t, "shop", image, api.Spec{}), fsm.StatusFailed)
		if d.Failure.Code != errs.Invalid || !strings.Contains(d.Failure.Hint, "port: ") {
			t.Errorf("%s failed by %+v", image, d.Failure)
		}
		c.serves(t, host("shop"), "/", "v1")
	}

	if d := c.ends(t, c.image(t, "worker", crashes, api.Spec{}), fsm.StatusFailed); d.Failure.Code != errs.Unhealthy ||
		!strings.Contains(d.Failure.Message, "no configuration") {
		t.Errorf("the worker failed by %+v", d.Failure)
	}
	if d := c.ends(t, c.image(t, "worker", works, api.Spec{}), fsm.StatusActive); d.Listens() {
		t.Errorf("the worker is at %+v", d.Instances)
	}
}
