//go:build faults

package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// freshCloneEnv starts an engine, and returns the environment of a user who has that engine, Go's caches and the URL of
// this repository.
func freshCloneEnv(t *testing.T) (engine string, env []string) {
	t.Helper()
	source, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	engine = new(dockertest.Namespace).StartEngine(t, "").Host
	env = []string{"URL=" + source, "DOCKER_HOST=" + engine, "KONTIKI_SETUP_DIR=" + t.TempDir()} // scripts/setup must find no other engine
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOENV", "GOROOT"} {
		value, err := exec.CommandContext(t.Context(), "go", "env", name).Output()
		if err != nil {
			t.Fatal(err)
		}
		env = append(env, name+"="+strings.TrimSpace(string(value)))
	}
	return engine, env
}

// In a fresh clone, make demo deploys the Compose example, and leaves nothing behind.
func TestMakeDemoInAFreshClone(t *testing.T) {
	// This downloads the modules, which cannot be done in the namespace.
	if out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "github.com/letsencrypt/pebble/v2/cmd/pebble").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if !harness.InNamespace(t) {
		return
	}
	engine, env := freshCloneEnv(t)
	s := harness.Script{Text: `git clone "$URL" kontiki && cd kontiki` + "\nmake demo\n" + `test -z "$(git status --porcelain)"`}
	out := s.Run(t, harness.RunDir(t), env...)
	t.Log(out)
	harness.WantText(t, out, "Hello, visitor", "Welcome, visitor", "the store service kept running")
	if all := dockertest.ListAll(t, engine); len(all.Containers)+len(all.Images)+len(all.Volumes) > 0 {
		t.Errorf("the engine still has %+v", all)
	}
	if tables := new(dockertest.Namespace).Run(t, "", "nft", "list", "tables"); strings.Contains(tables, "kontiki") {
		t.Errorf("the firewall still has\n%s", tables)
	}
}

// The README's Compose commands work after its quick start, and print what their comments say.
func TestReadmeCompose(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	kontiki, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	readme, err := os.ReadFile("../../README.md")
	commands := regexp.MustCompile("(?s)```\n(cd kontiki/examples/compose\n.*?)```").FindSubmatch(readme)
	if commands == nil {
		t.Fatalf("the README has no Compose example: %v", err)
	}
	_, env := freshCloneEnv(t)
	s := harness.Script{Text: harness.PageBlocks(t, "../../README.md", "") + "PATH=$PATH:$GOROOT/bin\n" + string(commands[1]) +
		"curl -H 'Host: counter.kontiki.localhost' http://127.0.0.1:7480/\nkill $(jobs -p) && wait\n"}
	s.Replace(t, "&& make ", "&& install -D "+kontiki+" kontiki/bin/kontiki && make ") // make install uses this binary when Go is not installed
	out := s.Run(t, harness.RunDir(t), append(env, "PATH=/usr/sbin:/usr/bin:/sbin:/bin")...)
	t.Log(out)
	harness.WantText(t, out, "Hello, visitor 1\n", "Welcome, visitor 2\n", "Hello, visitor 3\n")
}
