package deploy

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A rollback is refused if the image was deleted from the registry and all engines. While the registry is unreachable,
// the rollback is accepted and then fails with the reason. The active deployment serves throughout. Once the registry
// has the image again, the rollback succeeds.
func TestSystemRollbackToDeletedImage(t *testing.T) {
	t.Parallel()
	hosts := []string{dockertest.Start(t).Host, dockertest.Start(t).Host}
	c := harness.StartCluster(t, 2, harness.Options{Engines: hosts})
	registry := dockertest.NewRegistry(t)
	image := func(version string) dockertest.Image {
		return dockertest.Image{Env: []string{"VERSION=" + version}, Ports: []string{"8080/tcp"}}
	}
	deploy := func(version string) fsm.Deployment {
		registry.Push(t, "team/app", version, image(version))
		d := c.AwaitStatus(t, c.DeployImage(t, "shop", registry.Host+"/team/app:"+version, api.Spec{Replicas: harness.AllReplicas(), Health: harness.QuickHealthCheck()}), fsm.StatusActive)
		if d.Artifact.Content != "" {
			t.Fatalf("what a registry gives is stored as %s", d.Artifact.Content)
		}
		c.AwaitServing(t, harness.Host("shop"), "/", version)
		return d
	}
	first, second := deploy("v1"), deploy("v2")
	for _, h := range hosts {
		harness.Await(t, "the container before is gone", 30*time.Second, func() error { return onlyOfDeployment(t, h, second.ID) })
		dockertest.RemoveImage(t, h, strings.TrimPrefix(first.Artifact.Image.ID, "sha256:"))
		if slices.ContainsFunc(dockertest.ListAll(t, h).Images, func(i dockertest.StoredImage) bool { return i.ID == first.Artifact.Image.ID }) {
			t.Fatal("the engine still has the image")
		}
	}
	registry.Forget("team/app", "v1")

	users := harness.Probe(t, c, "shop", 2, 20*time.Millisecond)
	users.SetAttempts(1)
	users.Allow("v2")
	for _, n := range c.Nodes { // each asks the others
		harness.Await(t, "the rollback is refused through node "+n.Name, time.Minute, func() error {
			d, err := c.Client(t, n).Rollback(t.Context(), "shop", first.ID)
			if err == nil { // another node was slow to respond
				c.AwaitStatus(t, d, fsm.StatusFailed)
				return errors.New("it was accepted")
			}
			if e := errs.From(err); e.Code != errs.Conflict || !strings.Contains(e.Message, "the content of deployment #1 is no longer available") ||
				!strings.Contains(e.Message, registry.Host) || !strings.Contains(e.Hint, "start a node or the registry that has the image") {
				return err
			}
			return nil
		})
	}

	// While the registry is unreachable, only an attempt can show that the image is gone.
	registry.Down(true)
	back, err := c.Client(t).Rollback(t.Context(), "shop", first.ID)
	if err != nil {
		t.Fatal(err)
	}
	registry.Down(false)
	failed := c.AwaitStatus(t, back, fsm.StatusFailed)
	f := failed.Failure
	if f == nil || f.Code != errs.ImageMissing || f.Phase != fsm.PhaseCopyingFiles || !strings.Contains(f.Message, first.Artifact.Image.ID) ||
		!strings.Contains(f.Hint, "start a node or registry that has the image") {
		t.Errorf("the failure is %+v", f)
	}
	t.Logf("%d requests, none failed", users.Check(t))
	for _, h := range hosts {
		harness.Await(t, "nothing is left of the rollback", 30*time.Second, func() error { return onlyOfDeployment(t, h, second.ID) })
	}

	registry.Push(t, "team/app", "v1", image("v1"))
	users.AlsoAllow("v1")
	if back, err = c.Client(t).Rollback(t.Context(), "shop", first.ID); err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, back, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	users.Check(t)
}

// onlyOfDeployment returns an error if an engine has containers that do not belong to the deployment.
func onlyOfDeployment(t *testing.T, host, id string) error {
	t.Helper()
	for _, x := range dockertest.ListAll(t, host).Containers {
		if x.Labels["kontiki.deployment"] != id {
			return errs.New(errs.Conflict, "there is %v", x.Names)
		}
	}
	return nil
}
