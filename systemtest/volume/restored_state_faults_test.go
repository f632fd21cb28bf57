//go:build faults

package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The data directories are restored from before a move, and Docker's disk is not. Repeating the move must not overwrite what the
// application has written since the first one. The network's containers, which keep running, must find the restored directory.
func TestAMoveAfterARestoreOfTheDataDirectoriesKeepsTheNewerData(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	h := dockertest.NewHost(t)
	engine := h.StartEngine(t, "").Host
	c := harness.StartCluster(t, 2, harness.Options{Hosts: []*dockertest.Namespace{h, h}, Engines: []string{engine, engine}, Settings: map[string]any{"alerts": map[string]any{"hold": "1ms"}}})
	first, second := c.Nodes[0], c.Nodes[1]
	image := "kontiki-systemtest/volume:" + strings.ToLower(c.ID)
	dockertest.Load(t, engine, dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	c.CLI(t, first, "node", "drain", second.Name, "--yes")
	c.AwaitStatus(t, c.DeployImage(t, "store", image, api.Spec{Network: &fsm.Network{Private: true}, Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(500))}), fsm.StatusActive)
	c.CLI(t, first, "node", "undrain", second.Name)
	file := func(path, want string) {
		t.Helper()
		harness.Await(t, path, 2*time.Minute, func() error {
			got, err := harness.Get(first, harness.Host("store"), path)
			if err == nil && want != "" && got != want {
				err = fmt.Errorf("the file contains %q", got)
			}
			return err
		})
	}
	whileStopped := func(change func(n *harness.Node, saved string)) {
		for _, n := range c.Nodes {
			n.Stop(t)
		}
		for _, n := range c.Nodes {
			change(n, filepath.Join(n.Dir, "saved"))
			n.Start(t)
		}
		c.AwaitReady(t, c.Nodes...)
	}
	file("/write?path=/data/file&text=monday", "")
	whileStopped(func(n *harness.Node, saved string) { harness.Shell(t, "cp", "-a", n.Data(), saved) })
	file("/read?path=/data/file", "monday")
	c.CLI(t, first, "volume", "move", "store", "--to", second.Name, "--yes")
	file("/write?path=/data/file&text=tuesday", "")

	whileStopped(func(n *harness.Node, saved string) {
		if err := os.RemoveAll(n.Data()); err != nil {
			t.Fatal(err)
		}
		harness.Shell(t, "cp", "-a", saved, n.Data())
	})
	var restore string
	harness.Await(t, "the alert", 2*time.Minute, func() error {
		alerts := c.CLI(t, first, "alerts", "--json")
		if restore = regexp.MustCompile(`volume restore store --stale --node n2 --generation \d+`).FindString(alerts); restore == "" {
			return fmt.Errorf("the alerts are %s", alerts)
		}
		return nil
	})
	file("/read?path=/data/file", "monday")
	c.CLI(t, first, "volume", "move", "store", "--to", second.Name, "--yes")
	c.CLI(t, first, append(strings.Fields(restore), "--yes")...)
	file("/read?path=/data/file", "tuesday")
	harness.Await(t, "the alert to end", 2*time.Minute, func() error {
		if alerts := c.CLI(t, first, "alerts", "--json"); strings.Contains(alerts, restore) {
			return fmt.Errorf("the alerts are %s", alerts)
		}
		return nil
	})
}
