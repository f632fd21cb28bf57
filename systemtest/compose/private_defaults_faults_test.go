//go:build faults

package compose

import (
	"net/netip"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func TestNothingIsPublicByDefault(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	o.Settings = map[string]any{"isolate_projects": true}
	c := &harness.LinkedCluster{Cluster: harness.StartCluster(t, 1, o), Hosts: o.Hosts, Engines: o.Engines, App: harness.AppImage(t, "v1", o.Engines...)}

	t.Run("single containers cannot reach each other", func(t *testing.T) {
		for _, project := range []string{"shop", "stranger"} {
			c.AwaitStatus(t, c.DeployImage(t, project, c.App, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
			c.AwaitServing(t, harness.Host(project), "/", "v1")
		}
		shop, to := c.Inside(t, 0, "shop"), netip.AddrPortFrom(addresses(t, c, "shop")[0], harness.DatabasePort)
		shop.Serve(t, harness.DatabasePort, "shop")
		harness.Connect(t, shop, "tcp", to, "shop")
		if name, err := c.Inside(t, 0, "stranger").Call("tcp", to, harness.CallTimeout); err == nil {
			t.Errorf("another project reached %q", name)
		}
	})

	t.Run("a port that does not speak HTTP requires a route", func(t *testing.T) {
		const port = 7777
		dir := t.TempDir()
		harness.ChangeFiles(t, dir, map[string]string{"compose.yaml": "services: {game: {image: '" + c.App + "', command: sleep, ports: ['15432:7777']}}"})
		deploy := func(t *testing.T, project string, flags ...string) (string, error) {
			var output harness.SharedBuffer
			cmd := c.CLIUser(t, c.Nodes[0], c.Token).Command(t, append([]string{"deploy", dir, "--project", project, "--yes"}, flags...)...)
			cmd.Stdout, cmd.Stderr = &output, &output
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			dockertest.NamespaceOf(t, c.Engines[0], c.Container(t, 0, "kontiki.project="+project).ID).Serve(t, port, project)
			err := cmd.Wait()
			return output.String(), err
		}
		output, err := deploy(t, "guessed")
		if err == nil {
			t.Errorf("the deployment succeeded:\n%s", output)
		}
		harness.WantText(t, output, "a response in another protocol", "--route none")
		if output, err := deploy(t, "chosen", "--route", "none"); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		harness.Connect(t, &dockertest.Namespace{}, "tcp", netip.AddrPortFrom(c.Hosts[0].Addr, harness.PublishedPort), "chosen")
	})
}
