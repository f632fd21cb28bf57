// Package daemon is the connection to the Docker daemon that the other packages of the engine share: calls with timeouts and
// error codes, the labels and names of a node's objects, the requests that several subjects need, and the locks that serialize
// operations on one container.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"sync"
	"time"

	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/internal/engine"
)

// Client is one node's connection to the Docker daemon.
type Client struct {
	Config engine.Config
	API    *client.Client
	Limits Limits
	Opened time.Time

	mounted sync.Map // has the name of each volume; see FlushNewVolumes
	claims  sync.Map // the set of claims that have not been released; see Claim

	mu    sync.Mutex // guards locks
	locks map[Part]*partLock
}

// Open connects to the daemon at cfg.Host, which must respond within ten seconds unless cfg.Lazy is set.
func Open(ctx context.Context, cfg engine.Config) (*Client, error) {
	api, err := newClient(cfg.Host, checkingStorage(cfg))
	if err == nil && !cfg.Lazy {
		err = negotiate(ctx, api, defaultLimits.start)
	}
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.Default())
	return &Client{Config: cfg, API: api, Limits: defaultLimits, Opened: time.Now(), locks: map[Part]*partLock{}}, nil
}

// oldestAPI is the oldest supported engine API version, that of Docker 20.10.
const oldestAPI = "1.41"

// Limits holds the timeouts and intervals for engine calls.
type Limits struct {
	Ping         time.Duration
	start        time.Duration // timeout for the first response, which may wait for socket activation
	Call         time.Duration // default timeout
	Stats        time.Duration // timeout for reading one container's resource usage
	Image        time.Duration // timeout for image operations
	Registry     time.Duration // timeout for querying a registry for an image
	Ready        time.Duration // timeout from a server's start to its first response
	Steady       time.Duration // uptime after which a container without a check is healthy
	Open         time.Duration // how long a connection to a published port must stay open to pass the TCP check
	Grace        time.Duration // grace period for a stopping server to finish its requests
	Again        time.Duration // minimum interval between address lookups of a container
	Route        time.Duration // timeout for looking up a container's own address, after which its published port is used
	Output       time.Duration // timeout for saving a container's output before its removal
	ForcedOutput time.Duration // like Output, but for a removal without a grace period
	Save         time.Duration // how long files are added to the copy of a removed container's data; the copy fails after twice as long
	SaveBytes    int64         // size limit of that copy
	PackLease    time.Duration // how long containers stay paused while PackVolumes makes no progress
	Flush        time.Duration // how long to wait until the engine's files are on disk
	FlushData    time.Duration // like Flush, for the files of a task or of kontiki cp
	Idle         time.Duration // a transfer without progress for this long is aborted
}

var defaultLimits = Limits{Ping: 2 * time.Second, start: 10 * time.Second, Call: 20 * time.Second, Stats: 5 * time.Second, Image: 2 * time.Minute, Registry: time.Minute, Ready: 20 * time.Second,
	Steady: 5 * time.Second, Open: 100 * time.Millisecond, Grace: 10 * time.Second, Again: 500 * time.Millisecond, Route: 1500 * time.Millisecond,
	Output: 5 * time.Second, Save: time.Minute, SaveBytes: 2 << 30, PackLease: 30 * time.Second, ForcedOutput: 500 * time.Millisecond, Flush: 5 * time.Second, FlushData: 30 * time.Second, Idle: 2 * time.Minute}

// IsLocal reports whether an engine's address, and thus its containers' ports, is on this machine.
func IsLocal(host string) bool {
	at, err := url.Parse(host)
	if err != nil {
		return false
	}
	ip := net.ParseIP(at.Hostname())
	return at.Scheme == "unix" || at.Hostname() == "localhost" || ip.IsLoopback()
}

// CheckLocal returns an error unless the daemon at host responds and runs on this machine.
func CheckLocal(ctx context.Context, host string) error {
	api, err := newClient(host)
	if err == nil {
		err = negotiate(ctx, api, defaultLimits.Ping)
	}
	if err != nil {
		return err
	}
	if !IsLocal(api.DaemonHost()) {
		err = errs.New(errs.Invalid, "the Docker engine at %s runs on another machine; a local Docker engine is required", api.DaemonHost())
	}
	return errors.Join(err, api.Close())
}

// newClient returns a client without contacting the engine. Its first request negotiates the API version.
func newClient(host string, more ...client.Opt) (*client.Client, error) {
	opts := []client.Opt{client.WithTLSClientConfigFromEnv(), client.WithHostFromEnv(), client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	api, err := client.NewClientWithOpts(append(opts, more...)...)
	if err != nil {
		return nil, errs.New(errs.Invalid, "Docker host %q: %w", host, err).WithField("docker_host").
			WithHint("use an address such as unix:///var/run/docker.sock")
	}
	return api, nil
}

// negotiate pings the engine and negotiates the API version. It closes the client on failure.
func negotiate(ctx context.Context, api *client.Client, limit time.Duration) error {
	err := CallWithin(ctx, limit, "reach the Docker engine at "+api.DaemonHost(), func(ctx context.Context) error {
		ping, err := api.Ping(ctx)
		if err == nil {
			api.NegotiateAPIVersionPing(ping)
		}
		return err
	})
	if err == nil && versions.LessThan(api.ClientVersion(), oldestAPI) {
		err = errs.New(errs.DockerError, "the Docker engine at %s is too old: its newest API version is %s", api.DaemonHost(), api.ClientVersion()).
			WithHint("upgrade to Docker 20.10 or later")
	}
	if err != nil {
		return errors.Join(err, api.Close())
	}
	return nil
}

// Ping returns an error unless the daemon responds.
func (cli *Client) Ping(ctx context.Context) error {
	return CallWithin(ctx, cli.Limits.Ping, "reach the Docker engine at "+cli.API.DaemonHost(), func(ctx context.Context) error {
		_, err := cli.API.Ping(ctx)
		return err
	})
}

// Platform returns the engine's platform, such as linux/arm64.
func (cli *Client) Platform(ctx context.Context) (string, error) {
	v, err := Query(ctx, cli, "query the Docker engine's platform", cli.API.ServerVersion)
	return PlatformOf(v.Os, v.Arch), err
}

// Capacity implements engine.Engine.
func (cli *Client) Capacity(ctx context.Context) (memory, milliCPU int64, err error) {
	info, err := Query(ctx, cli, "query the Docker engine's capacity", cli.API.Info)
	return info.MemTotal, int64(info.NCPU) * 1000, err
}

// Host returns the engine's address, with the default resolved.
func (cli *Client) Host() string { return cli.API.DaemonHost() }

// HostOf returns the address that an Engine with this Config.Host would use.
func HostOf(host string) (string, error) {
	api, err := newClient(host)
	if err != nil {
		return "", err
	}
	return api.DaemonHost(), api.Close()
}
