package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// attachedEngine describes a database, and how a container of its image uses it.
type attachedEngine struct {
	engine, image, service string
	// client is a shell script that runs its arguments against the URL in the environment.
	client string
	// migrate sets a counter to 0 unless it exists. increment adds 1 to it, and read prints it.
	migrate, increment, read string
	// privileged is a command that the application's user may not run.
	privileged string
}

func TestSystemAttachedPostgres(t *testing.T) {
	testAttachedDatabase(t, attachedEngine{engine: "postgres", image: "postgres:17-bookworm", service: "db",
		client:  `exec psql "$DATABASE_URL" -qAt -v ON_ERROR_STOP=1 -c "$1"`,
		migrate: "CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS n", increment: "UPDATE counter SET n = n + 1", read: "SELECT n FROM counter",
		privileged: "CREATE ROLE other SUPERUSER"})
}

// A database is added before the first deployment. It keeps its process and data through deployments and a rollback, a preview gets
// an empty one, and after a removal its data is recovered from the trash with new passwords.
func testAttachedDatabase(t *testing.T, e attachedEngine) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	a := e.startCluster(t, 1)
	c := a.Cluster
	exec := func(flags ...string) func(...string) string {
		return func(command ...string) string {
			t.Helper()
			return a.CLI(t, append(append(append([]string{"exec", "shop"}, flags...), "--"), command...)...)
		}
	}
	production := exec()
	wantCounter := func(after, want string) {
		t.Helper()
		if got := production("sh", "/client", e.read); got != want {
			t.Fatalf("after %s, the counter is %q, want %s", after, got, want)
		}
	}
	deploy := func(version string, flags ...string) fsm.Deployment {
		t.Helper()
		return harness.Follow(t, c.Client(t), a.Start(t, append([]string{"deploy", a.Dir, "--env", "VERSION=" + version}, flags...)...).ID, 3*time.Minute)
	}

	a.CLI(t, "db", "add", "shop", e.engine)
	harness.WantText(t, a.CLI(t, "db", "list", "shop"), e.service, "healthy", e.image)
	keptRunning := a.KeepsRunning(t, e.service)
	harness.WantStatus(t, deploy("v1"), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	production("sh", "/client", e.increment)
	if e.privileged != "" && a.Command(t, "exec", "shop", "--", "sh", "/client", e.privileged).Run() == nil {
		t.Errorf("the application's user may run %s", e.privileged)
	}

	harness.WantStatus(t, deploy("v2"), fsm.StatusActive)
	a.CLI(t, "rollback", "shop")
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	wantCounter("a deployment and a rollback", "1")
	keptRunning()

	preview := deploy("v3", "--preview")
	harness.WantStatus(t, preview, fsm.StatusPreview)
	inPreview, url := exec("--deployment", preview.ID), []string{"sh", "-c", "echo $DATABASE_URL$REDIS_URL"}
	if got := inPreview("sh", "/client", e.read); got == "1" || inPreview(url...) == production(url...) {
		t.Errorf("the preview has the production URL, or its data: the counter is %q", got)
	}
	if strings.Contains(a.CLI(t, "logs", "shop", "--service", e.service)+a.CLI(t, "status", "shop", "--json"), password(production(url...))) {
		t.Error("the password is in the database's log or in the status")
	}

	rejects := func(after, old string) {
		t.Helper()
		if wantCounter(after, "1"); a.Command(t, "exec", "shop", "--", "env", "DATABASE_URL="+old, "REDIS_URL="+old, "sh", "/client", e.increment).Run() == nil {
			t.Errorf("after %s, the database accepts its old password", after)
		}
	}
	before := production(url...)
	a.CLI(t, "db", "update", "shop", "--rotate-passwords")
	rejects("a rotation", before)

	before = production(url...)
	a.CLI(t, "db", "remove", "shop", "--yes")
	trash, err := c.Client(t).Trash(t.Context(), "shop")
	if err != nil || len(trash.Items) == 0 {
		t.Fatalf("the trash is %+v: %v", trash, err)
	}
	for _, entry := range trash.Items {
		a.CLI(t, "volume", "trash", "restore", entry.ID, "--yes")
	}
	a.CLI(t, "db", "add", "shop", e.engine, "--reuse-volume")
	rejects("a recovery from the trash", before)
}

func password(url string) string {
	credentials, _, _ := strings.Cut(url, "@")
	return credentials[strings.LastIndex(credentials, ":")+1:]
}

// startCluster starts nodes that have the database's image, and returns the application "shop", not yet deployed.
func (e attachedEngine) startCluster(t *testing.T, nodes int) *harness.Application {
	t.Helper()
	o := harness.SeparateHosts(t, nodes)
	c := harness.StartCluster(t, nodes, o)
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, e.engine, e.image)
	}
	a := &harness.Application{Cluster: c, Project: "shop", Dir: t.TempDir(), Engines: o.Engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	a.LogContainersOnFailure(t)
	e.writeApplication(t, a.Dir)
	return a
}

// writeApplication writes a web application that has the database's client, and a release command that uses it.
func (e attachedEngine) writeApplication(t *testing.T, dir string) {
	t.Helper()
	program, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"app": string(program), "client": e.client + "\n",
		"Dockerfile":   "FROM " + e.image + "\nCOPY app client /\nSTOPSIGNAL SIGTERM\nENTRYPOINT []\nCMD [\"/app\"]\n",
		"kontiki.yaml": fmt.Sprintf("port: 8080\nimage_volumes: fresh\nrelease: [sh, /client, %q]\n", e.migrate)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}
