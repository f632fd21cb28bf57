package volume

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// A container deployed by the released version writes data to an image VOLUME. The data survives the upgrade, the
// replacement of an unhealthy container, a redeploy (unless it requests fresh volumes), a failed deployment and a
// rollback. It is deleted with the project.
func TestSystemImageVolumeOutlivesContainers(t *testing.T) {
	t.Parallel()
	old := released.First.Binary(t)
	c := harness.StartCluster(t, 1, harness.Options{Binary: old, Engines: harness.SharedEngine[:1], Settings: map[string]any{"max_attempts": 1}})
	n := c.Nodes[0]
	name := "kontiki-systemtest/keeps:" + strings.ToLower(c.ID[len(c.ID)-8:])
	dockertest.Load(t, "", dockertest.Image{Tag: name, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Files: map[string][]byte{"data/seed": []byte("of the image")},
		Labels: map[string]string{"of": name}})
	spec := api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": "v1"}, StopGrace: new(fsm.Millis(2000))}
	first := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusActive)
	if _, err := harness.Get(n, harness.Host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	has := func(version string) {
		t.Helper()
		c.AwaitServing(t, harness.Host("store"), "/", version)
		c.AwaitServing(t, harness.Host("store"), "/read?path=/data/file", "kept")
		c.AwaitServing(t, harness.Host("store"), "/read?path=/data/seed", "of the image")
	}
	n.Stop(t)
	n.Binary = ""
	n.Start(t)
	c.AwaitReady(t, n)
	n.Run(t, "upgrade", "--finish", "--server", "http://"+n.APIAddr, "--token", c.Token)
	has("v1")
	if _, err := harness.Get(n, harness.Host("store"), "/sicken"); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "another container takes its place", time.Minute, func() error { // this container now always returns 500
		got, err := harness.Get(n, harness.Host("store"), "/")
		if err == nil && got != "v1" {
			err = errors.New(got)
		}
		return err
	})
	has("v1")

	spec.ImageVolumes = new(fsm.ImageVolumesFresh)
	fresh := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusActive)
	c.AwaitNoContainers(t, first.ID)
	c.AwaitServing(t, harness.Host("store"), "/read?path=/data/seed", "of the image")
	if found, _ := harness.Get(n, harness.Host("store"), "/read?path=/data/file"); found == "kept" {
		t.Error("a version that begins anew has the data")
	}

	spec.ImageVolumes = nil
	spec.Env = map[string]string{"VERSION": "v2"}
	second := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusActive)
	has("v2")
	c.AwaitNoContainers(t, fresh.ID)

	spec.Command = []string{"crash", "1", "no such option"}
	c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusFailed)
	has("v2")

	back, err := c.Client(t).Rollback(t.Context(), "store", first.ID)
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, back, fsm.StatusActive)
	has("v1")
	c.AwaitNoContainers(t, second.ID)

	volumes := func() string {
		out, err := exec.CommandContext(t.Context(), "docker", "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+c.ID).CombinedOutput()
		if err != nil {
			t.Fatalf("list volumes: %v: %s", err, out)
		}
		return string(out)
	}
	if got := strings.Fields(volumes()); len(got) != 1 {
		t.Errorf("there are the volumes %v", got)
	}
	if err := c.Client(t).DeleteProject(t.Context(), "store"); err != nil {
		t.Fatal(err)
	}
	purgeTrash(t, c)
	harness.Await(t, "its volumes are gone", 30*time.Second, func() error {
		if left := volumes(); left != "" {
			return errors.New(left)
		}
		return nil
	})
}
