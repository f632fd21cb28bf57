package systemtest

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/internal/engine/docker/dockertest"
)

var shellBlock = regexp.MustCompile("(?ms)^```sh ?([a-z]*)\n(.*?)^```$")

// pageBlocks returns the commands in the sh blocks of a documentation page. Blocks for a specific machine are marked
// with its name.
func pageBlocks(t *testing.T, page, machine string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		if block[1] == machine {
			out.WriteString(block[2] + "\n")
		}
	}
	if out.Len() == 0 {
		t.Fatalf("%s has no commands for machine %q", page, machine)
	}
	return out.String()
}

// typed holds the commands that a reader types.
type typed struct{ text string }

// replace substitutes a test value for text from the page.
func (s *typed) replace(t *testing.T, named, ours string) {
	t.Helper()
	if !strings.Contains(s.text, named) {
		t.Fatalf("%q is not in the manual any more, which this test replaces", named)
	}
	s.text = strings.ReplaceAll(s.text, named, ours)
}

// usePorts replaces the ports that the pages name by free ones.
func (s *typed) usePorts(t *testing.T) {
	t.Helper()
	first := freePorts(t)
	s.replace(t, "kontiki init ", "kontiki init --cluster-addr "+first.cluster+" --api-addr "+first.api+" --ingress-addr "+first.ingress+" ")
	pairs := []string{":7400", port(first.api), ":7480", port(first.ingress)}
	for _, named := range [][4]string{{":7411", ":7410", ":7490", ":7453"}, {":7421", ":7420", ":7500", ":7463"}, {":7431", ":7430", ":7510", ":7473"}} {
		if strings.Contains(s.text, named[0]) {
			free := freePorts(t)
			pairs = append(pairs, named[0], port(free.cluster), named[1], port(free.api), named[2], port(free.ingress), named[3], port(freePorts(t).ingress))
		}
	}
	s.text = strings.NewReplacer(pairs...).Replace(s.text)
}

func port(address string) string { return address[strings.LastIndex(address, ":"):] }

// asAdmin wraps commands to run as a user with sudo rights.
func asAdmin(commands string) string {
	return "cat > /tmp/commands <<'COMMANDS'\nset -euo pipefail\n" + commands + "\nCOMMANDS\nsu - admin -s /bin/bash -c 'bash /tmp/commands' 2>&1"
}

// run runs the commands in one shell in dir, stopping at the first failure. It returns the traced commands and their
// output.
func (s *typed) run(t *testing.T, dir string, env ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), slack*4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", "set -x\n"+s.text)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the group includes the nodes it starts
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(append(os.Environ(), "HOME="+dir, "XDG_CONFIG_HOME="), env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // there may be none left
		}
		t.Errorf("%v\n%s", err, &out)
	}
	return out.String()
}

// awaitDeployments waits for the deployments that the API examples start, because a project cannot be deleted during one.
const awaitDeployments = `while { ask "$API/api/deployments?status=queued"; ask "$API/api/deployments?status=running"; } | grep -c '"id"'; do sleep 0.1; done` + "\n"

// The documented commands work in order: creating the first cluster, deploying each kind of source, using the API,
// restoring a backup and cleaning up.
func TestSystemManual(t *testing.T) {
	t.Parallel()
	dir := runDir(t)
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	started, backup, found := strings.Cut(pageBlocks(t, "../docs/GETTING-STARTED.md", ""), "echo 'correct horse")
	if !found {
		t.Fatal("Getting started makes no backup any more")
	}
	s := typed{text: "export PATH=$PWD/bin:$PATH\nmkdir bin && cp " + path + " bin/kontiki\n" +
		started + pageBlocks(t, "../docs/DEPLOYING.md", "") + pageBlocks(t, "../docs/API.md", "") + awaitDeployments + "echo 'correct horse" + backup}
	s.usePorts(t)
	image := appImage(t, "web") // loaded into the default engine
	s.replace(t, "nginx:1.27 --port 80", image+" --port 8080")
	s.replace(t, `"nginx:1.27"}, "spec": {"port": 80}`, `"`+image+`"}, "spec": {"port": 8080}`)
	out := s.run(t, dir)
	id := regexp.MustCompile(`of cluster ([0-9A-Z]{26})`).FindStringSubmatch(out)
	if id == nil {
		t.Fatalf("no cluster came to be:\n%s", out)
	}
	left := append(dockertest.Containers(t, "", "kontiki.cluster="+id[1]), dockertest.Images(t, "", id[1])...)
	dockertest.Clear(t, "", id[1])
	if t.Failed() {
		return
	}
	if len(left) > 0 {
		t.Errorf("at the end the engine has %v", left)
	}
	for _, want := range []string{"hello from a container", "hello from a commit", "hello from tomorrow", "Deployed #1 in ", "(3/3 replicas)",
		"Deployed #4 in ", "DATABASE_URL", "/hooks/code", "cluster.age, complete", "restored cluster"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in the output", want)
		}
	}
	if _, after, _ := strings.Cut(out, "+ curl -H 'Host: d1--app."); !strings.Contains(after, "hello from a container\n") {
		t.Error("the old version does not answer under its own host")
	}
	if n := strings.Count(out, "secret@db"); n > 1 { // the command itself is traced
		t.Errorf("a secret is shown %d times", n-1)
	}
	if t.Failed() {
		t.Log(out)
	}
}
