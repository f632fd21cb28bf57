package cmd

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/config"
	"kontiki/node"
)

// setting is a node setting. It is read from the flag --<key with dashes>, the environment variable KONTIKI_<KEY> or
// the configuration file, in that order.
type setting struct {
	key, usage, fallback string
	check                func(string) error // nil accepts any value
}

var nodeSettings = []setting{
	{"data", "the node's data directory", "", nil},
	{"node", "the node's name: lower-case letters, digits and hyphens", "", func(s string) error { return fsm.CheckName("node", s) }},
	{"advertise", "host name or IP address at which other nodes reach this one", "", checkHost},
	{"peers", "cluster addresses of other nodes, if all have moved: comma-separated name=host:port", "", func(s string) error { _, err := parsePeers(s); return err }},
	{"cluster_addr", "listen address for the other nodes (default " + node.DefaultClusterAddr + ")", "", checkAddress},
	{"api_addr", "listen address for the API (default " + node.DefaultAPIAddr + ")", "", checkAddress},
	{"ingress_addr", "HTTP listen address for deployed projects (default " + node.DefaultIngressAddr + ")", "", checkAddress},
	{"ingress_tls_addr", "HTTPS listen address for deployed projects (default port 7443 on the host of ingress_addr)", "", checkAddress},
	{"trusted_proxies", "proxies whose X-Forwarded headers and PROXY protocol are trusted: IPs or networks, separated by commas", "", func(s string) error { _, err := parseNetworks(s); return err }},
	{"engine", "engine that runs deployments: docker, embedded (static sites only), or auto (docker if available)", node.EngineAuto, oneOf(node.EngineAuto, node.EngineEmbedded, node.EngineDocker)},
	{"docker_host", "address of the Docker engine", "", nil},
	{"postgres", "URL of the PostgreSQL mirror, without a password: postgres://user@host/name?sslmode=verify-full", "", nil},
	{"postgres_password_file", "file with the password of the PostgreSQL database", "", nil},
	{"max_upload", "maximum size of an uploaded archive", "512MiB", func(s string) error { _, err := config.ParseSize(s); return err }},
	{"builds", "maximum number of concurrent image builds (default half the cores)", "", checkBuilds},
	{"stop_within", "graceful shutdown timeout", node.DefaultStopWithin.String(), checkStop},
	{"raft_heartbeat", "how long a follower waits for the leader before it starts an election", node.DefaultRaftHeartbeat.String(), checkRaft},
	{"raft_election", "how long a candidate waits for votes", node.DefaultRaftElection.String(), checkRaft},
	{"raft_lease", "how long a leader keeps leading without contact with a quorum", node.DefaultRaftLease.String(), checkRaft},
	{"log_level", "debug, info, warn or error", "info", oneOf("debug", "info", "warn", "error")},
	{"log_format", "text, json, or auto, which is text on a terminal and json elsewhere", "auto", oneOf("auto", "text", "json")},
}

// nodeConfig merges a node's flags, environment, configuration file and saved settings.
type nodeConfig struct {
	app    *app
	cmd    *cobra.Command
	file   string // the configuration file, "" for none
	values map[string]config.Value
	filed  map[string]config.Value // values from the configuration file
	told   map[string]config.Value // settings saved in the data directory
	edited []string                // settings that were edited in the saved configuration file
	lost   error                   // why the saved configuration file cannot be read
	mirror node.MirrorConfig
	system bool // the node belongs to the installed package
}

// addNodeFlags adds --config and a flag for each node setting to c.
func addNodeFlags(a *app, c *cobra.Command) *nodeConfig {
	c.Flags().String("config", "", "configuration file, see kontiki.example.yaml (KONTIKI_CONFIG)")
	for _, s := range nodeSettings {
		c.Flags().String(flagName(s.key), s.fallback, s.usage)
	}
	return &nodeConfig{app: a, cmd: c}
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }
func envName(key string) string  { return "KONTIKI_" + strings.ToUpper(key) }

// load reads and validates the settings. Errors have exit code 2 and name the source of the value.
func (n *nodeConfig) load(required ...string) error {
	keys := settingKeys()
	n.file = cmp.Or(n.cmd.Flag("config").Value.String(), n.app.Getenv("KONTIKI_CONFIG"))
	if n.file == "" && slices.Contains(required, "data") && !n.cmd.Flag("data").Changed {
		n.file = n.app.systemConfig()
		n.system = n.file != ""
	}
	if err := n.readFile(keys); err != nil {
		return err
	}
	if err := n.recall(keys); err != nil {
		return err
	}
	for _, s := range nodeSettings {
		if err := n.settle(s); err != nil {
			return err
		}
	}
	if n.system && slices.Contains(required, "node") {
		n.preferMachine()
	}
	n.system = n.system || n.ofPackage()
	for _, key := range required {
		if n.text(key) == "" {
			at := fmt.Sprintf("--%s or %s", flagName(key), envName(key))
			if n.file != "" {
				at += ", or as " + n.file + ":1:" + key
			}
			return usage("set it with "+at, "%s is missing", key)
		}
	}
	if err := n.checkRaftOrder(); err != nil {
		return err
	}
	if err := n.loadMirror(); err != nil {
		return err
	}
	return n.checkPorts()
}

func settingKeys() []string {
	keys := make([]string, len(nodeSettings))
	for i, s := range nodeSettings {
		keys[i] = s.key
	}
	return keys
}

// readFile reads the configuration file, if there is one.
func (n *nodeConfig) readFile(keys []string) error {
	n.values, n.filed = map[string]config.Value{}, nil
	if n.file == "" {
		return nil
	}
	found, err := config.ReadFlat(n.file, keys, "kontiki.example.yaml")
	if err != nil {
		return configError(err)
	}
	n.values, n.filed = found, maps.Clone(found)
	return nil
}

// settle picks a setting's value by precedence and validates it.
func (n *nodeConfig) settle(s setting) error {
	flag := n.cmd.Flag(flagName(s.key))
	switch env := n.app.Getenv(envName(s.key)); {
	case flag.Changed:
		n.values[s.key] = config.Value{Text: flag.Value.String(), Origin: "--" + flagName(s.key)}
	case env != "":
		n.values[s.key] = config.Value{Text: env, Origin: envName(s.key)}
	case n.values[s.key].Text != "":
	case n.told[s.key].Text != "":
		n.values[s.key] = n.told[s.key]
	default:
		n.values[s.key] = config.Value{Text: s.fallback, Origin: s.key}
		return nil
	}
	v := n.values[s.key]
	if s.check == nil {
		return nil
	}
	if err := s.check(v.Text); err != nil {
		e := errs.From(err)
		return usage(e.Hint, "%s: %s", v.Origin, e.Message)
	}
	return nil
}

// prefer changes a setting's default. It has no effect if a value was specified.
func (n *nodeConfig) prefer(key, text string) {
	if n.values[key].Origin == key {
		n.values[key] = config.Value{Text: text, Origin: key}
	}
}

func (n *nodeConfig) text(key string) string { return n.values[key].Text }

// checkPorts refuses two listeners on one port.
func (n *nodeConfig) checkPorts() error {
	keys := []string{"cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"} // the default of the last one yields to the others
	defaults := map[string]string{keys[0]: node.DefaultClusterAddr, keys[1]: node.DefaultAPIAddr, keys[2]: node.DefaultIngressAddr}
	taken := map[string]string{} // port to the setting that uses it
	for _, key := range keys {
		v := n.values[key]
		origin := v.Origin
		if v.Text == "" {
			v.Text = defaults[key]
			origin = key + " (default " + v.Text + ")"
		}
		_, port, err := net.SplitHostPort(v.Text)
		if err != nil || port == "0" {
			continue
		}
		if other := taken[port]; other != "" {
			return usage("use a different port for each", "%s: port %s is already used by %s", origin, port, other)
		}
		taken[port] = origin
	}
	return nil
}

// refuseFreePorts rejects port 0, because other nodes need a fixed address.
func (n *nodeConfig) refuseFreePorts() error {
	for _, key := range []string{"cluster_addr", "api_addr", "ingress_addr", "ingress_tls_addr"} {
		if _, port, err := net.SplitHostPort(n.text(key)); err == nil && strings.Trim(port, "0") == "" {
			return usage("specify a port number; only kontiki server --dev picks a free port", "%s: %s is not a fixed port", n.values[key].Origin, n.text(key))
		}
	}
	return nil
}

// config converts the settings to a node.Config.
func (n *nodeConfig) config() (node.Config, error) {
	most, err := config.ParseSize(n.text("max_upload"))
	if err != nil {
		return node.Config{}, err
	}
	level := new(slog.LevelVar)
	cfg := node.Config{
		DataDir: n.text("data"), Advertise: n.text("advertise"), Engine: n.text("engine"), DockerHost: n.text("docker_host"),
		ClusterAddr: n.text("cluster_addr"), APIAddr: n.text("api_addr"), IngressAddr: n.text("ingress_addr"),
		IngressTLSAddr: n.text("ingress_tls_addr"), MaxUpload: most, StopWithin: n.duration("stop_within"), Settings: n.remembered(), Logger: n.logger(level), LogLevel: level, Mirror: n.mirror,
	}
	if cfg.Trusted, err = parseNetworks(n.text("trusted_proxies")); err != nil {
		return node.Config{}, err
	}
	if cfg.Peers, err = parsePeers(n.text("peers")); err != nil {
		return node.Config{}, err
	}
	if text := n.text("builds"); text != "" {
		if cfg.Builds, err = strconv.Atoi(text); err != nil {
			return node.Config{}, err
		}
	}
	cfg.Timing.Heartbeat, cfg.Timing.Election, cfg.Timing.Lease = n.duration("raft_heartbeat"), n.duration("raft_election"), n.duration("raft_lease")
	return cfg, nil
}

// parseNetworks parses comma-separated IP addresses and CIDR networks. An address becomes a single-host network.
func parseNetworks(s string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, text := range strings.FieldsFunc(s, func(c rune) bool { return c == ',' || c == ' ' }) {
		network, err := netip.ParsePrefix(text)
		if ip, ipErr := netip.ParseAddr(text); ipErr == nil {
			network, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return nil, errs.New(errs.Invalid, "%q is neither an IP nor a network", text).WithHint("use the format 10.0.0.5, 192.168.0.0/16")
		}
		out = append(out, network)
	}
	return out, nil
}

// parsePeers parses a list of name=host:port pairs.
func parsePeers(s string) (map[string]string, error) {
	out := map[string]string{}
	for _, text := range splitList(s) {
		name, addr, _ := strings.Cut(text, "=")
		host, port, err := net.SplitHostPort(addr)
		if err == nil {
			err = cmp.Or(fsm.CheckName("node", name), checkHost(host), checkAddress(addr))
		}
		if err != nil || strings.Trim(port, "0") == "" {
			return nil, errs.New(errs.Invalid, "%q is not a valid name=host:port pair", text).WithHint("use the format n2=10.0.0.2:7401, n3=10.0.0.3:7401")
		}
		out[name] = addr
	}
	return out, nil
}

func checkStop(s string) error {
	if d, err := time.ParseDuration(s); err != nil || d < time.Second || d > time.Hour {
		return errs.New(errs.Invalid, "%q is not a valid shutdown timeout", s).WithHint("specify a duration from 1s to 1h, such as 30s")
	}
	return nil
}

func checkBuilds(s string) error {
	if n, err := strconv.Atoi(s); err != nil || n < 1 || n > 1000 {
		return usage("specify 1 to 1000, or omit it to use half the cores", "%q is not a number of builds", s)
	}
	return nil
}

// logger returns a logger that writes to standard error, and initializes level from the settings.
func (n *nodeConfig) logger(level *slog.LevelVar) *slog.Logger {
	if err := level.UnmarshalText([]byte(n.text("log_level"))); err != nil {
		level.Set(slog.LevelInfo) // unreachable: the value was validated
	}
	options := &slog.HandlerOptions{Level: level}
	if format := n.text("log_format"); format == "json" || format == "auto" && !n.app.Terminal {
		return slog.New(slog.NewJSONHandler(n.app.Err, options))
	}
	return slog.New(slog.NewTextHandler(n.app.Err, options))
}

func checkAddress(s string) error {
	host, port, err := net.SplitHostPort(s)
	n, portErr := strconv.ParseUint(port, 10, 16)
	if err == nil && portErr == nil && n <= 65535 && !strings.ContainsAny(host, " /") {
		return nil
	}
	return errs.New(errs.Invalid, "%q is not a listen address", s).WithHint("use host:port or :port, with a port from 0 to 65535")
}

func checkHost(s string) error {
	ip := net.ParseIP(s)
	if s == "" || strings.ContainsAny(s, " /:") && ip == nil || ip != nil && ip.IsUnspecified() {
		return errs.New(errs.Invalid, "%q is not a host name or an IP", s).WithHint("specify a host name or an IP address, without a port")
	}
	return nil
}

func oneOf(all ...string) func(string) error {
	return func(s string) error {
		if slices.Contains(all, s) {
			return nil
		}
		return errs.New(errs.Invalid, "%q is not one of %s", s, strings.Join(all, ", ")).WithHint("use one of these values")
	}
}
