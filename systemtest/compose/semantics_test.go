package compose

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func TestServicesBehaveAsUnderCompose(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	faults := map[string]string{"docker.folder.before": "error", "docker.folder.after": "error"}
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}, Env: func(n *harness.Node) []string { return n.FaultEnv(t, faults) }})
	n, image := c.Nodes[0], harness.AppImage(t, "one")
	source := func(t *testing.T, services string, files map[string]string) string {
		r := harness.NewRepository(t)
		r.Commit(files)
		r.Commit(map[string]string{"compose.yaml": "services:" + strings.ReplaceAll(services, "IMAGE", `"`+image+`"`)})
		return r.Dir
	}
	awaitStatus := func(t *testing.T, project, pattern string) {
		harness.Await(t, "the status matches "+pattern, time.Minute, func() error {
			if status := c.CLI(t, n, "status", project); !regexp.MustCompile(pattern).MatchString(status) {
				return errors.New(status)
			}
			return nil
		})
	}

	t.Run("mounts", func(t *testing.T) {
		t.Parallel()
		dir := source(t, `
  reader: {image: IMAGE, command: serve, volumes: ["./site/public:/html:ro"], x-kontiki: {routes: [{path: /read, port: 8080}]}}
  web:
    image: IMAGE
    command: serve
    user: "1000:1000"
    depends_on: [reader]
    volumes: ["./data:/data", "./site:/site", "./key:/key:ro"]
    x-kontiki: {routes: [{port: 8080}]}`, map[string]string{"data/.gitkeep": "", "site/public/index": "1", "key": "secret"})
		if err := errors.Join(os.Chmod(filepath.Join(dir, "key"), 0o600), os.Chmod(filepath.Join(dir, "site"), 0o770)); err != nil {
			t.Fatal(err)
		}
		for point := range faults {
			n.Arm(t, point)
		}
		c.CLI(t, n, "deploy", dir, "--project", "mounts", "--yes")
		for point := range faults {
			n.AwaitFired(t, point)
		}
		host := harness.Host("mounts")
		for _, folder := range []string{"/data", "/site", "/site/public"} {
			c.AwaitServing(t, host, "/write?text=cat&path="+folder+"/photo", "")
		}
		c.AwaitServing(t, host, "/read?path=/html/photo", "cat")
		for path, mode := range map[string]string{"/key": "-rw-------", "/site": "drwxrwx---"} {
			c.AwaitServing(t, host, "/stat?path="+path, fmt.Sprint(mode, " ", time.Now().UTC().Year(), " "))
		}
		c.CLI(t, n, "restart", "mounts", "reader")
		c.AwaitServing(t, host, "/read?path=/html/photo", "cat")

		if err := os.WriteFile(filepath.Join(dir, "site/public/index"), []byte("2"), 0o644); err != nil {
			t.Fatal(err)
		}
		c.CLI(t, n, "deploy", dir, "--project", "mounts", "--yes")
		c.AwaitServing(t, host, "/read?path=/html/index", "2")
		harness.Await(t, "the shared folder is in the trash", time.Minute, func() error {
			a, err := c.RequestOnce(n, http.MethodGet, "/api/trash", "", "")
			if err == nil && strings.Count(string(a.Body), `"source-shared-site-public-`) != 1 {
				err = fmt.Errorf("the trash is %s", a.Body)
			}
			return err
		})
	})

	t.Run("finished", func(t *testing.T) {
		t.Parallel()
		dir := source(t, `
  web: {image: IMAGE, command: serve, volumes: ["data:/data"], x-kontiki: {routes: [{port: 8080}]}}
  importer: {image: IMAGE, command: append /data/runs ran, volumes: ["data:/data"]}
  server: {image: IMAGE, command: serve, restart: "no"}
volumes: {data: {}}`, map[string]string{"README": ""})
		for _, runs := range []string{"ran\n", "ran\nran\n"} {
			c.CLI(t, n, "deploy", dir, "--project", "tasks", "--yes")
			awaitStatus(t, "tasks", `(?s)health +healthy.*importer +#\d +finished`)
			c.AwaitServing(t, harness.Host("tasks"), "/read?path=/data/runs", runs)
		}
		c.CLI(t, n, "volume", "snapshot", "tasks")
		c.CLI(t, n, "volume", "restore", "tasks", "--snapshot", "1", "--yes")
		awaitStatus(t, "tasks", `(?s)health +healthy.*importer +#2 +finished`)
		c.AwaitServing(t, harness.Host("tasks"), "/read?path=/data/runs", "ran\nran\n")
	})

	t.Run("back end", func(t *testing.T) {
		t.Parallel()
		dir := source(t, `
  proxy: {image: IMAGE, command: serve, ports: ["80:8080"], depends_on: [app]}
  app: {image: IMAGE, command: serve, expose: [8080], environment: [START_AFTER_MS]}`, map[string]string{"README": ""})
		for _, delay := range []string{"0", "8000"} { // longer than a container without a health check must run
			c.CLI(t, n, "deploy", dir, "--project", "proxied", "--yes", "--env", "START_AFTER_MS="+delay)
		}
		if logs := c.CLI(t, n, "logs", "proxied", "--service", "app"); !strings.Contains(logs, "serving on 8080") {
			t.Errorf("the back end went live before it listened:\n%s", logs)
		}
	})
}
