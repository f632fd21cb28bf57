//go:build linux

package server

import (
	"cmp"
	"log/slog"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/config"
	"kontiki/internal/config/nodeconf"
	"kontiki/node"
)

// nodeConfig connects a command's flags to the node settings.
type nodeConfig struct {
	*nodeconf.Config // set by load
	app              *cli.App
	cmd              *cobra.Command
}

// addNodeFlags adds --config and a flag for each node setting to c.
func addNodeFlags(a *cli.App, c *cobra.Command) *nodeConfig {
	c.Flags().String("config", "", "configuration file, see kontiki.example.yaml (KONTIKI_CONFIG)")
	for _, s := range nodeconf.Settings {
		c.Flags().String(nodeconf.FlagName(s.Key), s.Default, s.Usage)
	}
	return &nodeConfig{app: a, cmd: c}
}

// nodeSources returns the sources of node settings, except flags.
func nodeSources(a *cli.App) nodeconf.Sources {
	return nodeconf.Sources{Getenv: a.Getenv, SystemConfig: a.SystemConfig, Identity: func(dataDir string) (nodeconf.Identity, bool) {
		id, err := node.LoadIdentity(dataDir)
		return nodeconf.Identity{Node: id.NodeID, Advertise: id.Advertise, ClusterAddr: id.ClusterAddr, APIAddr: id.APIAddr,
			IngressAddr: id.IngressAddr, IngressTLSAddr: id.IngressTLSAddr}, err == nil
	}}
}

// load reads and validates the settings. Errors have exit code 2 and name the source of the value.
func (n *nodeConfig) load(required ...string) (err error) {
	src := nodeSources(n.app)
	src.Flags = map[string]string{"config": n.cmd.Flag("config").Value.String()}
	for _, s := range nodeconf.Settings {
		if f := n.cmd.Flag(nodeconf.FlagName(s.Key)); f.Changed {
			src.Flags[s.Key] = f.Value.String()
		}
	}
	if n.Config, err = nodeconf.Load(src, required...); err != nil || n.Mirror.DSN == "" {
		return cli.ConfigError(err)
	}
	if e := errs.From(node.MirrorConfig(n.Mirror).Check()); e != nil {
		return cli.Usage(e.Hint, "%s: %s", n.Origin("postgres"), e.Message)
	}
	return nil
}

// loadForNewNode is like load, for the commands that create a node.
func (n *nodeConfig) loadForNewNode() error {
	if err := n.load("data", "node"); err != nil {
		return err
	}
	return cli.ConfigError(cmp.Or(n.RequireFixedPorts(), n.CheckCreate(n.cmd.Name())))
}

// config converts the settings to a node.Config.
func (n *nodeConfig) config() (node.Config, error) {
	maxUpload, err := config.ParseSize(n.Text("max_upload"))
	if err != nil {
		return node.Config{}, err
	}
	level := new(slog.LevelVar)
	cfg := node.Config{
		DataDir: n.Text("data"), Advertise: n.Text("advertise"), Engine: n.Text("engine"), DockerHost: n.Text("docker_host"), Machine: node.HardwareAddresses(os.DirFS("/sys")),
		ClusterAddr: n.Text("cluster_addr"), APIAddr: n.Text("api_addr"), IngressAddr: n.Text("ingress_addr"),
		IngressTLSAddr: n.Text("ingress_tls_addr"), AccessLog: n.Text("access_log"), MaxUpload: maxUpload, StopWithin: n.Duration("stop_within"), Settings: n.SavedContent(), Logger: n.logger(level), LogLevel: level, Mirror: node.MirrorConfig(n.Mirror),
	}
	if cfg.Labels, err = nodeconf.ParseLabels(n.Text("labels")); err != nil {
		return node.Config{}, err
	}
	if cfg.Trusted, err = nodeconf.ParseNetworks(n.Text("trusted_proxies")); err != nil {
		return node.Config{}, err
	}
	if cfg.Peers, err = nodeconf.ParsePeers(n.Text("peers")); err != nil {
		return node.Config{}, err
	}
	if text := n.Text("builds"); text != "" {
		if cfg.Builds, err = strconv.Atoi(text); err != nil {
			return node.Config{}, err
		}
	}
	cfg.Timing.Heartbeat, cfg.Timing.Election, cfg.Timing.Lease = n.Duration("raft_heartbeat"), n.Duration("raft_election"), n.Duration("raft_lease")
	return cfg, nil
}

// logger returns a logger that writes to standard error, and initializes level from the settings.
func (n *nodeConfig) logger(level *slog.LevelVar) *slog.Logger {
	if err := level.UnmarshalText([]byte(n.Text("log_level"))); err != nil {
		level.Set(slog.LevelInfo) // unreachable: the value was validated
	}
	options := &slog.HandlerOptions{Level: level}
	if format := n.Text("log_format"); format == "json" || format == "auto" && !n.app.Terminal {
		return slog.New(slog.NewJSONHandler(n.app.Err, options))
	}
	return slog.New(slog.NewTextHandler(n.app.Err, options))
}
