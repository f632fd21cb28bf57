package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
)

// What a service writes to a folder of its source survives a restart, and a deployment moves it to the trash.
func TestWritesToASourceFolderAreNotLost(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	faults := map[string]string{"agent.folder.before": "error", "agent.folder.after": "error"}
	c := startCluster(t, 1, options{engines: []string{""}, env: func(n *node) []string { return n.faultEnv(t, faults) }})
	n, r := c.nodes[0], newRepository(t)
	r.commit(map[string]string{"uploads/README": "one", "compose.yaml": `
services:
  web: {image: "` + appImage(t, "one") + `", command: serve, x-kontiki: {routes: [{port: 8080}]}, volumes: ["./uploads:/uploads"]}`})
	c.kontiki(t, n, "deploy", r.dir, "--project", "shop", "--yes")
	c.serves(t, host("shop"), "/write?path=/uploads/photo&text=cat", "")
	c.kontiki(t, n, "restart", "shop", "web")
	c.serves(t, host("shop"), "/read?path=/uploads/photo", "cat")

	for point := range faults {
		n.arm(t, point)
	}
	r.commit(map[string]string{"uploads/README": "two"})
	if output := c.kontiki(t, n, "deploy", r.dir, "--project", "shop", "--yes"); !strings.Contains(output, "its changes to /uploads are moved to the trash") {
		t.Errorf("the plan does not mention the folder:\n%s", output)
	}
	c.serves(t, host("shop"), "/read?path=/uploads/README", "two")
	for point := range faults {
		n.awaitFired(t, point)
	}
	await(t, "the folder is in the trash", time.Minute, func() error {
		a, err := c.once(n, http.MethodGet, "/api/trash", "", "")
		if err == nil && strings.Count(string(a.body), `"source-web-uploads-`) != 1 {
			err = fmt.Errorf("the trash is %s", a.body)
		}
		return err
	})
}
