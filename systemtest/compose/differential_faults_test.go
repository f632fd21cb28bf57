//go:build faults

package compose

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v4"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// busyboxImage is the Dockerfile of the applications in testdata/differential. The script address prints the IP address that a
// name resolves to first.
const busyboxImage = `FROM scratch
COPY busybox address /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir -m 1777 /tmp && echo root:x:0:0::/root:/bin/sh >/etc/passwd
ENV FROM_IMAGE=image KEPT=image
`

const addressScript = `#!/bin/sh
timeout 5 wget -O- "http://$1:9/" 2>&1 | sed -n 's/^Connecting.*(\([0-9.]*\):9).*/\1/p'
`

func run(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// startWithBusybox starts a node and its engine on a machine without /dev/net/tun, which a single node does not need. The
// test must be InNamespace.
func startWithBusybox(t *testing.T, release string) *harness.Cluster {
	if err := syscall.Mount("tmpfs", "/dev/net", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, release).Host)
	t.Setenv("DOCKER_BUILDKIT", "0")
	program, err := exec.LookPath("busybox")
	if err != nil {
		t.Fatalf("%v; run scripts/setup compose", err)
	}
	dir := t.TempDir()
	run(t, dir, "cp", program, "busybox")
	for name, content := range map[string]string{"Dockerfile": busyboxImage, "address": addressScript} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run(t, dir, "docker", "build", "--quiet", "--tag", "kontiki-systemtest/busybox", ".")
	return harness.StartCluster(t, 1, harness.Options{Engines: []string{""}})
}

func differentialApplication(t *testing.T, c *harness.Cluster, name string) *harness.Application {
	a := harness.NewApplication(t, c, []string{os.Getenv("DOCKER_HOST")}, "differential/"+name)
	a.Project = name
	return a
}

func deployFolder(t *testing.T, a *harness.Application, args ...string) {
	t.Helper()
	a.CLI(t, append([]string{"deploy", a.Dir, "--project", a.Project, "--yes"}, args...)...)
}

// Docker Compose and Kontiki run the same files, and the containers must observe the same. The differences that remain are
// listed in docs/reference/compose.md.
func TestContainersObserveTheSameAsUnderDockerCompose(t *testing.T) {
	for _, release := range []string{"", dockertest.Forky} {
		t.Run(cmp.Or(release, "installed"), func(t *testing.T) {
			if !harness.InNamespace(t) {
				return
			}
			c := startWithBusybox(t, release)
			for _, name := range []string{"process", "network"} {
				compare(t, differentialApplication(t, c, name))
			}

			// The host name "queue" of the project network must not reach, or capture the service of, another project.
			other := differentialApplication(t, c, "process")
			other.Project = "other"
			other.Edit(t, "compose.yaml", "  files:", "  queue:")
			deployFolder(t, other)
			for _, x := range []struct{ project, script, want string }{
				{"process", "address queue; echo unknown", "unknown"},
				{"other", "address queue | cut -d. -f3", "192"}, // a service address
			} {
				if got := other.CLI(t, "exec", x.project, "environment", "--", "sh", "-c", x.script); got != x.want {
					t.Errorf("in %s, %s prints %q, want %q", x.project, x.script, got, x.want)
				}
			}
		})
	}
}

func compare(t *testing.T, a *harness.Application) {
	var file struct {
		Services map[string]struct{ Labels struct{ Observe string } }
	}
	content, err := os.ReadFile(filepath.Join(a.Dir, "compose.yaml"))
	if err == nil {
		err = yaml.Unmarshal(content, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	deployFolder(t, a, "--file", filepath.Join(a.Dir, "compose.yaml"))
	compose := func(args ...string) string {
		return run(t, a.Dir, append([]string{"docker-compose", "--project-name", "reference-" + a.Project, "--file", "compose.yaml"}, args...)...)
	}
	compose("up", "--detach")
	for name, service := range file.Services {
		if service.Labels.Observe == "" {
			continue
		}
		script := strings.ReplaceAll(service.Labels.Observe, "$$", "$")
		want, got := compose("exec", "-T", name, "sh", "-c", script), a.CLI(t, "exec", a.Project, name, "--", "sh", "-c", script)
		if t.Logf("%s observes:\n%s", name, want); got != want || want == "" {
			t.Errorf("under Kontiki, %s observes:\n%s", name, got)
		}
	}
	compose("down", "--volumes", "--timeout", "0")
}

// By default, connection tracking forgets a half-closed connection after at most two minutes.
func TestALateResponseArrivesOnAHalfClosedConnection(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	a := differentialApplication(t, startWithBusybox(t, ""), "network")
	deployFolder(t, a)
	if got := a.CLI(t, "exec", a.Project, "client", "--", "sh", "-c", "echo 130 | timeout 150 nc server 7000"); got != "after 130" {
		t.Errorf("the response is %q", got)
	}
}

// Debian's Docker Compose is too old for these keys, so the expectations are written out.
func TestHookImagesScalingFromZeroAndManyVariables(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c := startWithBusybox(t, "")
	a := differentialApplication(t, c, "process")
	run(t, "", "docker", "tag", "kontiki-systemtest/busybox", "kontiki-systemtest/tools")
	a.Edit(t, "compose.yaml", "    secrets: [token]\n", `    secrets: [token]
    pre_start:
      - {image: kontiki-systemtest/tools, command: sh -c 'echo first >/data/log'}
      - command: sh -c 'echo second >>/data/log'
  spare:
    <<: *idle
    scale: 0
`)
	var variables strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&variables, "OPTION_%d=%[1]d\n", i)
	}
	a.Edit(t, "app.env", "", variables.String())
	want := func(service, script, want string) {
		t.Helper()
		if got := a.CLI(t, "exec", a.Project, service, "--", "sh", "-c", script); got != want {
			t.Errorf("in %s, %s prints %q, want %q", service, script, got, want)
		}
	}
	const countSpares = "nslookup -type=a tasks.spare. 127.0.0.11 | grep -c ^Name: || true"
	deployFolder(t, a, "--pull", "never")
	want("environment", "env | grep -c ^OPTION_", "2000")
	want("files", "xargs </data/log", "first second")
	want("files", countSpares, "0")
	a.CLI(t, "scale", a.Project, "spare=2")
	want("files", countSpares, "2")
	deployFolder(t, a)
	want("files", countSpares, "2")
}
