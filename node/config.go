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
	"kontiki/internal/base/buildinfo"
	"kontiki/internal/base/disk"
	"kontiki/internal/config/nodeconf"
)

// Directories below the data directory.
const (
	checksDir    = "checks"       // database containers that have passed a health check
	clonesDir    = "clones"       // clones of repositories
	mountsDir    = "mounts"       // mount points that have held host paths or Docker's volumes
	walDir       = "wal"          // archived WAL of databases
	snapshotsDir = "snapshots"    // snapshots of volumes
	stagingDir   = "kept-volumes" // volume data from a backup, kept here until it has been restored to the volumes
)

// Version is the version that the node reports. The linker may set either it or buildinfo.Version; both then have that value.
var Version string

func init() {
	Version = cmp.Or(Version, buildinfo.Version)
	buildinfo.Version = Version
}

// Config configures a node. Empty addresses are taken from the node's identity.
type Config struct {
	DataDir     string
	ClusterAddr string // listen address for the other nodes
	APIAddr     string // listen address for the API and the dashboard
	IngressAddr string // listen address for HTTP traffic to projects
	// IngressTLSAddr is the listen address for HTTPS traffic to projects. If empty, it is the host of IngressAddr with
	// the port of DefaultIngressTLSAddr.
	IngressTLSAddr string
	Advertise      string            // host name or IP address at which other nodes reach this node
	Peers          map[string]string // cluster addresses of the other nodes by node ID, for the case that all nodes have changed address
	Trusted        []netip.Prefix    // proxies whose X-Forwarded headers and PROXY protocol are trusted
	Engine         string            // EngineAuto, EngineEmbedded or EngineDocker
	EmbeddedSites  bool              // serve static sites from this process even if the node has a Docker engine
	EngineHint     string            // hint on how to get a Docker engine; "" for the default hint
	DockerHost     string            // address of the Docker engine; "" for the default
	Labels         map[string]string // node labels, matched by the placement constraints of services
	Machine        string            // identifies the machine, so that copies of the node are detected; see HardwareAddresses
	Mirror         MirrorConfig
	Settings       []byte         // settings that Init, Join and Restore write to SettingsFile; nil to write none
	MaxUpload      int64          // maximum upload size in bytes; 0 for 512 MiB
	Timing         cluster.Timing // Raft timeouts; zero fields use the defaults
	Builds         int            // maximum concurrent image builds; 0 for half the cores
	StopWithin     time.Duration  // graceful shutdown timeout; 0 for DefaultStopWithin
	AccessLog      string         // path of the access log; "" for none
	Logger         *slog.Logger
	LogLevel       *slog.LevelVar // Logger's level, adjustable at run time; nil if it is fixed
	FullPass       time.Duration  // interval of the leader's full reconciliation pass; 0 for one minute
	Distance       time.Duration  // minimum interval between notifications to a channel; 0 for 30 s
	Steady         time.Duration  // how long all nodes must be ready on a new version before the cluster's level is raised; 0 for DefaultSteady
}

// Values of Config.Engine.
const (
	EngineAuto     = nodeconf.EngineAuto     // serve static sites from this process; run containers if Docker is reachable or the node has used Docker before
	EngineEmbedded = nodeconf.EngineEmbedded // static sites, served by the node itself
	EngineDocker   = nodeconf.EngineDocker
)

// The default listen addresses.
const (
	DefaultAPIAddr     = nodeconf.DefaultAPIAddr
	DefaultClusterAddr = nodeconf.DefaultClusterAddr
	DefaultIngressAddr = nodeconf.DefaultIngressAddr
	// DefaultIngressTLSAddr supplies only the port. The host comes from IngressAddr, so that HTTPS listens on the same
	// interfaces as HTTP.
	DefaultIngressTLSAddr = ":7443"
)

// DefaultStopWithin is the default time allowed for draining traffic and finishing requests at shutdown.
const DefaultStopWithin = nodeconf.DefaultStopWithin

// DefaultSteady is the default for Config.Steady. During this time, an administrator can check a new version and still
// downgrade.
const DefaultSteady = 10 * time.Minute

func (c Config) withDefaults() Config {
	c.ClusterAddr = cmp.Or(c.ClusterAddr, DefaultClusterAddr)
	c.APIAddr = cmp.Or(c.APIAddr, DefaultAPIAddr)
	c.IngressAddr = cmp.Or(c.IngressAddr, DefaultIngressAddr)
	c.Advertise = cmp.Or(c.Advertise, "127.0.0.1")
	c.Engine = cmp.Or(c.Engine, EngineAuto)
	c.MaxUpload = cmp.Or(c.MaxUpload, 512<<20)
	c.StopWithin = cmp.Or(c.StopWithin, DefaultStopWithin)
	c.Steady = cmp.Or(c.Steady, DefaultSteady)
	c.Builds = cmp.Or(c.Builds, max(1, runtime.NumCPU()/2))
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// validate checks the configuration. Its errors have the code errs.Invalid and name the field.
func (c Config) validate() error {
	if c.DataDir == "" {
		return errs.New(errs.Invalid, "a data directory is required").WithField("data").WithHint("specify the directory with --data")
	}
	ports := map[string]string{}
	for _, a := range []struct{ field, addr string }{
		{"cluster_addr", c.ClusterAddr}, {"api_addr", c.APIAddr}, {"ingress_addr", c.IngressAddr}, {"ingress_tls_addr", c.IngressTLSAddr},
	} {
		if a.addr == "" { // the HTTPS address is optional; its default is used only if the port is free
			continue
		}
		_, port, err := net.SplitHostPort(a.addr)
		if err != nil {
			return errs.New(errs.Invalid, "%s: %q is not a valid listen address", a.field, a.addr).WithField(a.field).WithHint("use host:port or :port")
		}
		if other, taken := ports[port]; taken && port != "0" {
			return errs.New(errs.Invalid, "%s and %s cannot both use port %s", other, a.field, port).WithField(a.field).WithHint("use a different port for each")
		}
		ports[port] = a.field
	}
	if c.Builds < 0 || c.Builds > 1000 {
		return errs.New(errs.Invalid, "invalid number of concurrent builds: %d", c.Builds).WithField("builds").WithHint("use 1 to 1000, or omit it to use half the number of CPU cores")
	}
	switch c.Engine {
	case EngineAuto, EngineEmbedded, EngineDocker:
		return nil
	}
	return errs.New(errs.Invalid, "unknown engine %q", c.Engine).WithField("engine").WithHint("use auto, embedded or docker")
}

// SettingsFile stores the settings given at init, join or restore in the data directory, for later starts.
const SettingsFile = nodeconf.SavedFile

// saveSettings writes SettingsFile. It must be written before the identity, which marks the node as created.
func (c Config) saveSettings() error {
	if len(c.Settings) == 0 {
		return nil
	}
	return disk.Replace(c.path(SettingsFile), c.Settings)
}

func (c Config) path(parts ...string) string {
	return filepath.Join(append([]string{c.DataDir}, parts...)...)
}

// tlsAddr returns the HTTPS listen address of the ingress.
func (c Config) tlsAddr() string {
	if c.IngressTLSAddr != "" {
		return c.IngressTLSAddr
	}
	host, _, _ := net.SplitHostPort(c.IngressAddr) // already validated
	_, port, _ := net.SplitHostPort(DefaultIngressTLSAddr)
	return net.JoinHostPort(host, port)
}

// advertised returns the address at which others reach one of this node's listen addresses.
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

// withIdentity fills in missing addresses from the identity, and applies the defaults.
func (c Config) withIdentity(id Identity) Config {
	c.Advertise = cmp.Or(c.Advertise, id.Advertise)
	c.ClusterAddr = cmp.Or(c.ClusterAddr, id.ClusterAddr)
	c.APIAddr = cmp.Or(c.APIAddr, id.APIAddr)
	c.IngressAddr = cmp.Or(c.IngressAddr, id.IngressAddr)
	c.IngressTLSAddr = cmp.Or(c.IngressTLSAddr, id.IngressTLSAddr)
	return c.withDefaults()
}
