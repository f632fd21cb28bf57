package volume

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// purgeTrash purges all entries, and waits until their nodes have removed the data.
func purgeTrash(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Await(t, "the trash to be purged", time.Minute, func() error {
		trash, err := c.Client(t).Trash(t.Context(), "")
		for _, e := range trash.Items {
			_, err = c.Client(t).PurgeTrash(t.Context(), e.Project, e.ID)
		}
		if len(trash.Items) > 0 {
			err = fmt.Errorf("it has %+v: %v", trash.Items, err)
		}
		return err
	})
}

// A deleted project's data is hidden from its namesake, and can be exported and restored until it is purged.
func TestSystemTrash(t *testing.T) {
	t.Parallel()
	faults := map[string]string{"trash.purge.before": "error", "trash.purge.after": "error"}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, faults) }})
	n, image := c.Nodes[0], harness.AppImage(t, "v1")
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	run := func(args ...string) string { return c.CLI(t, n, args...) }
	c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusActive)
	writeFileIn(t, n, "db", "/data/file", "first")

	if out := run("projects", "delete", "db", "--yes"); !strings.Contains(out, "volume data on "+n.Name+" (/data, 5 B) to the trash") {
		t.Errorf("the plan does not name the volume and its size: %s", out)
	}
	c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusActive)
	if got, err := harness.Get(n, harness.Host("db"), "/read?path=/data/file"); err == nil && got == "first" {
		t.Fatal("the new project reads the data of the deleted one")
	}
	trash, err := c.Client(t).Trash(t.Context(), "db")
	if err != nil || len(trash.Items) != 1 {
		t.Fatalf("the trash has %+v: %v", trash, err)
	}
	var archive bytes.Buffer
	if _, err := c.Client(t).ExportTrash(t.Context(), "db", trash.Items[0].ID, &archive); err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if err != nil {
			t.Fatalf("the export lacks the file: %v", err)
		}
		if content, _ := io.ReadAll(r); h.Name == "./file" && string(content) == "first" {
			break
		}
	}

	run("stop", "db")
	run("volume", "trash", "restore", "--project", "db", "--yes")
	run("start", "db")
	awaitFile(t, n, "db", "/data/file", "first")

	run("stop", "db")
	run("volume", "delete", "db", "data", "--yes")
	for point := range faults {
		n.Arm(t, point)
	}
	purgeTrash(t, c)
	for point := range faults {
		n.AwaitFired(t, point)
	}
	if left := c.OwnedBy(t, "db", "volume ls"); len(left) > 0 {
		t.Errorf("the volumes %v are left", left)
	}
}
