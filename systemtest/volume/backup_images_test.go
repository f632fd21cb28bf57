package volume

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A backup with --images restores a project, and then the cluster, although neither the engine nor the registry has the image.
// In between, a restore sets aside data that it cannot snapshot.
func TestSystemRestoreWithoutRegistry(t *testing.T) {
	t.Parallel()
	const stored = "snapshot.pack.after"
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{stored: "error"}) }})
	n, registry := c.Nodes[0], dockertest.NewRegistry(t)
	registry.Push(t, "team/app", "1", dockertest.Image{Ports: []string{"8080/tcp"}, Files: map[string][]byte{"own": []byte(c.ID)}})
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	d := c.AwaitStatus(t, c.DeployImage(t, "shop", registry.Host+"/team/app:1", spec), fsm.StatusActive)
	writeFileIn(t, n, "shop", "/data/file", "kept")

	dir := t.TempDir()
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	backup := []string{"backup", file, "--volumes", "--recipient", strings.TrimSpace(string(n.Run(t, "backup", "key", key)))}
	verify := func() string { return c.CLI(t, n, "backup", "verify", file, "--identity-file", key) }
	c.CLI(t, n, backup...)
	harness.WantText(t, verify(), "requires a registry: image "+registry.Host+"/team/app@")
	c.CLI(t, n, append(backup, "--images")...)
	if out := verify(); strings.Contains(out, "requires a registry") {
		t.Errorf("the image is not included: %s", out)
	}
	registry.Forget("team/app", "1")

	deleteProject := func() {
		c.CLI(t, n, "projects", "delete", "shop", "--yes")
		harness.Await(t, "the removal of the image", time.Minute, func() error {
			if slices.ContainsFunc(dockertest.ListAll(t, "").Images, func(i dockertest.StoredImage) bool { return i.ID == d.Artifact.Image.ID }) {
				return errors.New("the engine has it")
			}
			return nil
		})
	}
	deleteProject()
	c.CLI(t, n, "projects", "restore", "shop", file, "--identity-file", key, "--yes")
	awaitFile(t, n, "shop", "/data/file", "kept")

	c.CLI(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	snapshots, err := c.Client(t).Snapshots(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	writeFileIn(t, n, "shop", "/data/file", "unreadable")
	n.Arm(t, stored)
	newest := slices.MaxFunc(snapshots.Items, func(a, b fsm.VolumeSnapshot) int { return cmp.Compare(a.Number, b.Number) })
	harness.WantText(t, c.CLI(t, n, "volume", "restore", "shop", "--snapshot", fmt.Sprint(newest.Number), "--yes"), "kept as a stale volume")
	awaitFile(t, n, "shop", "/data/file", "kept")
	if volumes, err := c.Client(t).Volumes(t.Context(), "shop"); err != nil || len(volumes.Stale) != 1 {
		t.Errorf("the stale volumes are %+v, %v", volumes.Stale, err)
	} else {
		harness.DockerFields(t, "volume", "inspect", volumes.Stale[0].DockerVolume)
	}

	deleteProject()
	n.Stop(t)
	_, restored := c.RestoredOnDocker(t, file, "--identity-file", key)
	awaitFile(t, restored, "shop", "/data/file", "kept")
}
