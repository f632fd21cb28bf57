package systemtest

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
)

// purgeTrash purges all entries, and waits until their nodes have removed the data.
func (c *cluster) purgeTrash(t *testing.T) {
	t.Helper()
	await(t, "the trash to be purged", time.Minute, func() error {
		trash, err := c.client(t).Trash(t.Context(), "")
		for _, e := range trash.Items {
			_, err = c.client(t).PurgeTrash(t.Context(), e.Project, e.ID)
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
	c := startCluster(t, 1, options{engines: machine[:1], env: func(n *node) []string { return n.faultEnv(t, faults) }})
	n, image := c.nodes[0], appImage(t, "v1")
	spec := api.Spec{Health: quick(), StopGrace: ptr(fsm.Millis(1000)), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	run := func(args ...string) string { return c.kontiki(t, n, args...) }
	c.ends(t, c.image(t, "db", image, spec), fsm.StatusActive)
	writeFileIn(t, n, "db", "/data/file", "first")

	if out := run("projects", "delete", "db", "--yes"); !strings.Contains(out, "volume data on "+n.name+" (/data, 5 B) to the trash") {
		t.Errorf("the plan does not name the volume and its size: %s", out)
	}
	c.ends(t, c.image(t, "db", image, spec), fsm.StatusActive)
	if got, err := get(n, host("db"), "/read?path=/data/file"); err == nil && got == "first" {
		t.Fatal("the new project reads the data of the deleted one")
	}
	trash, err := c.client(t).Trash(t.Context(), "db")
	if err != nil || len(trash.Items) != 1 {
		t.Fatalf("the trash has %+v: %v", trash, err)
	}
	var archive bytes.Buffer
	if _, err := c.client(t).ExportTrash(t.Context(), "db", trash.Items[0].ID, &archive); err != nil {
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
		n.arm(t, point)
	}
	c.purgeTrash(t)
	for point := range faults {
		n.awaitFired(t, point)
	}
	if left := c.ownedBy(t, "db", "volume ls"); len(left) > 0 {
		t.Errorf("the volumes %v are left", left)
	}
}
