package systemtest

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
)

// slowImage loads an image of the test application into an engine and returns its name. The application takes 0.3 s to
// start.
func (c *cluster) slowImage(t *testing.T, host string) string {
	t.Helper()
	image := "kontiki-systemtest/keep-" + strings.ToLower(c.id[len(c.id)-8:]) + ":1"
	dockertest.Load(t, host, dockertest.Image{Tag: image, Env: []string{"VERSION=kept", "START_AFTER_MS=300"}, Ports: []string{"8080/tcp"},
		Labels: map[string]string{"of": image}}) // gives each test an image ID of its own
	return image
}

// deployOne deploys one replica of an image and returns the deployment and its container's name.
func (c *cluster) deployOne(t *testing.T, engine, project, image string) (d fsm.Deployment, name string) {
	t.Helper()
	d = c.ends(t, c.image(t, project, image, api.Spec{Health: quick()}), fsm.StatusActive)
	return d, c.one(t, engine, "kontiki.deployment="+d.ID)
}

// one returns the cluster's only container with the labels on an engine.
func (c *cluster) one(t testing.TB, engine string, labels ...string) string {
	t.Helper()
	found := dockertest.Containers(t, engine, append(labels, "kontiki.cluster="+c.id)...)
	if len(found) != 1 {
		t.Fatalf("there are the containers %v with %v", found, labels)
	}
	return found[0]
}

// awaitPage waits until a node's ingress returns a project's expected home page, and returns the time since began.
func awaitPage(t *testing.T, n *node, project, want string, began time.Time) time.Duration {
	t.Helper()
	await(t, "node "+n.name+" serves "+want, 30*time.Second, func() error {
		got, err := get(n, host(project), "/")
		if err == nil && got != want {
			err = fmt.Errorf("answers %q", got)
		}
		return err
	})
	return time.Since(began)
}

func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}

// A repair restores a container that was killed, stopped, removed, paused, renamed or disconnected. An unrelated
// container with some of Kontiki's labels is left alone.
func TestSystemContainersAreRepaired(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{engines: machine})
	image := c.slowImage(t, "")
	foreign := dockertest.Create(t, "", "foreign-"+strings.ToLower(c.id), image, map[string]string{"kontiki.cluster": c.id, "kontiki.project": "shop"})
	last := c.nodes[2]
	var took []time.Duration
	for i := range 5 { // each once, as repeated repairs are delayed
		project := fmt.Sprintf("shop-%d", i)
		_, name := c.deployOne(t, "", project, image)
		began := time.Now()
		dockertest.Kill(t, "", name)
		took = append(took, awaitPage(t, last, project, "kept", began))
	}
	t.Logf("a killed container is back and serves after %s (median of %v)", median(took), took)
	for what, harm := range map[string]func(name string){
		"stopped":      func(name string) { dockertest.Stop(t, "", name) },
		"removed":      func(name string) { dockertest.Remove(t, "", name) },
		"disconnected": func(name string) { dockertest.Disconnect(t, "", name) },
		"paused":       func(name string) { dockertest.Pause(t, "", name) },
		"renamed":      func(name string) { dockertest.Rename(t, "", name, "by-hand-"+strings.ToLower(c.id)) },
	} {
		t.Run(what, func(t *testing.T) {
			d, name := c.deployOne(t, "", "app-"+what, image)
			began := time.Now()
			harm(name)
			await(t, "it to be back under its name", 60*time.Second, func() error {
				found := dockertest.Containers(t, "", "kontiki.deployment="+d.ID, "kontiki.cluster="+c.id, "kontiki.managed=true")
				if len(found) != 1 || found[0] != name {
					return fmt.Errorf("there is %v", found)
				}
				if got, err := get(last, host(d.Project), "/"); err != nil || got != "kept" {
					return fmt.Errorf("it answers %q, %v", got, err)
				}
				return nil
			})
			t.Logf("back after %s", time.Since(began))
		})
	}
	if got := dockertest.Containers(t, "", "kontiki.cluster="+c.id, "kontiki.project=shop"); len(got) != 1 {
		t.Errorf("there are %v: the foreign one, %s, is to stay", got, foreign)
	}
	if repairs := c.countRepairs(t, fsm.RepairPlace); repairs == 0 {
		t.Error("nothing says that it was mended")
	}
}

// allRepairs returns the repairs of all kinds and states.
func (c *cluster) allRepairs(t testing.TB) (out []fsm.Repair, err error) {
	all := c.client(t)
	for r, err := range client.All(func(l client.List) (api.Page[fsm.Repair], error) {
		return all.Repairs(t.Context(), client.RepairFilter{List: l})
	}) {
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// countRepairs returns the number of completed repairs of a kind.
func (c *cluster) countRepairs(t *testing.T, kind fsm.RepairKind) (n int) {
	t.Helper()
	found, err := c.client(t).Repairs(t.Context(), client.RepairFilter{Kind: kind, State: fsm.StepDone})
	if err != nil {
		t.Fatal(err)
	}
	return len(found.Items)
}

// On every node, a site's current link is restored when it is deleted or dangling. So are its webroot link, its release
// and the release's top-level files.
func TestDeletedFilesAreRepaired(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{})
	made := map[string]string{} // each instance is damaged once, as repeated repairs are delayed
	for i := range 8 {
		project := fmt.Sprintf("site-%d", i)
		made[project] = c.ends(t, c.upload(t, project, site(t, "first"), api.Deploy{}), fsm.StatusActive).ID
	}
	c.awaitWatched(t, made)
	var took []time.Duration
	for i := range 9 {
		site := filepath.Join(c.nodes[i%3].data(), "static", fmt.Sprintf("site-%d", i/3), "current")
		if err := os.Remove(site); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		await(t, "current to be back", 30*time.Second, func() error { _, err := os.Readlink(site); return err })
		took = append(took, time.Since(began))
	}
	t.Logf("a deleted current link is back after %s (median of %v)", median(took), took)
	n := c.nodes[1]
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
			webroot := filepath.Join(n.data(), "www", project)
			before, err := os.ReadFile(filepath.Join(webroot, "index.html"))
			if err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			if err := c.harm(webroot, filepath.Join(n.data(), "static", project, "releases", made[project])); err != nil {
				t.Fatal(err)
			}
			await(t, "it to be as it was", 30*time.Second, func() error {
				if got, err := get(n, host(project), "/"); err != nil || got != "first" && c.what != "page altered" {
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
	c := startCluster(t, 1, options{engines: []string{e.Host}})
	d, name := c.deployOne(t, e.Host, "shop", c.slowImage(t, e.Host))
	n := c.nodes[0]
	for _, killed := range []bool{false, true, false, true} {
		if killed {
			e.Kill()
		} else {
			e.Stop()
		}
		if _, err := get(n, "shop.kontiki.localhost", "/"); err == nil && !killed { // a killed engine's containers may keep running briefly
			t.Error("it answers without an engine")
		}
		await(t, "the leader to say that the engine is down", 20*time.Second, func() error {
			h, err := c.client(t).MonitoringHealth(t.Context())
			if err == nil && !slices.ContainsFunc(h.Alerts, func(a api.Alert) bool { return a.Kind == "engine_down" }) {
				err = fmt.Errorf("there is %+v", h.Alerts)
			}
			return err
		})
		e.Restart(t)
		began := time.Now()
		t.Logf("after the engine's restart it serves after %s", awaitPage(t, n, "shop", "kept", began))
		if got := c.one(t, e.Host, "kontiki.deployment="+d.ID); got != name {
			t.Errorf("it is %s now", got)
		}
	}
	dockertest.Remove(t, e.Host, name)
	dockertest.RemoveImage(t, e.Host, strings.TrimPrefix(d.Artifact.Image.ID, "sha256:"))
	t.Logf("without image it serves after %s", awaitPage(t, n, "shop", "kept", time.Now()))
	if n := c.countRepairs(t, fsm.RepairRemove); n != 0 {
		t.Errorf("%d things were removed", n)
	}
}

// At boot, an engine may start after its node. A node that has used the engine waits for it. A node that has not used
// it serves sites itself, reports that, and finds the engine at its next start.
func TestSystemEngineStartsAfterNode(t *testing.T) {
	t.Parallel()
	e := dockertest.Start(t)
	c := startCluster(t, 1, options{})
	n := c.nodes[0]
	c.onDocker(t, n, e.Host)
	n.engine[1] = "auto"
	restart := func(engine string) {
		t.Helper()
		n.stop(t)
		n.start(t)
		c.awaitReady(t, n)
		await(t, "the node to run on "+engine, 20*time.Second, func() error {
			peers, err := c.client(t).Peers(t.Context())
			if err == nil && peers.Items[0].Engine != engine {
				err = fmt.Errorf("it runs on %s", peers.Items[0].Engine)
			}
			return err
		})
	}
	e.Stop()
	restart("embedded")
	if said := n.lastLines(60); !strings.Contains(said, "without a Docker engine") || !strings.Contains(said, "systemctl start docker") {
		t.Errorf("it says\n%s", said)
	}
	e.Restart(t)
	restart("docker")
	d, name := c.deployOne(t, e.Host, "shop", c.slowImage(t, e.Host))
	e.Stop()
	restart("docker")
	e.Restart(t)
	t.Logf("it serves %s after the engine is there", awaitPage(t, n, "shop", "kept", time.Now()))
	if got := c.one(t, e.Host, "kontiki.deployment="+d.ID); got != name {
		t.Errorf("it is %s now", got)
	}
}

// With the default engine setting, a node serves its sites itself and removes the containers that served them before.
func TestSystemSitesLeaveTheirContainers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: []string{""}})
	n := c.nodes[0]
	servers := func() []string { return dockertest.Containers(t, "", "kontiki.cluster="+c.id, "kontiki.role=static") }
	c.ends(t, c.upload(t, "blog", siteWith(t, "v1", 0), api.Deploy{}), fsm.StatusActive)
	if len(servers()) != 1 {
		t.Fatalf("with engine docker, the site containers are %v", servers())
	}
	n.stop(t)
	n.engine[1] = "auto"
	n.start(t)
	c.awaitReady(t, n)
	await(t, "the site container to be removed", time.Minute, func() error {
		if body, err := get(n, host("blog"), "/"); err != nil || body != "v1" {
			t.Fatalf("got %q, %v", body, err)
		}
		if left := servers(); len(left) > 0 {
			return fmt.Errorf("%v is left", left)
		}
		return nil
	})
	c.ends(t, c.upload(t, "blog", siteWith(t, "v2", 0), api.Deploy{}), fsm.StatusActive)
	awaitPage(t, n, "blog", "v2", time.Now())
	if left := servers(); len(left) > 0 {
		t.Errorf("a redeploy created %v", left)
	}
}
