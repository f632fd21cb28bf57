package volume

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A restart replaces the container long before the background scan has looked at it.
func TestDataOutsideVolumesGoesToTheTrash(t *testing.T) {
	t.Parallel()
	faults := map[string]string{"docker.rescue.before": "error", "docker.rescue.after": "error"}
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, faults) }})
	n, image := c.Nodes[0], harness.AppImage(t, "v1")
	for point := range faults {
		n.Arm(t, point)
	}
	for project, mode := range map[string]fsm.ImageVolumes{"notes": "", "scratch": fsm.ImageVolumesFresh} {
		spec := api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000))}
		if mode != "" {
			spec.ImageVolumes = &mode
		}
		c.AwaitStatus(t, c.DeployImage(t, project, image, spec), fsm.StatusActive)
		c.AwaitServing(t, harness.Host(project), "/write?path=/notes.db&text="+url.QueryEscape("SQLite format 3\x00first note"), "")
		c.CLI(t, n, "restart", project)
	}
	for point := range faults {
		n.AwaitFired(t, point)
	}
	harness.Await(t, "the old containers to be removed", time.Minute, func() error {
		if left := append(c.OwnedBy(t, "notes", "ps -a"), c.OwnedBy(t, "scratch", "ps -a")...); len(left) != 2 {
			return fmt.Errorf("the containers are %v", left)
		}
		return nil
	})
	trash, err := c.Client(t).Trash(t.Context(), "")
	if err != nil || len(trash.Items) == 0 {
		t.Fatalf("the trash has %+v: %v", trash, err)
	}
	for _, e := range trash.Items { // a removal that fails after the entry is recorded adds another
		var archive bytes.Buffer
		if _, err := c.Client(t).ExportTrash(t.Context(), e.Project, e.ID, &archive); err != nil || e.Project != "notes" || !strings.Contains(archive.String(), "first note") {
			t.Errorf("the entry %+v has %d bytes: %v", e, archive.Len(), err)
		}
	}
	awaitInStatus(t, c, "notes", "saved from a removed container: /notes.db")
	purgeTrash(t, c)
	if left := c.OwnedBy(t, "notes", "volume ls"); len(left) > 0 {
		t.Errorf("the volumes %v are left", left)
	}
}

func awaitInStatus(t *testing.T, c *harness.Cluster, project, text string) {
	t.Helper()
	harness.Await(t, "the status to say "+text, 2*time.Minute, func() error {
		if status := c.CLI(t, c.Nodes[0], "status", project); !strings.Contains(status, text) {
			return fmt.Errorf("it is %s", status)
		}
		return nil
	})
}
