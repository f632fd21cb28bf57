package compose

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// What a service writes to a folder of its source survives a restart, and a deployment moves it to the trash.
func TestWritesToASourceFolderAreNotLost(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	faults := map[string]string{"agent.folder.before": "error", "agent.folder.after": "error"}
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}, Env: func(n *harness.Node) []string { return n.FaultEnv(t, faults) }})
	n, r := c.Nodes[0], harness.NewRepository(t)
	r.Commit(map[string]string{"uploads/README": "one", "compose.yaml": `
services:
  web: {image: "` + harness.AppImage(t, "one") + `", command: serve, x-kontiki: {routes: [{port: 8080}]}, volumes: ["./uploads:/uploads"]}`})
	c.CLI(t, n, "deploy", r.Dir, "--project", "shop", "--yes")
	c.AwaitServing(t, harness.Host("shop"), "/write?path=/uploads/photo&text=cat", "")
	c.CLI(t, n, "restart", "shop", "web")
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/uploads/photo", "cat")

	for point := range faults {
		n.Arm(t, point)
	}
	r.Commit(map[string]string{"uploads/README": "two"})
	if output := c.CLI(t, n, "deploy", r.Dir, "--project", "shop", "--yes"); !strings.Contains(output, "its changes to /uploads are moved to the trash") {
		t.Errorf("the plan does not mention the folder:\n%s", output)
	}
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/uploads/README", "two")
	for point := range faults {
		n.AwaitFired(t, point)
	}
	harness.Await(t, "the folder is in the trash", time.Minute, func() error {
		a, err := c.RequestOnce(n, http.MethodGet, "/api/trash", "", "")
		if err == nil && strings.Count(string(a.Body), `"source-web-uploads-`) != 1 {
			err = fmt.Errorf("the trash is %s", a.Body)
		}
		return err
	})
}
