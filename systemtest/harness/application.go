package harness

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// imageSettings has the Dockerfile instructions of each image that scripts/setup creates. With the entrypoints in
// testdata/images, the images behave like the official ones.
var imageSettings = map[string][]string{
	"django":     nil,
	"mariadb":    {`CMD ["mariadbd"]`, "EXPOSE 3306", "VOLUME /var/lib/mysql"},
	"nginx":      {`CMD ["nginx", "-g", "daemon off;"]`, "EXPOSE 80"},
	"postgres":   postgresSettings("15"),
	"postgres17": postgresSettings("17"),
	"redis":      {`CMD ["redis-server"]`, "EXPOSE 6379", "VOLUME /data", "WORKDIR /data"},
	"wordpress":  {`CMD ["php-fpm8.2"]`, "EXPOSE 9000", "VOLUME /var/www/html", "WORKDIR /var/www/html"},
}

const imagePath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

func postgresSettings(major string) []string {
	return []string{`CMD ["postgres"]`, "EXPOSE 5432", "VOLUME /var/lib/postgresql/data",
		fmt.Sprintf("ENV LANG=C.UTF-8 PG_MAJOR=%s PGDATA=/var/lib/postgresql/data PATH=%s:/usr/lib/postgresql/%[1]s/bin", major, imagePath)}
}

// ImportImage creates the image kontiki-systemtest/<name> on an engine. Tags are further names for it, such as that of the
// official image; nodes use a local image instead of pulling it.
func ImportImage(t *testing.T, engine, name string, tags ...string) {
	t.Helper()
	root, err := os.Open(filepath.Join(os.Getenv("KONTIKI_IMAGES"), name+".tar"))
	if err != nil {
		t.Fatalf("%v; run scripts/setup images", err)
	}
	defer root.Close()
	scripts := map[string]string{"docker-entrypoint.sh": strings.TrimRight(name, "0123456789") + ".sh"}
	if name == "mariadb" {
		scripts["healthcheck.sh"] = "mariadb-healthcheck.sh"
	}
	var first bytes.Buffer // an archive without a trailer, which root continues
	w := tar.NewWriter(&first)
	for _, dir := range []string{"usr/local/", "usr/local/bin/"} { // some engines create missing parents with mode 0600
		if err := w.WriteHeader(&tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755}); err != nil {
			t.Fatal(err)
		}
	}
	for program, file := range scripts {
		script, err := os.ReadFile("../testdata/images/" + file)
		script = append([]byte("#!/bin/sh\n"), script...)
		if err == nil {
			err = w.WriteHeader(&tar.Header{Name: "usr/local/bin/" + program, Mode: 0o755, Size: int64(len(script))})
		}
		if err == nil {
			_, err = w.Write(script)
		}
		if err != nil || w.Flush() != nil {
			t.Fatalf("pack %s: %v", file, err)
		}
	}
	args := []string{"--host", engine, "import"}
	for _, instruction := range append([]string{`ENTRYPOINT ["docker-entrypoint.sh"]`, "ENV PATH=" + imagePath}, imageSettings[name]...) {
		args = append(args, "--change", instruction)
	}
	cmd := exec.CommandContext(t.Context(), "docker", append(args, "-", "kontiki-systemtest/"+name)...)
	cmd.Stdin = io.MultiReader(&first, root)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("import %s: %v\n%s", name, err, out)
	}
	if strings.HasPrefix(name, "postgres") { // older engines do not accept STOPSIGNAL in an import
		created := DockerFields(t, "--host", engine, "create", "--stop-signal", "SIGINT", "kontiki-systemtest/"+name)[0]
		DockerFields(t, "--host", engine, "commit", created, "kontiki-systemtest/"+name)
		DockerFields(t, "--host", engine, "rm", "--volumes", created)
	}
	for _, tag := range tags {
		DockerFields(t, "--host", engine, "tag", "kontiki-systemtest/"+name, tag)
	}
}

// Application is a copy of a Compose application in testdata, which a test edits and deploys with the CLI.
type Application struct {
	*Cluster
	Project, Dir string
	Engines      []string // by node
	CA           string   // path of the cluster's CA certificate
}

func NewApplication(t *testing.T, c *Cluster, engines []string, name string) *Application {
	t.Helper()
	a := &Application{Cluster: c, Project: name, Dir: t.TempDir(), Engines: engines, CA: c.Nodes[0].Data("tls", "ca.crt")}
	if err := os.CopyFS(a.Dir, os.DirFS("../testdata/"+name)); err != nil {
		t.Fatal(err)
	}
	a.LogContainersOnFailure(t)
	return a
}

func (a *Application) LogContainersOnFailure(t *testing.T) {
	engines := a.Engines
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for _, engine := range engines {
			for _, name := range dockertest.Containers(t, engine, "kontiki.role=app") {
				out, err := exec.Command("docker", "--host", engine, "logs", "--tail", "30", name).CombinedOutput()
				t.Logf("last log lines of %s (%v):\n%s", name, err, out)
			}
		}
	})
}

// Command returns a client command that can use any node.
func (a *Application) Command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	var servers []string
	for _, n := range a.Nodes {
		servers = append(servers, a.URL(n))
	}
	user := Node{Dir: t.TempDir(), Env: []string{"KONTIKI_SERVER=" + strings.Join(servers, ","), "KONTIKI_TOKEN=" + a.Token, "KONTIKI_CA=" + a.CA}}
	cmd := user.Command(t, args...)
	cmd.Stderr = t.Output()
	return cmd
}

// CLI runs a client command and returns its output.
func (a *Application) CLI(t *testing.T, args ...string) string {
	t.Helper()
	out, err := a.Command(t, args...).Output()
	if err != nil {
		t.Fatalf("kontiki %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// Start runs a command that creates a deployment, and returns without waiting for the deployment.
func (a *Application) Start(t *testing.T, args ...string) fsm.Deployment {
	t.Helper()
	id := a.CLI(t, append(args, "--project", a.Project, "--detach")...)
	d, err := a.Client(t, a.Leader(t)).Deployment(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Edit replaces text in a file, or appends to the file if old is empty.
func (a *Application) Edit(t *testing.T, name, old, text string) {
	t.Helper()
	path := filepath.Join(a.Dir, name)
	content, err := os.ReadFile(path)
	if old == "" {
		content = append(content, text...)
	} else if bytes.Contains(content, []byte(old)) {
		content = bytes.ReplaceAll(content, []byte(old), []byte(text))
	} else {
		t.Fatalf("%s does not contain %q: %v", name, old, err)
	}
	if err := os.WriteFile(path, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

// Process identifies one run of a container.
type Process struct{ Node, Container, started string }

// Process returns the running container of a service with one replica.
func (a *Application) Process(t *testing.T, service string) Process {
	t.Helper()
	var found []Process
	for i, engine := range a.Engines {
		for _, name := range dockertest.Containers(t, engine, "kontiki.role=app") {
			out, err := exec.CommandContext(t.Context(), "docker", "--host", engine, "inspect", "--format", "{{.State.Running}} {{.Config.Hostname}} {{.State.StartedAt}}", name).Output()
			if started, ok := strings.CutPrefix(strings.TrimSpace(string(out)), "true "+service+"-"); err == nil && ok {
				found = append(found, Process{a.Nodes[i].Name, name, started})
			}
		}
	}
	if len(found) != 1 {
		t.Fatalf("the running containers of %s are %v, want one", service, found)
	}
	return found[0]
}

// KeepsRunning returns a function that fails the test if a container of the services has since been restarted or replaced.
func (a *Application) KeepsRunning(t *testing.T, services ...string) (check func()) {
	t.Helper()
	before := map[string]Process{}
	for _, service := range services {
		before[service] = a.Process(t, service)
	}
	return func() {
		t.Helper()
		for service, want := range before {
			if got := a.Process(t, service); got != want {
				t.Errorf("%s was restarted: it is %v, was %v", service, got, want)
			}
		}
	}
}

// Restore replaces the application's cluster with one that is restored from a backup, on hosts with empty engines. It has
// one node for each environment.
func (a *Application) Restore(t *testing.T, file, key string, envs ...[]string) {
	t.Helper()
	o := SeparateHosts(t, len(envs))
	a.Cluster, a.Engines = a.restoredOn(t, o, file, key, envs), o.Engines
	a.LogContainersOnFailure(t)
}

// restoredOn restores a backup of the cluster on the hosts of o.
func (c *Cluster) restoredOn(t *testing.T, o Options, file, key string, envs [][]string) *Cluster {
	t.Helper()
	next := &Cluster{ID: c.ID, Token: c.Token, TLS: c.TLS, Fingerprint: c.Fingerprint}
	t.Cleanup(func() { next.End(t) })
	for i, env := range envs {
		name := fmt.Sprint("restored", i+1)
		if c.Nodes[0].Name == "restored1" { // the backup has that ID
			name += "b"
		}
		n := next.AddNode(t, filepath.Join(RunDir(t), name), name)
		n.Env = env
		next.placeOn(n, o.Hosts[i])
		next.OnDocker(t, n, o.Engines[i])
		if i == 0 {
			n.Run(t, append([]string{"restore", file, "--identity-file", key}, n.Flags()...)...)
		} else {
			next.Join(t, n)
		}
		n.Start(t)
		next.AwaitReady(t, n)
	}
	return next
}
