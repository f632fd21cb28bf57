//go:build faults

package volume

import (
	"path/filepath"
	"strings"
	"testing"

	"kontiki/systemtest/harness"
)

// An update to an image with another C library is refused, and the database keeps running.
func TestAddedDatabaseKeepsItsCLibrary(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const image, other = "kontiki-systemtest/postgres", "kontiki-systemtest/postgres:other"
	o, dir := harness.SeparateHosts(t, 1), t.TempDir()
	harness.ImportImage(t, o.Engines[0], "postgres")
	harness.ChangeFiles(t, dir, map[string]string{"os-release": "ID=alpine\n"})
	docker := func(args ...string) []string {
		return harness.DockerFields(t, append([]string{"--host", o.Engines[0]}, args...)...)
	}
	container := docker("create", "--network", "none", image)[0]
	docker("cp", filepath.Join(dir, "os-release"), container+":/etc/")
	docker("commit", container, other)

	c := harness.StartCluster(t, 1, o)
	u := c.CLIUser(t, c.Nodes[0], c.Token)
	c.CLI(t, c.Nodes[0], "db", "add", "shop", "postgres", "--image", image)
	started := func() string {
		return u.Launch(t, strings.NewReader("SELECT pg_postmaster_start_time()"), "db shell shop -- -At").Exits(t, 0, "")
	}
	before := started()
	update := u.Launch(t, nil, "db update shop --image "+other)
	if <-update.Done; update.ProcessState.Success() || !strings.Contains(update.ErrOut.String(), "C library") {
		t.Errorf("the update ended with %s: %s", update.ProcessState, update.ErrOut.String())
	}
	if after := started(); after != before {
		t.Errorf("the database started at %s, and again at %s", before, after)
	}
}
