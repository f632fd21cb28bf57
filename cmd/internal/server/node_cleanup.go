//go:build linux

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/teardown"
	"kontiki/node"
)

type cleanupCmd struct {
	app     *cli.App
	options node.CleanupOptions
	volumes bool
	yes     bool
}

// NewNodeCleanup returns kontiki node cleanup.
func NewNodeCleanup(a *cli.App) *cobra.Command {
	x := &cleanupCmd{app: a}
	c := &cobra.Command{
		Use: "cleanup", Short: "Remove a lost node's containers from this machine's Docker engine", Args: cobra.NoArgs,
		Long: `Removes the containers of a former node from this machine's Docker engine, after confirmation. The containers are found by their
labels, so neither the node nor the cluster has to be running.

Use it if a node was removed while unreachable, or if its data is lost. A node that is removed while running, or restarted with another
engine, removes its own containers, except those with databases or uploads outside their volumes. This command removes those too.

Volumes are listed and kept. --volumes deletes them too, with all their data.`,
		Example: "  kontiki node cleanup --data /var/lib/kontiki\n  kontiki node cleanup --cluster 01JZX3V8Q4 --node n2",
		RunE:    func(c *cobra.Command, _ []string) error { return x.run(c.Context()) },
	}
	f := c.Flags()
	f.StringVar(&x.options.DataDir, "data", "", "the node's data directory")
	f.StringVar(&x.options.ClusterID, "cluster", "", "ID of the cluster, when there is no data directory")
	f.StringVar(&x.options.NodeID, "node", "", "ID of the node, when there is no data directory")
	f.StringVar(&x.options.DockerHost, "docker-host", "", "address of the Docker engine (default every engine that the node has used)")
	f.BoolVar(&x.volumes, "volumes", false, "also delete the node's volumes and their data")
	f.BoolVar(&x.yes, "yes", false, "skip the confirmation prompt")
	return c
}

// cleaned is what the command prints with --json.
type cleaned struct {
	Cluster string               `json:"cluster"`
	Node    string               `json:"node"`
	Engines []teardown.Resources `json:"engines"` // the resources that were found
	Volumes bool                 `json:"volumes"` // whether volumes were removed too
}

func (x *cleanupCmd) run(ctx context.Context) (err error) {
	x.options.Logger = slog.New(slog.DiscardHandler)
	found, err := node.OpenCleanup(ctx, x.options)
	if errs.CodeOf(err) == errs.Invalid {
		return cli.ConfigError(err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, found.Close()) }()
	containers, volumes := x.show(found)
	if containers == 0 && (volumes == 0 || !x.volumes) {
		x.app.Say("node %s has no containers on this machine", found.NodeID)
	} else {
		if x.options.DataDir == "" {
			x.app.Say("  ! without --data, this command cannot check that node %s is stopped", found.NodeID)
		}
		if err := x.app.Confirm(x.yes, fmt.Sprintf("Remove these resources from node %s?", found.NodeID)); err != nil {
			return err
		}
		if err := found.Run(ctx, x.volumes); err != nil {
			return err
		}
		x.app.Say("removed %s of node %s", cli.Count(containers, "container", "containers"), found.NodeID)
	}
	if x.app.JSON {
		return x.app.PrintJSON(cleaned{found.ClusterID, found.NodeID, found.Found, x.volumes})
	}
	return nil
}

// show prints what will be removed or kept, and returns the counts.
func (x *cleanupCmd) show(found *teardown.Cleanup) (containers, volumes int) {
	for _, r := range found.Found {
		for _, c := range r.Containers {
			if c.Project == "" { // it serves the node, as the router does
				x.app.Say("- system container %s", c.Name)
				continue
			}
			x.app.Say("- container %s of project %s, with any data outside its volumes", c.Name, c.Project)
		}
		for _, v := range r.Volumes {
			if x.volumes {
				x.app.Say("- volume %s of project %s, with all its data", v.Name, v.Project)
				continue
			}
			inspect, remove := engine.VolumeCommands(r.Engine, v.ID)
			x.app.Say("  ! volume %s of project %s is kept. Inspect it with %s, or remove it with %s", v.Name, v.Project, inspect, remove)
		}
		containers, volumes = containers+len(r.Containers), volumes+len(r.Volumes)
	}
	return containers, volumes
}
