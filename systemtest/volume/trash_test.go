package volume

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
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

// The trash keeps a deleted project's last snapshot through garbage collection, so the data survives the loss of its Docker volume.
func TestSystemTrashKeepsTheLastSnapshot(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	n, image := c.Nodes[0], harness.AppImage(t, "v1")
	spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}}
	run := func(args ...string) string { return c.CLI(t, n, args...) }
	awaitCollected := func(v fsm.VolumeSnapshot) {
		t.Helper()
		harness.Await(t, fmt.Sprint("the files of snapshot ", v.Number, " to be removed"), time.Minute, func() error {
			files, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*", "*", strings.TrimPrefix(v.Root, "sha256:")))
			if len(files) > 0 {
				err = fmt.Errorf("%s exists", files[0])
			}
			return err
		})
	}
	c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusActive)
	for _, content := range []string{"first", "second"} {
		writeFileIn(t, n, "db", "/data/file", content)
		writeFileIn(t, n, "db", "/files/file", content)
		run("volume", "snapshot", "db")
	}
	snapshots, err := c.Client(t).Snapshots(t.Context(), "db")
	if err != nil || len(snapshots.Items) != 2 {
		t.Fatalf("the snapshots are %+v: %v", snapshots, err)
	}
	slices.SortFunc(snapshots.Items, func(a, b fsm.VolumeSnapshot) int { return cmp.Compare(a.Number, b.Number) })
	run("projects", "delete", "db", "--yes")
	awaitCollected(snapshots.Items[0])
	var trash api.Trash
	harness.Await(t, "the volumes to be unused", time.Minute, func() error {
		if trash, err = c.Client(t).Trash(t.Context(), "db"); err != nil || !trash.Items[0].Measured || len(c.OwnedBy(t, "db", "ps -a")) > 0 {
			return fmt.Errorf("the trash has %+v: %v", trash, err)
		}
		return nil
	})
	harness.DockerFields(t, append([]string{"volume", "rm"}, c.OwnedBy(t, "db", "volume ls")...)...)

	next := "volume restore db --snapshot 2 --volume data"
	if out := run("volume", "trash", "restore", trash.Items[0].ID, "--yes"); !strings.Contains(out, "next: kontiki "+next) {
		t.Fatalf("the restore does not name the snapshot: %s", out)
	}
	run(strings.Fields(next + " --yes")...)
	c.AwaitStatus(t, c.DeployImage(t, "db", image, spec), fsm.StatusActive)
	awaitFile(t, n, "db", "/data/file", "second")
	if got, err := harness.Get(n, harness.Host("db"), "/read?path=/files/file"); err == nil && got == "second" {
		t.Error("the snapshot has also brought back the volume that stayed in the trash")
	}

	run("projects", "delete", "db", "--yes")
	purgeTrash(t, c)
	awaitCollected(snapshots.Items[1])
}
