package cmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"runtime/debug"

	"github.com/spf13/cobra"

	"kontiki/errs"
	"kontiki/internal/base/loopback"
	"kontiki/node"
)

type serverCmd struct {
	app  *app
	node *nodeConfig
	dev  bool

	place *devPlace // of a --dev node
}

func newServer(a *app) *cobra.Command {
	s := &serverCmd{app: a}
	c := &cobra.Command{
		Use: "server", Short: "Run this machine's node", Args: cobra.NoArgs,
		Long: `Runs the node whose data directory kontiki init or kontiki join has made.

SIGINT or SIGTERM stops it. The node serves until no user request has come for a second, hands over leadership and finishes
its answers, all within --stop-within. A second signal stops it at once.

With --dev it starts a cluster of one node to play with, at the usual ports of this machine where they are free. Your other commands
use it while it runs, and say so if you have another cluster. When it stops, everything in it is removed, unless --data names a folder
to keep it in: the next start with the same folder goes on with the same cluster, token and projects.`,
		Example: `  kontiki server --data /var/lib/kontiki
  kontiki server --config /etc/kontiki.yaml
  kontiki server --dev
  kontiki server --dev --data ./playground`,
		RunE: func(c *cobra.Command, _ []string) error { return s.run(c.Context()) },
	}
	s.node = addNodeFlags(a, c)
	c.Flags().BoolVar(&s.dev, "dev", false, "run a cluster of one node to play with")
	return c
}

// gcPercent lets the heap grow to three times what lives in it. A node's heap is small, a few tens of megabytes for
// thousands of deployments, and collecting it at every doubling was a tenth of a busy node's time.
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
	if err := s.node.refuseRun(); err != nil {
		return err
	}
	cfg, err := s.node.config()
	if err != nil {
		return err
	}
	id, err := node.LoadIdentity(cfg.DataDir)
	if errs.CodeOf(err) == errs.NotFound {
		return &exitError{code: ExitUsage, err: err}
	}
	if err != nil {
		return configError(err)
	}
	if name := s.node.values["node"]; name.Text != "" && name.Text != id.NodeID {
		return usage("leave the name out, or give the data directory of that node", "%s: the data directory is that of node %s, not of %s", name.Origin, id.NodeID, name.Text)
	}
	s.node.heedFile(cfg)
	s.node.askAgain(cfg)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return configError(err)
	}
	return s.serve(ctx, n, cfg, serverAnswer{Cluster: id.ClusterID, Node: id.NodeID})
}

// serverAnswer is what server prints once it listens.
type serverAnswer struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	API     string `json:"api"`
	Ingress string `json:"ingress"`
	Secure  string `json:"ingress_tls,omitempty"` // the ingress over HTTPS
	Nodes   string `json:"nodes"`                 // where the other nodes reach it
	Token   string `json:"token,omitempty"`
	// Context is the file by which the user's other commands find a --dev node while it runs, and Data the folder that keeps its cluster.
	Context string `json:"context,omitempty"`
	Data    string `json:"data,omitempty"`

	fingerprint string // of the cluster's authority
}

// runAgain runs a node, and once more whenever it has to begin anew.
func runAgain(ctx context.Context, n *node.Node, cfg node.Config) error {
	err := n.Run(ctx)
	for errors.Is(err, node.ErrAnew) && ctx.Err() == nil {
		if n, err = node.Open(ctx, cfg); err == nil {
			err = n.Run(ctx)
		}
	}
	return err
}

func (s *serverCmd) serve(ctx context.Context, n *node.Node, cfg node.Config, out serverAnswer) error {
	out.Nodes, out.API, out.Ingress = n.Addrs()
	out.Secure = n.TLSAddr()
	if out.Token == "" {
		if err := s.print(out); err != nil {
			return err
		}
		return runAgain(ctx, n, cfg)
	}
	return s.serveDev(ctx, n, out)
}

func (s *serverCmd) print(out serverAnswer) error {
	if s.app.json {
		return s.app.printJSON(out)
	}
	ingress := cmp.Or(out.Ingress, "none while another process has its port")
	if out.Secure != "" {
		ingress += " and for HTTPS " + out.Secure
	}
	s.app.say("node %s of cluster %s listens: API %s, ingress %s, other nodes %s", out.Node, out.Cluster, out.API, ingress, out.Nodes)
	if out.Token == "" {
		return nil
	}
	return s.sayDev(out)
}

// freePorts gives loopback addresses nobody listens on, which are ours until this process ends.
func freePorts(n int) (addrs []string, err error) {
	addrs = make([]string, n)
	for i := range addrs {
		if addrs[i], err = loopback.Address(); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
