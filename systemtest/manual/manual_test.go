package manual

import (
	"regexp"
	"strings"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// usePorts replaces the ports that the pages name by free ones.
func usePorts(t *testing.T, s *harness.Script) {
	t.Helper()
	first := harness.FreePorts(t)
	s.Replace(t, "kontiki init ", "kontiki init --cluster-addr "+first.ClusterAddr+" --api-addr "+first.APIAddr+" --ingress-addr "+first.IngressAddr+" ")
	pairs := []string{":7400", port(first.APIAddr), ":7480", port(first.IngressAddr)}
	for _, named := range [][4]string{{":7411", ":7410", ":7490", ":7453"}, {":7421", ":7420", ":7500", ":7463"}, {":7431", ":7430", ":7510", ":7473"}} {
		if strings.Contains(s.Text, named[0]) {
			free := harness.FreePorts(t)
			pairs = append(pairs, named[0], port(free.ClusterAddr), named[1], port(free.APIAddr), named[2], port(free.IngressAddr), named[3], port(harness.FreePorts(t).IngressAddr))
		}
	}
	s.Text = strings.NewReplacer(pairs...).Replace(s.Text)
}

func port(address string) string { return address[strings.LastIndex(address, ":"):] }

// asAdmin wraps commands to run as a user with sudo rights.
func asAdmin(commands string) string {
	return "cat > /tmp/commands <<'COMMANDS'\nset -euo pipefail\n" + commands + "\nCOMMANDS\nsu - admin -s /bin/bash -c 'bash /tmp/commands' 2>&1"
}

// awaitDeployments waits for the deployments that the API examples start, because a project cannot be deleted during one.
const awaitDeployments = `while { ask "$API/api/deployments?status=queued"; ask "$API/api/deployments?status=running"; } | grep -c '"id"'; do sleep 0.1; done` + "\n"

// The documented commands work in order: creating the first cluster, deploying each kind of source, using the API,
// restoring a backup and cleaning up.
func TestSystemManual(t *testing.T) {
	t.Parallel()
	dir := harness.RunDir(t)
	path, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	started, backup, found := strings.Cut(harness.PageBlocks(t, "../../docs/GETTING-STARTED.md", ""), "echo 'correct horse")
	if !found {
		t.Fatal("Getting started makes no backup any more")
	}
	s := harness.Script{Text: "export PATH=$PWD/bin:$PATH\nmkdir bin && cp " + path + " bin/kontiki\n" +
		started + harness.PageBlocks(t, "../../docs/DEPLOYING.md", "") + harness.PageBlocks(t, "../../docs/API.md", "") + awaitDeployments + "echo 'correct horse" + backup}
	usePorts(t, &s)
	image := harness.AppImage(t, "web") // loaded into the default engine
	s.Replace(t, "nginx:1.27 --port 80", image+" --port 8080")
	s.Replace(t, `"nginx:1.27"}, "spec": {"port": 80}`, `"`+image+`"}, "spec": {"port": 8080}`)
	out := s.Run(t, dir)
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
