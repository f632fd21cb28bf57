package node

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"runtime"
	"time"

	"kontiki/cluster"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
)

// Version is this build's, set by the linker.
var Version = "dev"

// Config is what a running node needs. Empty addresses are taken from the node's identity.
type Config struct {
	DataDir     string
	ClusterAddr string // listen address for the other nodes
	APIAddr     string // listen address for users
	IngressAddr string // listen address for the users of what is deployed
	// IngressTLSAddr is the listen address for the same users over TLS; "" for the port of DefaultIngressTLSAddr at the host of IngressAddr.
	IngressTLSAddr string
	Advertise      string            // host name or IP by which the others reach this node
	Peers          map[string]string // cluster addresses of other nodes, by ID, where this one may not find them: all have moved
	Trusted        []netip.Prefix    // proxies in front of the ingress whose X-Forwarded headers and PROXY protocol are believed
	Engine         string            // EngineAuto, EngineEmbedded or EngineDocker
	EngineHint     string            // how this node gets a Docker engine when it has none, "" for the usual way
	DockerHost     string            // address of the Docker engine, "" for the usual one
	Mirror         MirrorConfig
	Settings       []byte         // what Init, Join and Restore write to SettingsFile; nil for nothing
	MaxUpload      int64          // bytes, 0 for 512 MiB
	Timing         cluster.Timing // of the Raft group; zero fields for the defaults
	Builds         int            // images this node builds at a time, 0 for half its cores
	StopWithin     time.Duration  // for users when the node is told to stop, 0 for DefaultStopWithin
	Logger         *slog.Logger
	LogLevel       *slog.LevelVar // what Logger goes by, which can be changed while the node runs; nil for one that cannot
	FullPass       time.Duration  // how often this node, as leader, asks all nodes what they have; 0 for the usual minute
	Distance       time.Duration  // between two messages to a channel; 0 for the usual 30 s
	Steady         time.Duration  // how long all nodes are to be ready on a version before the cluster goes on to its level; 0 for DefaultSteady
}

// The engines.
const (
	EngineAuto     = "auto"     // docker when it answers or the node has run on it, else embedded
	EngineEmbedded = "embedded" // static sites, served by the node itself
	EngineDocker   = "docker"
)

// The default listen addresses.
const (
	DefaultAPIAddr     = ":7400"
	DefaultClusterAddr = ":7401"
	DefaultIngressAddr = ":7480"
	// DefaultIngressTLSAddr has the host of IngressAddr: a node that serves users on one address only does so over TLS too.
	DefaultIngressTLSAddr = ":7443"
)

// DefaultStopWithin is how long a node that is told to stop takes at most for users to go elsewhere and have their answers.
const DefaultStopWithin = 30 * time.Second

// DefaultSteady is the time in which an administrator sees whether a new version is good, and can go back.
const DefaultSteady = 10 * time.Minute

// The default timings of the Raft group.
const (
	DefaultRaftHeartbeat = cluster.DefaultHeartbeat
	DefaultRaftElection  = cluster.DefaultElection
	DefaultRaftLease     = cluster.DefaultLease
)

// InitOptions make a cluster.
type InitOptions struct {
	Config
	NodeID     string
	BaseDomain string       // "" for the default
	Settings   fsm.Settings // zero for the defaults
	Level      fsm.Level    // that the cluster begins at; 0 for the newest
}

// InitResult is what Init made. Token is the first admin's and stored nowhere.
type InitResult struct {
	ClusterID, NodeID, Token, Fingerprint string
}

// JoinOptions make a node of an existing cluster.
type JoinOptions struct {
	Config
	NodeID string
	URL    string // of any node's API
	Token  string // as kontiki token join shows it
}

// JoinResult is what Join made.
type JoinResult struct {
	ClusterID, NodeID string
}

func (c Config) withDefaults() Config {
	c.ClusterAddr = cmp.Or(c.ClusterAddr, DefaultClusterAddr)
	c.APIAddr = cmp.Or(c.APIAddr, DefaultAPIAddr)
	c.IngressAddr = cmp.Or(c.IngressAddr, DefaultIngressAddr)
	c.Advertise = cmp.Or(c.Advertise, "127.0.0.1")
	c.Engine = cmp.Or(c.Engine, EngineAuto)
	c.MaxUpload = cmp.Or(c.MaxUpload, 512<<20)
	c.StopWithin = cmp.Or(c.StopWithin, DefaultStopWithin)
	c.Steady = cmp.Or(c.Steady, DefaultSteady)
	if c.Builds == 0 {
		c.Builds = max(1, runtime.NumCPU()/2)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// validate refuses what cannot work; the error is of code Invalid and names the field.
func (c Config) validate() error {
	if c.DataDir == "" {
		return errs.New(errs.Invalid, "no data directory is given").WithField("data").WithHint("name one with --data")
	}
	ports := map[string]string{}
	for _, a := range []struct{ field, addr string }{
		{"cluster_addr", c.ClusterAddr}, {"api_addr", c.APIAddr}, {"ingress_addr", c.IngressAddr}, {"ingress_tls_addr", c.IngressTLSAddr},
	} {
		if a.addr == "" { // the default gives way to the others
			continue
		}
		_, port, err := net.SplitHostPort(a.addr)
		if err != nil {
			return errs.New(errs.Invalid, "%s is %q, which is not a listen address", a.field, a.addr).WithField(a.field).WithHint("give host:port or :port")
		}
		if other, taken := ports[port]; taken && port != "0" {
			return errs.New(errs.Invalid, "%s and %s have the same port %s", other, a.field, port).WithField(a.field).WithHint("give each its own")
		}
		ports[port] = a.field
	}
	if c.Builds < 0 || c.Builds > 1000 {
		return errs.New(errs.Invalid, "builds is %d", c.Builds).WithField("builds").WithHint("give 1 to 1000, or leave it out for half the cores")
	}
	switch c.Engine {
	case EngineAuto, EngineEmbedded, EngineDocker:
		return nil
	}
	return errs.New(errs.Invalid, "engine is %q", c.Engine).WithField("engine").WithHint("give auto, embedded or docker")
}

// SettingsFile is where the data directory keeps what its node was told at the beginning, for who starts it.
const SettingsFile = "settings.yaml"

// keepSettings writes down what the node was told. It comes before the identity, without which there is no node.
func (c Config) keepSettings() error {
	if len(c.Settings) == 0 {
		return nil
	}
	return disk.Replace(c.path(SettingsFile), c.Settings)
}

func (c Config) path(parts ...string) string {
	return filepath.Join(append([]string{c.DataDir}, parts...)...)
}

// tlsAddr gives the listen address for users over TLS.
func (c Config) tlsAddr() string {
	if c.IngressTLSAddr != "" {
		return c.IngressTLSAddr
	}
	host, _, _ := net.SplitHostPort(c.IngressAddr) // it was checked
	_, port, _ := net.SplitHostPort(DefaultIngressTLSAddr)
	return net.JoinHostPort(host, port)
}

// advertised gives the address by which others reach a listen address of this node.
func (c Config) advertised(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return listen
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = c.Advertise
	}
	return net.JoinHostPort(host, port)
}
