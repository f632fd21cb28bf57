//go:build faults

package volume

import (
	"net/url"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

func TestOnlyAContainerThatVanishesLosesItsData(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	n, image := c.Nodes[0], harness.AppImage(t, "v1")
	for _, project := range []string{"stopped", "removed"} {
		c.AwaitStatus(t, c.DeployImage(t, project, image, api.Spec{Health: harness.QuickHealthCheck(), StopGrace: new(fsm.Millis(1000))}), fsm.StatusActive)
		c.AwaitServing(t, harness.Host(project), "/write?path=/notes.db&text="+url.QueryEscape("SQLite format 3\x00note"), "")
	}
	n.Stop(t) // a node scans its containers when it starts
	n.Start(t)
	c.AwaitReady(t, n)
	const warning = "has data outside its volumes"
	awaitInStatus(t, c, "stopped", warning)
	awaitInStatus(t, c, "removed", warning)

	u := c.CLIUser(t, n, c.Token)
	u.Launch(t, nil, "stop stopped").Exits(t, 0, warning)
	u.Launch(t, nil, "start stopped").Exits(t, 0, "")
	harness.DockerFields(t, append([]string{"rm", "--force"}, c.OwnedBy(t, "removed", "ps -a")...)...)
	awaitInStatus(t, c, "removed", "/notes.db could not be saved: the container was removed outside Kontiki")
	if status := c.CLI(t, n, "status", "stopped"); strings.Contains(status, "could not be saved") {
		t.Errorf("a stop is reported as a loss: %s", status)
	}
}
