//go:build linux

package server

import (
	"cmp"
	"context"
	"errors"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/config/contexts"
	"kontiki/node"
)

type serverCmd struct {
	app  *cli.App
	node *nodeConfig
	dev  bool

	devLock *contexts.DevLock // held while a --dev node runs
}

func newServer(a *cli.App) *cobra.Command {
	s := &serverCmd{app: a}
	c := &cobra.Command{
		Use: "server", Short: "Run this machine's node", Args: cobra.NoArgs,
		Long: `Runs the node in a data directory that kontiki init or kontiki join created.

SIGINT or SIGTERM starts a graceful shutdown: the node serves until it has received no request for a second, transfers leadership and finishes
in-flight requests, all within --stop-within. A second signal stops it immediately.

--dev starts a single-node development cluster, on the default ports if they are free. Your other commands use it while it runs, and print a
notice if you also have another cluster. Its data is deleted when it stops, unless you set --data: restarting with the same folder resumes the
same cluster, token and projects. It runs containers if Docker is available.`,
		Example: `  kontiki server --data /var/lib/kontiki
  kontiki server --config /etc/kontiki.yaml
  kontiki server --dev
  kontiki server --dev --data ./playground`,
		RunE: func(c *cobra.Command, _ []string) error { return s.run(c.Context()) },
	}
	s.node = addNodeFlags(a, c)
	c.Flags().BoolVar(&s.dev, "dev", false, "run a single-node development cluster")
	return c
}

// gcPercent lets the heap grow to three times its live size. A node's heap is small (tens of megabytes for thousands of
// deployments), and the default setting cost a tenth of a busy node's CPU time.
const gcPercent = 200

func (s *serverCmd) run(ctx context.Context) error {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if s.dev {
		return s.runDev(ctx)
	}
	if err := s.node.load("data"); err != nil {
		return err
	}
	if err := s.node.CheckRun(); err != nil {
		return cli.ConfigError(err)
	}
	cfg, err := s.node.config()
	if err != nil {
		return err
	}
	id, err := node.LoadIdentity(cfg.DataDir)
	if errs.CodeOf(err) == errs.NotFound {
		return &cli.ExitError{Code: cli.ExitUsage, Err: err}
	}
	if err != nil {
		return cli.ConfigError(err)
	}
	if name := s.node.Text("node"); name != "" && name != id.NodeID {
		return cli.Usage("omit the node name, or specify that node's data directory", "%s: the data directory belongs to node %s, not %s", s.node.Origin("node"), id.NodeID, name)
	}
	s.node.ApplyFileEdits(cfg.Logger)
	s.node.WarnMissing(cfg.Logger)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return cli.ConfigError(err)
	}
	return s.serve(ctx, n, cfg, Info{Cluster: id.ClusterID, Node: id.NodeID})
}

// Info is the output of kontiki server once it is listening.
type Info struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	API     string `json:"api"`
	Ingress string `json:"ingress"`
	Secure  string `json:"ingress_tls,omitempty"` // HTTPS ingress address
	Nodes   string `json:"nodes"`                 // listen address for the other nodes
	Token   string `json:"token,omitempty"`
	// Context is the file through which other commands find a running --dev node. Data is the directory that persists
	// its cluster.
	Context string `json:"context,omitempty"`
	Data    string `json:"data,omitempty"`

	fingerprint string // fingerprint of the cluster's CA
}

// runWithResync runs a node, and reopens it whenever it has to resync from a snapshot.
func runWithResync(ctx context.Context, n *node.Node, cfg node.Config) error {
	err := n.Run(ctx)
	for errors.Is(err, node.ErrResync) && ctx.Err() == nil {
		if n, err = node.Open(ctx, cfg); err == nil {
			err = n.Run(ctx)
		}
	}
	return err
}

func (s *serverCmd) serve(ctx context.Context, n *node.Node, cfg node.Config, out Info) error {
	out.Nodes, out.API, out.Ingress = n.Addrs()
	out.Secure = n.TLSAddr()
	if out.Token == "" {
		if err := s.print(out); err != nil {
			return err
		}
		return runWithResync(ctx, n, cfg)
	}
	return s.serveDev(ctx, n, out)
}

func (s *serverCmd) print(out Info) error {
	if s.app.JSON {
		return s.app.PrintJSON(out)
	}
	ingress := cmp.Or(out.Ingress, "none (the port is in use)")
	if out.Secure != "" {
		ingress += " and HTTPS " + out.Secure
	}
	s.app.Say("node %s of cluster %s is listening: API %s, ingress %s, node-to-node %s", out.Node, out.Cluster, out.API, ingress, out.Nodes)
	if out.Token == "" {
		return nil
	}
	return s.printDevUsage(out)
}
