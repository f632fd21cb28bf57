package deploy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A local-only image is deployed, replaced under load, rolled back, previewed and cancelled. No request fails, and each
// step leaves only the serving containers.
func TestImageDeployments(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Settings: harness.SlowNodeAway})
	name := harness.AppImage(t, "one")
	spec := func(version string) api.Spec {
		return api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}, StopGrace: new(fsm.Millis(10_000))}
	}
	first := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v1")), fsm.StatusActive)
	if first.Artifact == nil || first.Artifact.Image == nil || first.Artifact.Content == "" || len(first.Instances) != 3 {
		t.Fatalf("artifact %+v, instances %+v", first.Artifact, first.Instances)
	}
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")

	t.Run("replaced under load", func(t *testing.T) {
		users := harness.Probe(t, c, "shop", 40, 100*time.Millisecond) // up to 400 requests per second
		users.SetAttempts(1)                                           // no node dies, so no connection may break
		users.Allow("v1", "v2")
		slow := make(chan error, 1)
		begun := make(chan struct{})
		stalled := time.AfterFunc(7*time.Second, func() { t.Log(whereItHangs(c, first.ID)) })
		go func() {
			err := slowly(t.Context(), c.Nodes[0], harness.Host("shop"), begun)
			stalled.Stop()
			slow <- err
		}()
		<-begun
		second := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec("v2")), fsm.StatusActive)
		c.AwaitServing(t, harness.Host("shop"), "/", "v2")
		if err := <-slow; err != nil {
			t.Errorf("the request that was under way: %v", err)
		}
		c.AwaitNoContainers(t, first.ID)
		users.Check(t)
		if second.Replaced != first.ID || len(c.Containers(t)) != 3 {
			t.Errorf("replaced %q, containers %v", second.Replaced, c.Containers(t))
		}
	})
	t.Run("rolled back", func(t *testing.T) {
		d, err := c.Client(t).Rollback(t.Context(), "shop", "")
		if err != nil {
			t.Fatal(err)
		}
		back := c.AwaitStatus(t, d, fsm.StatusActive)
		if back.RollbackOf != first.ID || back.Artifact.Image.ID != first.Artifact.Image.ID {
			t.Errorf("rollback of %q with %+v", back.RollbackOf, back.Artifact.Image)
		}
		c.AwaitServing(t, harness.Host("shop"), "/", "v1")
		if _, err := c.Client(t).Rollback(t.Context(), "shop", d.ID); err == nil {
			t.Error("a rollback to what is active is accepted")
		}
	})
	t.Run("previewed", func(t *testing.T) {
		in := api.Deploy{Image: &fsm.Image{Reference: name}, Spec: spec("next"), Preview: true, Complete: true}
		p := c.AwaitStatus(t, c.DeploySource(t, "shop", in), fsm.StatusPreview)
		c.AwaitServing(t, fmt.Sprintf("d%d--%s", p.Number, harness.Host("shop")), "/", "next")
		c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	})
	t.Run("cancelled in its health check", func(t *testing.T) {
		s := spec("never")
		s.Health.Path, s.Health.Retries = nil, new(1000)
		s.Health.Type = new(fsm.HealthCommand)
		s.Health.Command = []string{"/app", "crash", "1", "not well"}
		s.Health.StartPeriod = new(fsm.Millis(60_000))
		d := c.DeployImage(t, "shop", name, s)
		all := c.Client(t)
		harness.Await(t, "the health check", 30*time.Second, func() error {
			now, err := all.Deployment(t.Context(), d.ID)
			if err == nil && now.Phase != fsm.PhaseHealthCheck {
				err = fmt.Errorf("it is %s in %s", now.Status, now.Phase)
			}
			return err
		})
		if _, err := all.Cancel(t.Context(), d.ID); err != nil {
			t.Fatal(err)
		}
		c.AwaitStatus(t, d, fsm.StatusCancelled)
		c.AwaitNoContainers(t, d.ID)
		c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	})
	t.Run("a version that never works", func(t *testing.T) {
		if _, err := c.Client(t).UpdateSettings(t.Context(), map[string]any{"max_attempts": 1}); err != nil {
			t.Fatal(err)
		}
		s := spec("bad")
		s.Command = []string{"crash", "7", "there is no database"}
		d := c.AwaitStatus(t, c.DeployImage(t, "shop", name, s), fsm.StatusFailed)
		if f := d.Failure; f == nil || !strings.Contains(strings.Join(f.LogTail, "\n")+f.Message, "there is no database") {
			t.Errorf("the failure does not show the application's last words: %+v", d.Failure)
		}
		c.AwaitNoContainers(t, d.ID)
		c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	})
	c.AwaitEqual(t)
}

// whereItHangs returns diagnostics for a hanging request: the application's last log lines and the connections with
// unread data.
func whereItHangs(c *harness.Cluster, deployment string) string {
	var out strings.Builder
	for _, args := range [][]string{{"bash", "-c", "ss -tnpe | awk '$2 > 0 || $3 > 0 || /docker-proxy/' | cut -c1-150 | head -40"},
		{"bash", "-c", "for c in $(docker ps -aq --filter label=kontiki.deployment=" + deployment + "); do echo $c; docker logs --tail 3 $c; done"}} {
		said, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		fmt.Fprintf(&out, "%s %v\n", said, err)
	}
	return out.String()
}

// slowly sends a request that takes three seconds. It closes begun when the response starts, and fails if the response
// is incomplete.
func slowly(ctx context.Context, n *harness.Node, host string, begun chan<- struct{}) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.IngressAddr+"/stream?ms=3000", nil)
	if err != nil {
		close(begun)
		return err
	}
	req.Host = host
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		close(begun)
		return err
	}
	defer res.Body.Close()
	head := make([]byte, 4)
	_, err = io.ReadFull(res.Body, head)
	close(begun)
	if err != nil {
		return err
	}
	rest, err := io.ReadAll(res.Body)
	if err == nil && string(head)+string(rest) != "one\ntwo\n" {
		err = fmt.Errorf("it ends with %q", rest)
	}
	return err
}

// An image that exists on only one node's engine is copied to another engine, which keeps serving it after the first
// node is gone.
func TestSystemImageIsCopiedBetweenEngines(t *testing.T) {
	t.Parallel()
	one, two := dockertest.Start(t), dockertest.Start(t)
	c := harness.StartCluster(t, 2, harness.Options{Engines: []string{one.Host, two.Host}})
	name := harness.AppImage(t, "one", two.Host)
	if found := dockertest.ListAll(t, one.Host).Images; len(found) > 0 {
		t.Fatalf("the engine that is to get the image has %+v", found)
	}
	spec := api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", name, spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "one")
	for i, e := range []*dockertest.Daemon{one, two} {
		all := dockertest.ListAll(t, e.Host)
		if len(all.Containers) != 1 || all.Containers[0].Labels["kontiki.deployment"] != d.ID || all.Containers[0].ImageID != d.Artifact.Image.ID {
			t.Errorf("engine %d has %+v", i+1, all.Containers)
		}
	}

	from, to := c.Nodes[1], c.Nodes[0]
	from.Kill(t)
	two.Stop() // also stops its container, which the other node could otherwise reach
	for range 20 {
		if got, err := harness.Get(to, harness.Host("shop"), "/"); err != nil || got != "one" {
			t.Fatalf("the node that is left answers %q, %v", got, err)
		}
	}
	two.Restart(t)
	from.Start(t)
	c.AwaitReady(t, from)
	c.AwaitServing(t, harness.Host("shop"), "/", "one")
}

// A folder with a Dockerfile is built once and its image is copied to every node. Its project file applies.
func TestDockerfileDeployments(t *testing.T) {
	c := threeNodes.Use(t, "api")
	d := c.AwaitStatus(t, c.DeployUpload(t, "api", harness.Dockerfile(t, "built"), api.Deploy{}), fsm.StatusActive)
	if d.Artifact.Kind != fsm.ArtifactImage || len(d.Instances) != 3 {
		t.Fatalf("%+v on %+v", d.Artifact, d.Instances)
	}
	c.AwaitServing(t, harness.Host("api"), "/", "built")
	c.AwaitServing(t, harness.Host("api"), "/env?name=FROM_FILE", "built")

	t.Run("cancelled in the middle", func(t *testing.T) {
		d := c.DeployUpload(t, "api", harness.Dockerfile(t, "never", `RUN ["/app", "sleep", "`+c.ID+`"]`), api.Deploy{})
		all := c.Client(t)
		harness.Await(t, "the build sleeps", 60*time.Second, func() error {
			logs, err := all.Logs(t.Context(), d.ID)
			for _, l := range logs.Lines {
				if strings.Contains(l.Line, "asleep") {
					return nil
				}
			}
			return fmt.Errorf("%d log lines, %v", len(logs.Lines), err)
		})
		if _, err := all.Cancel(t.Context(), d.ID); err != nil {
			t.Fatal(err)
		}
		c.AwaitStatus(t, d, fsm.StatusCancelled)
		harness.Await(t, "the step has ended", 30*time.Second, func() error {
			if found := dockertest.Processes(t, "/app", "sleep", c.ID); len(found) > 0 {
				return fmt.Errorf("there are %v", found)
			}
			return nil
		})
		c.AwaitServing(t, harness.Host("api"), "/", "built")
	})
	t.Run("that do not build", func(t *testing.T) {
		d := c.AwaitStatus(t, c.DeployUpload(t, "api", harness.Dockerfile(t, "never", `RUN ["/app", "crash", "9", "no compiler here"]`), api.Deploy{}), fsm.StatusFailed)
		if d.Failure.Code != "build_failed" || !strings.Contains(strings.Join(d.Failure.LogTail, "\n"), "no compiler here") {
			t.Errorf("%+v", d.Failure)
		}
		c.AwaitServing(t, harness.Host("api"), "/", "built")
	})
}
