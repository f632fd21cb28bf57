//go:build linux

package server

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/input"
	"kontiki/internal/config/contexts"
	"kontiki/node"
)

type initCmd struct {
	app        *cli.App
	node       *nodeConfig
	baseDomain string
	noContext  bool
	isolate    bool
	protect    bool
}

func newInit(a *cli.App) *cobra.Command {
	i := &initCmd{app: a}
	c := &cobra.Command{
		Use: "init", Short: "Create a cluster with this machine as its first node", Args: cobra.NoArgs,
		Long: `Creates a cluster in an empty data directory: its certificate authority, its first node and the first admin token, which is shown only once.
Start the node afterwards with kontiki server.

The settings and the path of the configuration file are saved in the data directory, so kontiki server needs only --data. Settings that contain
a password are not saved; the command lists those that you must pass to kontiki server again.

The address, token and fingerprint are stored in the context file, unless it already exists.

If Kontiki was installed as a package, no flags are needed: the configuration is /etc/kontiki/kontiki.yaml, and the node is named after the
host. It advertises the address of the network interface that has the default route.`,
		Example: "  kontiki init --data /var/lib/kontiki --node n1 --advertise 10.0.0.1",
		RunE:    func(c *cobra.Command, _ []string) error { return i.run(c.Context()) },
	}
	i.node = addNodeFlags(a, c)
	c.Flags().StringVar(&i.baseDomain, "base-domain", "", "base domain; projects are served as <project>.<base domain> (default kontiki.localhost)")
	c.Flags().BoolVar(&i.isolate, "isolate-projects", true, "give each single-container project its own network instead of the shared Docker bridge")
	c.Flags().BoolVar(&i.protect, "protect-old-deployments", false, "open old deployments only through expiring links; recommended")
	c.Flags().BoolVar(&i.noContext, "no-context", false, "do not write the context file")
	return c
}

// initResult is the JSON output of kontiki init.
type initResult struct {
	Cluster     string `json:"cluster"`
	Node        string `json:"node"`
	Server      string `json:"server"`
	Token       string `json:"token"`
	Fingerprint string `json:"fingerprint"`
	Context     string `json:"context,omitempty"`      // the context file that was written
	UserContext string `json:"user_context,omitempty"` // the context file of the user who ran sudo
}

func (i *initCmd) run(ctx context.Context) error {
	if err := i.node.loadForNewNode(); err != nil {
		return err
	}
	i.node.SetDefault("log_level", "warn") // hide the startup log messages
	cfg, err := i.node.config()
	if err != nil {
		return err
	}
	owner := i.node.Owner()
	created, err := node.Init(ctx, node.InitOptions{Config: cfg, NodeID: i.node.Text("node"), BaseDomain: input.Domain(i.baseDomain),
		Configure: func(s *fsm.Settings) {
			s.IsolateProjects, s.ProtectOldDeployments, s.RevealVariables = i.isolate, i.protect, true
		}})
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
	out := initResult{Cluster: created.ClusterID, Node: created.NodeID, Server: "https://" + reachable(id.APIAddr, id.Advertise), Token: created.Token, Fingerprint: created.Fingerprint}
	if !i.noContext {
		if err = storeContexts(i.app, &out); err != nil {
			return err
		}
	}
	if i.app.JSON {
		return i.app.PrintJSON(out)
	}
	return i.print(out)
}

// reachable returns the address at which other machines reach a listen address.
func reachable(listen, advertise string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil || host != "" && !net.ParseIP(host).IsUnspecified() {
		return listen
	}
	return net.JoinHostPort(advertise, port)
}

// storeContexts writes a context file for the current user and for the user who ran sudo, unless that user already has
// a context file. It records the paths in out.
func storeContexts(a *cli.App, out *initResult) (err error) {
	x := contexts.Context{Servers: []string{out.Server}, Token: out.Token, CA: out.Fingerprint}
	if out.Context, err = a.Contexts().Create(x); err != nil {
		return err
	}
	out.UserContext, err = contexts.Store{Getenv: a.Getenv, Name: a.ContextFlag}.CreateForSudoer(x) // root's current context does not apply
	return err
}

// stored returns the context files that were written.
func (out initResult) stored() []string {
	return slices.DeleteFunc([]string{out.Context, out.UserContext}, func(file string) bool { return file == "" })
}

func (i *initCmd) print(out initResult) error {
	i.app.Say("created cluster %s with node %s\n", out.Cluster, out.Node)
	rows := [][]string{{"server", out.Server}, {"admin token", out.Token + "   (shown only once)"}, {"CA fingerprint", out.Fingerprint}}
	for _, file := range out.stored() {
		rows = append(rows, []string{"stored in", file})
	}
	if err := i.app.Table(nil, rows); err != nil {
		return err
	}
	if len(out.stored()) == 0 {
		i.app.Say("\nto use this cluster: kontiki context set --server %s --ca %s --token-file -", out.Server, out.Fingerprint)
	}
	if !i.protect {
		i.app.Say("\nVisitors can guess the addresses of old deployments. Recommended: kontiki settings set protect_old_deployments=true")
	}
	i.app.Say("\n  next: %s", i.node.StartCommand())
	return nil
}
