package deploy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A repair restores a container that was killed, stopped, removed, paused, renamed or disconnected. An unrelated
// container with some of Kontiki's labels is left alone.
func TestSystemContainersAreRepaired(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: harness.SlowNodeAway})
	image := c.SlowImage(t, "")
	foreign := dockertest.Create(t, "", "foreign-"+strings.ToLower(c.ID), image, map[string]string{"kontiki.cluster": c.ID, "kontiki.project": "shop"})
	last := c.Nodes[2]
	var took []time.Duration
	for i := range 5 { // each once, as repeated repairs are delayed
		project := fmt.Sprintf("shop-%d", i)
		_, name := c.DeployOne(t, "", project, image)
		began := time.Now()
		dockertest.Kill(t, "", name)
		took = append(took, harness.AwaitPage(t, last, project, "kept", began))
	}
	t.Logf("a killed container is back and serves after %s (median of %v)", harness.Median(took), took)
	for what, harm := range map[string]func(name string){
		"stopped":      func(name string) { dockertest.Stop(t, "", name) },
		"removed":      func(name string) { dockertest.Remove(t, "", name) },
		"disconnected": func(name string) { dockertest.Disconnect(t, "", name) },
		"paused":       func(name string) { dockertest.Pause(t, "", name) },
		"renamed":      func(name string) { dockertest.Rename(t, "", name, "by-hand-"+strings.ToLower(c.ID)) },
	} {
		t.Run(what, func(t *testing.T) {
			d, name := c.DeployOne(t, "", "app-"+what, image)
			began := time.Now()
			harm(name)
			harness.Await(t, "it to be back under its name", 60*time.Second, func() error {
				found := dockertest.Containers(t, "", "kontiki.deployment="+d.ID, "kontiki.cluster="+c.ID, "kontiki.managed=true")
				if len(found) != 1 || found[0] != name {
					return fmt.Errorf("there is %v", found)
				}
				if got, err := harness.Get(last, harness.Host(d.Project), "/"); err != nil || got != "kept" {
					return fmt.Errorf("it answers %q, %v", got, err)
				}
				return nil
			})
			t.Logf("back after %s", time.Since(began))
		})
	}
	if got := dockertest.Containers(t, "", "kontiki.cluster="+c.ID, "kontiki.project=shop"); len(got) != 1 {
		t.Errorf("there are %v: the foreign one, %s, is to stay", got, foreign)
	}
	if repairs := countRepairs(t, c, fsm.RepairPlace); repairs == 0 {
		t.Error("nothing says that it was mended")
	}
}

// countRepairs returns the number of completed repairs of a kind.
func countRepairs(t *testing.T, c *harness.Cluster, kind fsm.RepairKind) (n int) {
	t.Helper()
	found, err := c.Client(t).Repairs(t.Context(), client.RepairFilter{Kind: kind, State: fsm.StepDone})
	if err != nil {
		t.Fatal(err)
	}
	return len(found.Items)
}

// On every node, a site's current link is restored when it is deleted or dangling. So are its webroot link, its release
// and the release's top-level files.
func TestDeletedFilesAreRepaired(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	made := map[string]string{} // each instance is damaged once, as repeated repairs are delayed
	for i := range 8 {
		project := fmt.Sprintf("site-%d", i)
		made[project] = c.AwaitStatus(t, c.DeployUpload(t, project, harness.Site(t, "first"), api.Deploy{}), fsm.StatusActive).ID
	}
	c.AwaitWatched(t, made)
	var took []time.Duration
	for i := range 9 {
		site := filepath.Join(c.Nodes[i%3].Data(), "static", fmt.Sprintf("site-%d", i/3), "current")
		if err := os.Remove(site); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		harness.Await(t, "current to be back", 30*time.Second, func() error { _, err := os.Readlink(site); return err })
		took = append(took, time.Since(began))
	}
	t.Logf("a deleted current link is back after %s (median of %v)", harness.Median(took), took)
	n := c.Nodes[1]
	for i, c := range []struct {
		what string
		harm func(webroot, release string) error
	}{
		{"webroot deleted", func(webroot, _ string) error { return os.Remove(webroot) }},
		{"release deleted", func(_, release string) error {
			for { // the node may repair the release before its directory is removed
				if err := os.RemoveAll(release); !errors.Is(err, syscall.ENOTEMPTY) {
					return err
				}
			}
		}},
		{"page deleted", func(_, release string) error { return os.Remove(filepath.Join(release, "index.html")) }},
		{"page altered", func(_, release string) error {
			return os.WriteFile(filepath.Join(release, "index.html"), []byte("something much longer than it was before"), 0o644)
		}},
		{"current dangles", func(_, release string) error {
			link := filepath.Join(release, "../../current")
			return os.Rename(tempLink(t, "releases/nowhere", link), link)
		}},
	} {
		t.Run(c.what, func(t *testing.T) {
			project := fmt.Sprintf("site-%d", 3+i)
			webroot := filepath.Join(n.Data(), "www", project)
			before, err := os.ReadFile(filepath.Join(webroot, "index.html"))
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if err := c.harm(webroot, filepath.Join(n.Data(), "static", project, "releases", made[project])); err != nil {
				t.Fatal(err)
			}
			harness.Await(t, "it to be as it was", 30*time.Second, func() error {
				if got, err := harness.Get(n, harness.Host(project), "/"); err != nil || got != "first" && c.what != "page altered" {
					t.Fatalf("meanwhile the node answers %q, %v: others have the page", got, err)
				}
				now, err := os.ReadFile(filepath.Join(webroot, "index.html"))
				if err == nil && string(now) != string(before) {
					err = fmt.Errorf("it says %q", now)
				}
				return err
			})
			t.Logf("back after %s", time.Since(began))
		})
	}
}

func tempLink(t *testing.T, target, beside string) string {
	t.Helper()
	temp := filepath.Join(filepath.Dir(beside), ".test-link")
	if err := os.Symlink(target, temp); err != nil {
		t.Fatal(err)
	}
	return temp
}

// An engine is stopped or killed and then restarted. Its node finds the container again, even on a new port, and
// removes nothing while the engine is down. An image that is removed with its container is reloaded.
func TestSystemEngineRestarts(t *testing.T) {
	t.Parallel()
	e := dockertest.Start(t)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{e.Host}})
	d, name := c.DeployOne(t, e.Host, "shop", c.SlowImage(t, e.Host))
	n := c.Nodes[0]
	for _, killed := range []bool{false, true, false, true} {
		if killed {
			e.Kill()
		} else {
			e.Stop()
		}
		if _, err := harness.Get(n, "shop.kontiki.localhost", "/"); err == nil && !killed { // a killed engine's containers may keep running briefly
			t.Error("it answers without an engine")
		}
		harness.Await(t, "the leader to say that the engine is down", 20*time.Second, func() error {
			h, err := c.Client(t).MonitoringHealth(t.Context())
			if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool { return a.Kind == "engine_down" }) {
				err = fmt.Errorf("there is %+v", h.Alerts)
			}
			return err
		})
		e.Restart(t)
		began := time.Now()
		t.Logf("after the engine's restart it serves after %s", harness.AwaitPage(t, n, "shop", "kept", began))
		if got := c.OnlyContainer(t, e.Host, "kontiki.deployment="+d.ID); got != name {
			t.Errorf("it is %s now", got)
		}
	}
	n.Pause(t) // an image cannot be removed once its container runs again
	dockertest.Remove(t, e.Host, name)
	dockertest.RemoveImage(t, e.Host, strings.TrimPrefix(d.Artifact.Image.ID, "sha256:"))
	n.Resume(t)
	t.Logf("without image it serves after %s", harness.AwaitPage(t, n, "shop", "kept", time.Now()))
	if n := countRepairs(t, c, fsm.RepairRemove); n != 0 {
		t.Errorf("%d things were removed", n)
	}
}

// At boot, an engine may start after its node. A node that has used the engine waits for it. A node that has not used
// it serves sites itself, reports that, and finds the engine at its next start.
func TestSystemEngineStartsAfterNode(t *testing.T) {
	t.Parallel()
	e := dockertest.Start(t)
	c := harness.StartCluster(t, 1, harness.Options{})
	n := c.Nodes[0]
	c.OnDocker(t, n, e.Host)
	n.Engine[1] = "auto"
	restart := func(engine string) {
		t.Helper()
		n.Stop(t)
		n.Start(t)
		c.AwaitReady(t, n)
		harness.Await(t, "the node to run on "+engine, 20*time.Second, func() error {
			peers, err := c.Client(t).Peers(t.Context())
			if err == nil && peers.Items[0].Engine != engine {
				err = fmt.Errorf("it runs on %s", peers.Items[0].Engine)
			}
			return err
		})
	}
	e.Stop()
	restart("embedded")
	if said := n.LastLines(60); !strings.Contains(said, "without a Docker engine") || !strings.Contains(said, "systemctl start docker") {
		t.Errorf("it says\n%s", said)
	}
	e.Restart(t)
	restart("docker")
	d, name := c.DeployOne(t, e.Host, "shop", c.SlowImage(t, e.Host))
	e.Stop()
	restart("docker")
	e.Restart(t)
	t.Logf("it serves %s after the engine is there", harness.AwaitPage(t, n, "shop", "kept", time.Now()))
	if got := c.OnlyContainer(t, e.Host, "kontiki.deployment="+d.ID); got != name {
		t.Errorf("it is %s now", got)
	}
}

// With the default engine setting, a node serves its sites itself and removes the containers that served them before.
func TestSystemSitesLeaveTheirContainers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}})
	n := c.Nodes[0]
	servers := func() []string { return dockertest.Containers(t, "", "kontiki.cluster="+c.ID, "kontiki.role=static") }
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.SiteWith(t, "v1", 0), api.Deploy{}), fsm.StatusActive)
	if len(servers()) != 1 {
		t.Fatalf("with engine docker, the site containers are %v", servers())
	}
	n.Stop(t)
	n.Engine[1] = "auto"
	n.Start(t)
	c.AwaitReady(t, n)
	harness.Await(t, "the site container to be removed", time.Minute, func() error {
		if body, err := harness.Get(n, harness.Host("blog"), "/"); err != nil || body != "v1" {
			t.Fatalf("got %q, %v", body, err)
		}
		if left := servers(); len(left) > 0 {
			return fmt.Errorf("%v is left", left)
		}
		return nil
	})
	c.AwaitStatus(t, c.DeployUpload(t, "blog", harness.SiteWith(t, "v2", 0), api.Deploy{}), fsm.StatusActive)
	harness.AwaitPage(t, n, "blog", "v2", time.Now())
	if left := servers(); len(left) > 0 {
		t.Errorf("a redeploy created %v", left)
	}
}
