//go:build faults

package volume

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A removed node has no trash, so it keeps a container that has a database outside its volumes. The project network is still removed.
func TestARemovedNodeKeepsAContainerWithData(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 2)
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "redis", "kontiki-systemtest/shell")
	}
	c := harness.StartCluster(t, 2, o)
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	harness.ChangeFiles(t, a.Dir, map[string]string{"compose.yaml": "services:\n  app: {image: kontiki-systemtest/shell, command: [sleep, infinity], init: true, tmpfs: [/data]}\n"})
	a.AwaitStatus(t, a.Start(t, "deploy", a.Dir), fsm.StatusActive)
	a.CLI(t, "exec", "shop", "app", "--", "sh", "-c", `printf 'SQLite format 3\0 orders' >/app.sqlite`)
	removed := c.Node(a.Process(t, "app").Node)
	engine := o.Engines[slices.Index(c.Nodes, removed)]

	c.CLI(t, c.Others(removed)[0], "peers", "remove", removed.Name, "--yes")
	removed.AwaitEnd(t, 2*time.Minute)
	c.Nodes = c.Others(removed)
	left := dockertest.Containers(t, engine, "kontiki.managed=true")
	if len(left) != 1 {
		t.Fatalf("the removed node has left the containers %v", left)
	}
	extract := exec.Command("sh", "-c", `docker --host "$0" export "$1" | tar -xO app.sqlite`, engine, left[0])
	if got, err := extract.Output(); err != nil || !strings.Contains(string(got), "orders") {
		t.Errorf("the kept container has %q, %v", got, err)
	}
}
