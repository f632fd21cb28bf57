//go:build faults

package systemtest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/released"
)

// During a rolling upgrade, every node refuses a Compose application and says why. It can be deployed once the upgrade is
// finished. The existing sites and containers serve throughout.
func TestComposeRequiresAFinishedUpgrade(t *testing.T) {
	released.Second.Binary(t) // the build may download modules, which it cannot do in the namespace
	if !inNamespace(t) {
		return
	}
	engine := new(dockertest.Namespace).StartEngine(t, "").Host
	t.Setenv("DOCKER_HOST", engine)
	c := startCluster(t, 3, options{binary: released.Second.Binary(t), engines: machine})
	l := newLedger(&linked{cluster: c, engines: []string{engine, engine, engine}, app: appImage(t, "app")}, "ledger", c.nodes[0])
	existing := map[string]fsm.Deployment{"blog": c.upload(t, "blog", site(t, "blog"), api.Deploy{}),
		"app": c.image(t, "app", l.app, api.Spec{Replicas: everywhere(), Health: quick()})}
	var users []*prober
	for project, d := range existing {
		c.ends(t, d, fsm.StatusActive)
		c.serves(t, host(project), "/", project)
		p := probe(t, c, project, 1, 50*time.Millisecond)
		p.allow(project)
		users = append(users, p)
	}

	args := []string{"deploy", t.TempDir(), "--project", l.project, "--yes", "--token", c.token, "--env", "VERSION=v0"}
	for name, content := range l.files(t, "v0") {
		if err := os.WriteFile(filepath.Join(args[1], name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range l.variables {
		args = append(args, "--env", name+"="+value)
	}
	user := &node{dir: t.TempDir()}
	for upgraded := 0; ; upgraded++ {
		for _, n := range c.nodes {
			out, err := user.command(t, append(args, "--server", c.url(n))...).CombinedOutput()
			if t.Logf("%d nodes are upgraded; through %s:\n%s", upgraded, n.name, out); err == nil {
				t.Fatal("the application was deployed before the upgrade was finished")
			}
			wantText(t, string(out), "kontiki upgrade")
		}
		if live, err := c.client(t).Deployments(t.Context(), client.Filter{Project: l.project, Status: fsm.StatusActive}); len(live.Items) > 0 {
			t.Fatalf("the live deployments are %+v: %v", live.Items, err)
		}
		if upgraded == len(c.nodes) {
			break
		}
		n := c.nodes[upgraded]
		n.stop(t)
		n.binary = ""
		n.start(t)
		c.awaitReady(t, n)
		c.awaitMembers(t)
	}

	c.kontiki(t, c.nodes[0], "upgrade", "--finish")
	c.wantLevel(t, fsm.LevelNewest)
	user.run(t, append(args, "--server", c.url(c.nodes[0]))...)
	l.version, l.migrations = "v0", "v0\n"
	l.check(t)
	for _, p := range users {
		t.Logf("%d requests for %s", p.check(t), p.host)
	}
	c.awaitEqual(t)
}
