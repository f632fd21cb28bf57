package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config/contexts"
)

// A temporary node removes its projects before it exits, and leaves nothing on its engine.
func TestTemporaryDevNodeCleansUp(t *testing.T) {
	env, ingress := devNode(t)
	l := live{t, env}
	site := siteFolder(t, map[string]string{"index.html": "for a while"})
	l.run(cli.ExitOK, "deploy", site, "--project", "passing")
	wantPage(t, ingress, "passing.kontiki.localhost", "for a while")
	l.run(cli.ExitOK, "projects", "create", "bare")
	there := filepath.Join(os.Getenv("TMPDIR"), "kontiki-dev-*", "data", "static", "passing", "*")
	if had, err := filepath.Glob(there); err != nil || len(had) == 0 {
		t.Fatalf("%s is nowhere (%v)", there, err)
	}
	c, err := contexts.Context{Servers: []string{env["KONTIKI_SERVER"]}, Token: env["KONTIKI_TOKEN"]}.Client(time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.ClearProjects(t.Context()); err != nil {
		t.Fatal(err)
	}
	if out := l.has("projects --json"); out != "{\"items\":[]}\n" {
		t.Errorf("left over: %s", out)
	}
	left, err := filepath.Glob(there)
	if err != nil || len(left) > 0 {
		t.Errorf("on its disk left over: %v (%v)", left, err)
	}
}

func TestDevNodeExplainsHowToRunContainers(t *testing.T) {
	kept := filepath.Join(t.TempDir(), "kept")
	at, stop := startDev(t, nil, "--data", kept)
	defer stop()
	l := live{t, map[string]string{"KONTIKI_SERVER": "http://" + at.API, "KONTIKI_TOKEN": at.Token, "HOME": t.TempDir()}}
	for name, deploy := range map[string][]string{
		"image":      {"--image", "registry.example.org/shop:1"},
		"dockerfile": {siteFolder(t, map[string]string{"Dockerfile": "FROM scratch\nCOPY Dockerfile /\nCMD [\"/x\"]\n"})},
	} {
		_, messages := l.run(cli.ExitDeployment, append([]string{"deploy", "--project", name, "--port", "80"}, deploy...)...)
		if want := "hint: stop this development node and restart it with kontiki server --dev --engine docker --data " + kept + "\n"; !strings.Contains(messages, want) {
			t.Errorf("the %s is refused without %q:\n%s", name, want, messages)
		}
	}
}
