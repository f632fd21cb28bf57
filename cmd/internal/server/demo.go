//go:build linux

package server

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"kontiki/cmd/demo"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/internal/config/nodeconf"
	"kontiki/node"
)

type demoCmd struct {
	app     *cli.App
	keep    bool
	engine  string
	compose string
}

func newDemo(a *cli.App) *cobra.Command {
	d := &demoCmd{app: a}
	c := &cobra.Command{
		Use: "demo", Short: "Run a three-node demo that survives a leader failure", Args: cobra.NoArgs,
		Long: `Starts three nodes on loopback and deploys a site of 301 files through a follower. It then requests pages from all three nodes continuously,
like a load balancer with retries, deploys a second version and kills the leader (SIGKILL) in the middle of a phase. The deployment goes live
under the next leader, and the killed node restarts and catches up.

If a Docker engine is available (DOCKER_HOST, or the default socket), a fourth node joins with that engine. It builds a Dockerfile and runs the
image, which is then reachable through every node. The image is also deployed as another project, redeployed under load with different
variables, and rolled back. With --compose, the example Compose application is deployed and redeployed too.

If Pebble, Let's Encrypt's test CA, is next to this program or on the PATH, the site is also deployed with a domain. The cluster obtains a
certificate, and every node serves the domain over HTTPS. Run "make demo" to build Pebble.

If PostgreSQL is installed, the demo starts a private server and mirrors the state to it. After the leader is killed, it checks that an SQL
query returns the same phases as the cluster.

The exit code is 0 only if no request failed, all nodes have the same state, and each of the three serves every page of the new version. The
demo cleans up after itself unless --keep is set. With --engine docker, the image that serves the site is not removed from Docker.`,
		RunE: func(c *cobra.Command, _ []string) error { return d.run(c.Context()) },
	}
	c.Flags().BoolVar(&d.keep, "keep", false, "leave the cluster running and print how to reach it")
	c.Flags().StringVar(&d.engine, "engine", node.EngineEmbedded, "engine that serves the site: embedded, docker or auto")
	c.Flags().StringVar(&d.compose, "compose", "", "`folder` of the example Compose application (examples/compose); build its program first")
	return c
}

func (d *demoCmd) run(ctx context.Context) error {
	if err := nodeconf.OneOf(node.EngineEmbedded, node.EngineDocker, node.EngineAuto)(d.engine); err != nil {
		return cli.ConfigError(err)
	}
	kept, err := demo.Run(ctx, demo.Config{Engine: d.engine, Compose: d.compose, Keep: d.keep, Progress: d.app.Say, Report: d.report,
		Usable: func(ctx context.Context) error { return node.EngineUsable(ctx, "") }, AwaitNetworkRemoval: node.AwaitNetworkRemoval})
	if err != nil || kept == nil {
		return err
	}
	if d.app.JSON {
		return d.app.PrintJSON(kept.Fields)
	}
	_, err = io.WriteString(d.app.Out, kept.Text)
	return err
}

// report prints the demo's results.
func (d *demoCmd) report(r demo.Report) error {
	if d.app.JSON {
		return d.app.PrintJSON(r.Fields)
	}
	var steps [][]string
	for _, created := range r.Deployments {
		for _, row := range deploy.StepRows(created.Steps) {
			steps = append(steps, append([]string{created.Project, fmt.Sprint(created.Number)}, row...))
		}
	}
	fmt.Fprintln(d.app.Out)
	if err := d.app.Table(append([]string{"project", "number"}, deploy.StepsHead...), steps); err != nil {
		return err
	}
	fmt.Fprintln(d.app.Out)
	return d.app.Table(nil, r.Rows)
}
