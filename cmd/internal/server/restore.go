//go:build linux

package server

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/backup"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/internal/config"
	"kontiki/internal/engine/teardown"
	"kontiki/inventory"
	"kontiki/node"
)

type restoreCmd struct {
	app  *cli.App
	node *nodeConfig
	key  backup.KeyFlags

	drill       bool
	noSnapshots bool
	generation  string

	s3AccessKey, s3SecretFile string
}

func newRestore(a *cli.App) *cobra.Command {
	r := &restoreCmd{app: a}
	c := &cobra.Command{
		Use: "restore <backup>", Short: "Restore a cluster from a backup, with this machine as its first node", Args: cobra.ExactArgs(1),
		Long: `Restores a cluster from a kontiki backup file into an empty data directory. The entire file is verified before anything is written. Start the
node afterwards with kontiki server, and join more nodes as usual.

The cluster keeps its ID, certificate authority, tokens, webhooks and secrets, so clients and git servers only need the new address. The former
nodes can no longer connect. This node needs an ID that none of them used. Sites are served as soon as the node starts, and
containers once it has a Docker engine. Volume data in the backup is held on this node, and restored before a project's first container starts
on any node. Deployments that were in progress at backup time are ended or restarted on this node.

If snapshots_to is set, the snapshots in S3 are imported, including those created after the backup. Each volume is restored from its newest
snapshot, unless the backup has newer data.

The settings and the path of the configuration file are saved in the data directory, so kontiki server needs only --data. Settings that contain
a password are not saved; the command lists those that you must pass to kontiki server again.`,
		Example: "  kontiki restore --data /var/lib/kontiki --node n4 --advertise 10.0.0.4 cluster.age",
		RunE:    func(c *cobra.Command, args []string) error { return r.run(c.Context(), args[0]) },
	}
	r.node = addNodeFlags(a, c)
	r.key.Add(c)
	c.Flags().BoolVar(&r.drill, "drill", false, "test the backup while the original cluster runs: turn off notifications, commit statuses, certificate orders and scheduled backups")
	c.Flags().BoolVar(&r.noSnapshots, "no-snapshots", false, "do not import volume snapshots from S3")
	c.Flags().StringVar(&r.generation, "generation", "", volume.GenerationUsage)
	c.Flags().StringVar(&r.s3AccessKey, "s3-access-key", "", "`ID` of an S3 access key that replaces the one in the backup")
	c.Flags().StringVar(&r.s3SecretFile, "s3-secret-file", "", "`file` with the secret of that access key, - for standard input")
	c.MarkFlagsRequiredTogether("s3-access-key", "s3-secret-file")
	c.MarkFlagsMutuallyExclusive("no-snapshots", "generation")
	return c
}

func (r *restoreCmd) run(ctx context.Context, file string) error {
	if err := r.node.loadForNewNode(); err != nil {
		return err
	}
	r.node.SetDefault("log_level", "warn") // hide the startup log messages
	cfg, err := r.node.config()
	if err != nil {
		return err
	}
	if r.drill && r.node.Text("postgres") != "" {
		return cli.Usage("unset postgres in the node's settings", "a drill would take over the original cluster's mirror")
	}
	with, err := backup.Openers(r.app, r.key)
	if err != nil {
		return err
	}
	var s3Secret string
	if r.s3AccessKey != "" {
		if s3Secret, err = r.app.Secret(r.s3SecretFile, "S3 secret key", false); err != nil {
			return err
		}
	}
	owner := r.node.Owner()
	var imported *api.ImportedSnapshots
	var stopped []node.UnmanagedService
	var missing []node.LostVolumes
	var drill func(string)
	var drillSnapshots string
	if r.drill {
		drill = func(url string) { drillSnapshots = url }
	}
	m, err := node.Restore(ctx, node.RestoreOptions{Config: cfg, Drill: drill, NodeID: r.node.Text("node"), With: with, Open: func() (io.ReadCloser, error) { return os.Open(file) },
		S3AccessKey: r.s3AccessKey, S3Secret: strings.TrimSpace(s3Secret), NoSnapshots: r.noSnapshots, Generation: r.generation, Imported: func(x api.ImportedSnapshots) { imported = &x },
		Stopped: func(x []node.UnmanagedService) { stopped = x }, Missing: func(x []node.LostVolumes) { missing = x },
		Accept: func(cluster string) error { return node.CheckNoVolumes(ctx, cfg, cluster, r.node.Text("node")) },
		Warn:   func(message string) { r.app.Notice("warning: %s", message) }})
	if err != nil {
		return cli.ConfigError(err)
	}
	if err := owner.Chown(cfg.DataDir); err != nil {
		return err
	}
	id, err := node.LoadIdentity(cfg.DataDir)
	if err != nil {
		return err
	}
	server := "https://" + reachable(id.APIAddr, id.Advertise)
	former, unchecked := node.FormerResources(ctx, cfg, m)
	if unchecked != nil && (len(m.Volumes) > 0 || imported != nil) {
		r.app.Notice("warning: cannot check this machine for newer volumes of the former nodes, or of an earlier restore: %s", errs.From(unchecked).Message)
	}
	warnOfFormerResources(r.app, m.Cluster, cfg.DockerHost, former)
	contextFlag := ""
	if r.drill {
		contextFlag = " --context drill"
		r.app.Warn("applications and their jobs run with the original variables. Before you start the node, block its access to outside databases and services")
		r.app.Notice("Once you have set the context as shown below, add --context drill to every command, or it goes to your current cluster.")
		r.app.Notice("Project URLs, also from kontiki open, still lead to production. Request the copy with: curl --connect-to ::<this machine>: <URL>")
		r.app.Notice("To end the drill, stop the node, run kontiki node cleanup --data %s --volumes, and delete that directory.", config.ShellQuote(cfg.DataDir))
	}
	if drillSnapshots != "" {
		r.app.Notice("Then delete the drill's snapshots, and nothing else in the bucket: %s", drillSnapshots)
	}
	if r.app.JSON {
		out := map[string]any{"backup": m, "node": id.NodeID, "server": server, "fingerprint": id.Fingerprint}
		if imported != nil {
			out["snapshots"] = imported
		}
		if stopped != nil {
			out["unmanaged"] = stopped
		}
		if missing != nil {
			out["missing_volumes"] = missing
		}
		return r.app.PrintJSON(out)
	}
	if err := backup.Show(r.app, file, m); err != nil {
		return err
	}
	if imported != nil {
		volume.ShowImportedSnapshots(r.app, *imported, m.Data)
	}
	r.app.Say(`
restored cluster %s with node %s
  next: %s
  then, with an existing token: kontiki context set%s --server %s --ca %s --token-file -
  or, if you have none: kontiki token create <name> --data %s`, m.Cluster, id.NodeID, r.node.StartCommand(), contextFlag, server, id.Fingerprint, config.ShellQuote(cfg.DataDir))
	r.app.Say("  then: tokens, users and the CA are as of the backup; repeat any later revocation or password change")
	sayHowToStart(r.app, stopped)
	for _, v := range missing {
		r.app.Warn(fmt.Sprintf("project %s: neither the backup nor an imported snapshot restores %s from node %s. The services that use this data stay down "+
			"until you run kontiki volume restore %[1]s, or start them with empty volumes: kontiki volume accept-empty %[1]s", v.Project, strings.Join(v.Names, ", "), v.Node))
	}
	return nil
}

// warnOfFormerResources names the containers and volumes of the backup's nodes that are on this machine.
func warnOfFormerResources(a *cli.App, cluster, dockerHost string, found map[string]inventory.Belongings) {
	for _, id := range slices.Sorted(maps.Keys(found)) {
		cleanup := teardown.CleanupLine(cluster, id)
		if dockerHost != "" {
			cleanup += " --docker-host " + config.ShellQuote(dockerHost)
		}
		if len(found[id].Containers) > 0 {
			a.Notice("warning: this machine has containers of node %s, which may still be running. Unless this is a restore drill, remove them before you start this node: %s", id, cleanup)
		}
		for _, v := range found[id].Volumes {
			a.Notice("warning: project %s: volume %s of node %s is on this machine, and may be newer than the backup. It is not used; to use it, check the content of the Docker volume %s, "+
				"and see kontiki volume import --help", v.Project, v.Name, id, v.ID)
		}
	}
}

// sayHowToStart names the next step for each service that a restore or recovery stopped.
func sayHowToStart(a *cli.App, stopped []node.UnmanagedService) {
	for _, u := range stopped {
		a.Say("  then: %s is stopped; copy its host path or driver volume from node %s to the nodes that can run it, and run: kontiki start %[1]s", u.Name(), u.Node)
	}
}
