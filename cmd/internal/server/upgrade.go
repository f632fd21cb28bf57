//go:build linux

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/base/buildinfo"
	"kontiki/internal/config/nodeconf"
	"kontiki/internal/upgrade"
	"kontiki/node"
)

type upgradeCmd struct {
	upgradeStatusCmd
	options upgrade.Options
	check   bool
	yes     bool
}

// NewUpgrade returns kontiki upgrade.
func NewUpgrade(a *cli.App) *cobra.Command {
	u := &upgradeCmd{app: a}
	c := &cobra.Command{
		Use: "upgrade", Short: "Upgrade this machine's node, or show the cluster's upgrade progress", Args: cobra.NoArgs,
		Long: `When run from a new binary, this command replaces the installed binary, restarts this machine's node and waits until the node accepts writes. If the
node is not ready in time, the previous binary is restored. --check only reports whether the upgrade is possible, and in which order to upgrade
the nodes. Upgrade one node at a time; the cluster stays available.

The node is found through its systemd service, or among the processes that run the installed binary. Without systemd the command prints what to
restart, unless you pass a command with --restart.

When run from the installed binary, it shows the cluster's feature level and each node's version. A new version may support a higher level. The
cluster stays at its level until all nodes are upgraded, and until then each node can be downgraded.

Once all nodes have been ready on the new version for ten minutes, the cluster moves to the next level automatically; --finish does so
immediately. An unreachable node blocks this until it returns or is removed.

Moving to the next level cannot be undone. Afterwards, a node with an older version fails to start, and may wrongly report a damaged snapshot.
Do not move or delete that node's data; upgrade kontiki on it instead.`,
		Example: "  ./kontiki upgrade --check\n  ./kontiki upgrade\n  kontiki upgrade\n  kontiki upgrade --finish",
		RunE:    func(c *cobra.Command, _ []string) error { return u.run(c.Context()) },
	}
	f := c.Flags()
	u.addFlags(c)
	f.BoolVar(&u.check, "check", false, "only check whether the upgrade is possible, and show the order in which to upgrade the nodes")
	f.StringVar(&u.options.Target, "to", "", "`path` of the installed binary (default: the one that the systemd service runs, or kontiki in PATH)")
	f.StringVar(&u.options.Unit, "unit", "kontiki.service", "the node's systemd `service`")
	f.StringVar(&u.options.RestartCommand, "restart", "", "`command` that restarts the node, instead of systemctl restart")
	f.StringVar(&u.options.DataDir, "data", "", "data `directory` of this machine's node (default: the one that the systemd service or running process uses)")
	f.DurationVar(&u.options.Timeout, "within", 3*time.Minute, "how long to wait for the node to become ready")
	f.BoolVar(&u.options.Installed, "installed", false, "only restart the node; use this if the new binary is already installed")
	f.StringVar(&u.options.Previous, "previous", "", "previous binary `file` to restore if the new version fails (requires --installed)")
	f.BoolVar(&u.options.Force, "force", false, "restart the node even if other nodes are down and the cluster would lose quorum during the restart")
	f.BoolVar(&u.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (u *upgradeCmd) run(ctx context.Context) error {
	if u.options.Installed != (u.options.Previous != "") {
		return cli.Usage("kontiki upgrade --installed --previous FILE", "--installed and --previous must be used together")
	}
	switch {
	case u.check:
		if u.finish {
			u.app.Warn("--finish is ignored, because --check changes nothing")
		}
		return u.runCheck(ctx)
	case u.finish:
		return u.progress(ctx)
	}
	p, err := u.upgrader().Run(ctx)
	switch {
	case errors.Is(err, upgrade.ErrNothingToReplace):
		return u.progress(ctx)
	case err == nil && p != nil && u.app.JSON:
		return u.app.PrintJSON(p)
	}
	return upgradeError(err)
}

func (u *upgradeCmd) runCheck(ctx context.Context) error {
	p, err := u.upgrader().Check(ctx)
	if err != nil {
		return upgradeError(err)
	}
	if u.app.JSON {
		return cmp.Or(u.app.PrintJSON(p), p.Err())
	}
	return cmp.Or(u.showPlan(p), p.Err())
}

func (u *upgradeCmd) upgrader() *upgrade.Upgrader {
	hasIdentity := func(dataDir string) bool {
		_, err := node.LoadIdentity(dataDir)
		return errs.CodeOf(err) != errs.NotFound
	}
	return &upgrade.Upgrader{
		Options: u.options, Version: node.Version, SearchPath: u.app.Getenv("PATH"), Client: u.app.Client,
		Node:     upgrade.LocalNode{Query: node.Ask, Inspect: node.Look, HasIdentity: hasIdentity, DataDir: dataDirOf},
		ShowPlan: u.showPlan, Progress: u.app.Say,
		Confirm: func(question string) error { return u.app.Confirm(u.yes, question) },
	}
}

// upgradeError attaches an exit code to an error from package upgrade.
func upgradeError(err error) error {
	switch {
	case errors.Is(err, upgrade.ErrUsage):
		return &cli.ExitError{Code: cli.ExitUsage, Err: err}
	case errors.Is(err, upgrade.ErrRolledBack):
		return &cli.ExitError{Code: cli.ExitWentBack, Err: err}
	case errors.Is(err, upgrade.ErrNotRestarted):
		return &cli.ExitError{Code: cli.ExitNotStarted, Err: err}
	}
	return err
}

// dataDirOf determines a node's data directory from its flags, environment and configuration file.
func dataDirOf(p upgrade.Process) (string, error) {
	c := &cobra.Command{Use: "server", FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}}
	paths := []string{"data", "config"} // may be relative to the node's working directory
	settings := addNodeFlags(&cli.App{Getenv: func(key string) string {
		value := p.Getenv(key)
		if value != "" && slices.ContainsFunc(paths, func(name string) bool { return nodeconf.EnvName(name) == key }) {
			return resolvePath(p.Dir, value)
		}
		return value
	}}, c)
	if err := c.ParseFlags(p.Args); err != nil {
		return "", cli.Usage("specify the data directory with --data", "failed to find the data directory of the node: %w", err)
	}
	for _, name := range paths {
		if flag := c.Flag(name); flag.Changed {
			if err := flag.Value.Set(resolvePath(p.Dir, flag.Value.String())); err != nil {
				return "", err
			}
		}
	}
	if err := settings.load("data"); err != nil {
		return "", err
	}
	return resolvePath(p.Dir, settings.Text("data")), nil
}

// resolvePath resolves path relative to dir.
func resolvePath(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// showPlan prints the results of the checks and the order of the nodes, unless --json is set.
func (u *upgradeCmd) showPlan(p *upgrade.Plan) error {
	if u.app.JSON {
		return nil
	}
	subject, can := "the cluster", "can"
	switch {
	case p.Node != "":
		subject = fmt.Sprintf("node %s of cluster %s", p.Node, p.Cluster)
	case p.Cluster != "":
		subject = "cluster " + p.Cluster
	}
	if !p.OK {
		can = "cannot"
	}
	u.app.Say("%s %s be upgraded to kontiki %s for %s\n", subject, can, p.Binary.Version, p.Binary.Platform)
	rows := make([][]string, len(p.Checks))
	for i, f := range p.Checks {
		rows[i] = []string{f.Check, f.Result, f.Message}
	}
	if err := u.app.Table([]string{"check", "result", "message"}, rows); err != nil {
		return err
	}
	for _, f := range p.Checks {
		if f.Hint != "" {
			u.app.Say("  next: %s", f.Hint)
		}
	}
	if len(p.Order) < 2 {
		return nil
	}
	fmt.Fprintln(u.app.Out)
	rows = make([][]string, len(p.Order))
	for i, t := range p.Order {
		state := "pending"
		if t.Updated {
			state = "upgraded"
		}
		rows[i] = []string{fmt.Sprint(i + 1), t.Node, cli.OrDash(t.Role), cli.OrDash(buildinfo.Display(t.Version)), state, t.Ready}
	}
	if err := u.app.Table([]string{"order", "node", "role?", "version?", "state", "readiness URL"}, rows); err != nil {
		return err
	}
	u.app.Say("\n  Upgrade one node at a time, in this order. Wait for each node's readiness URL to return 200 before you continue.")
	return nil
}
