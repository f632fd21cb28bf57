package systemtest

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/released"
)

// A container deployed by the released version writes data to an image VOLUME. The data survives the upgrade, the
// replacement of an unhealthy container, a redeploy (unless it requests fresh volumes), a failed deployment and a
// rollback. It is deleted with the project.
func TestSystemImageVolumeOutlivesContainers(t *testing.T) {
	t.Parallel()
	old := released.First.Binary(t)
	c := startCluster(t, 1, options{binary: old, engines: machine[:1], settings: map[string]any{"max_attempts": 1}})
	n := c.nodes[0]
	name := "kontiki-systemtest/keeps:" + strings.ToLower(c.id[len(c.id)-8:])
	dockertest.Load(t, "", dockertest.Image{Tag: name, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Files: map[string][]byte{"data/seed": []byte("of the image")},
		Labels: map[string]string{"of": name}})
	spec := api.Spec{Health: quick(), Env: map[string]string{"VERSION": "v1"}, StopGrace: ptr(fsm.Millis(2000))}
	first := c.ends(t, c.image(t, "store", name, spec), fsm.StatusActive)
	if _, err := get(n, host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	has := func(version string) {
		t.Helper()
		c.serves(t, host("store"), "/", version)
		c.serves(t, host("store"), "/read?path=/data/file", "kept")
		c.serves(t, host("store"), "/read?path=/data/seed", "of the image")
	}
	n.stop(t)
	n.binary = ""
	n.start(t)
	c.awaitReady(t, n)
	n.run(t, "upgrade", "--finish", "--server", "http://"+n.api, "--token", c.token)
	has("v1")
	if _, err := get(n, host("store"), "/sicken"); err != nil {
		t.Fatal(err)
	}
	await(t, "another container takes its place", time.Minute, func() error { // this container now always returns 500
		got, err := get(n, host("store"), "/")
		if err == nil && got != "v1" {
			err = errors.New(got)
		}
		return err
	})
	has("v1")

	spec.ImageVolumes = ptr(fsm.ImageVolumesFresh)
	fresh := c.ends(t, c.image(t, "store", name, spec), fsm.StatusActive)
	c.gone(t, first.ID)
	c.serves(t, host("store"), "/read?path=/data/seed", "of the image")
	if found, _ := get(n, host("store"), "/read?path=/data/file"); found == "kept" {
		t.Error("a version that begins anew has the data")
	}

	spec.ImageVolumes = nil
	spec.Env = map[string]string{"VERSION": "v2"}
	second := c.ends(t, c.image(t, "store", name, spec), fsm.StatusActive)
	has("v2")
	c.gone(t, fresh.ID)

	spec.Command = []string{"crash", "1", "no such option"}
	c.ends(t, c.image(t, "store", name, spec), fsm.StatusFailed)
	has("v2")

	back, err := c.client(t).Rollback(t.Context(), "store", first.ID)
	if err != nil {
		t.Fatal(err)
	}
	c.ends(t, back, fsm.StatusActive)
	has("v1")
	c.gone(t, second.ID)

	volumes := func() string {
		out, err := exec.CommandContext(t.Context(), "docker", "volume", "ls", "-q", "--filter", "label=kontiki.cluster="+c.id).CombinedOutput()
		if err != nil {
			t.Fatalf("list volumes: %v: %s", err, out)
		}
		return string(out)
	}
	if got := strings.Fields(volumes()); len(got) != 1 {
		t.Errorf("there are the volumes %v", got)
	}
	if err := c.client(t).DeleteProject(t.Context(), "store"); err != nil {
		t.Fatal(err)
	}
	c.purgeTrash(t)
	await(t, "its volumes are gone", 30*time.Second, func() error {
		if left := volumes(); left != "" {
			return errors.New(left)
		}
		return nil
	})
}
