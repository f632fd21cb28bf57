//go:build faults

package upgrade

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// During a rolling upgrade, every node refuses a Compose application and says why. It can be deployed once the upgrade is
// finished. The existing sites and containers serve throughout.
func TestComposeRequiresAFinishedUpgrade(t *testing.T) {
	released.Second.Binary(t) // the build may download modules, which it cannot do in the namespace
	if !harness.InNamespace(t) {
		return
	}
	engine := new(dockertest.Namespace).StartEngine(t, "").Host
	t.Setenv("DOCKER_HOST", engine)
	c := harness.StartCluster(t, 3, harness.Options{Binary: released.Second.Binary(t), Engines: harness.SharedEngine})
	l := harness.NewLedger(&harness.LinkedCluster{Cluster: c, Engines: []string{engine, engine, engine}, App: harness.AppImage(t, "app")}, "ledger", c.Nodes[0])
	existing := map[string]fsm.Deployment{"blog": c.DeployUpload(t, "blog", harness.Site(t, "blog"), api.Deploy{}),
		"app": c.DeployImage(t, "app", l.App, api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()})}
	var users []*harness.Prober
	for project, d := range existing {
		c.AwaitStatus(t, d, fsm.StatusActive)
		c.AwaitServing(t, harness.Host(project), "/", project)
		p := harness.Probe(t, c, project, 1, 50*time.Millisecond)
		p.Allow(project)
		users = append(users, p)
	}

	args := []string{"deploy", t.TempDir(), "--project", l.Project, "--yes", "--token", c.Token, "--env", "VERSION=v0"}
	for name, content := range l.Files(t, "v0") {
		if err := os.WriteFile(filepath.Join(args[1], name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range l.Variables {
		args = append(args, "--env", name+"="+value)
	}
	user := &harness.Node{Dir: t.TempDir()}
	for upgraded := 0; ; upgraded++ {
		for _, n := range c.Nodes {
			out, err := user.Command(t, append(args, "--server", c.URL(n))...).CombinedOutput()
			if t.Logf("%d nodes are upgraded; through %s:\n%s", upgraded, n.Name, out); err == nil {
				t.Fatal("the application was deployed before the upgrade was finished")
			}
			harness.WantText(t, string(out), "kontiki upgrade")
		}
		if live, err := c.Client(t).Deployments(t.Context(), client.Filter{Project: l.Project, Status: fsm.StatusActive}); len(live.Items) > 0 {
			t.Fatalf("the live deployments are %+v: %v", live.Items, err)
		}
		if upgraded == len(c.Nodes) {
			break
		}
		n := c.Nodes[upgraded]
		n.Stop(t)
		n.Binary = ""
		n.Start(t)
		c.AwaitReady(t, n)
		c.AwaitMembers(t)
	}

	c.CLI(t, c.Nodes[0], "upgrade", "--finish")
	wantLevel(t, c, fsm.LevelNewest)
	user.Run(t, append(args, "--server", c.URL(c.Nodes[0]))...)
	l.Version, l.Migrations = "v0", "v0\n"
	l.Check(t)
	for _, p := range users {
		t.Logf("%d requests for %s", p.Check(t), p.Host)
	}
	c.AwaitEqual(t)
}
