package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/buildkit"
)

// oldestAPI is the oldest supported engine API version, that of Docker 20.10.
const oldestAPI = "1.41"

var _ engine.Engine = (*Engine)(nil)

// limits holds the timeouts and intervals for engine calls.
type limits struct {
	ping         time.Duration
	start        time.Duration // timeout for the first response, which may wait for socket activation
	call         time.Duration // default timeout
	stats        time.Duration // timeout for reading one container's resource usage
	image        time.Duration // timeout for image operations
	registry     time.Duration // timeout for querying a registry for an image
	ready        time.Duration // timeout from a server's start to its first response
	steady       time.Duration // uptime after which a container without a check is healthy
	open         time.Duration // how long a connection to a published port must stay open to pass the TCP check
	grace        time.Duration // grace period for a stopping server to finish its requests
	again        time.Duration // minimum interval between address lookups of a container
	route        time.Duration // timeout for looking up a container's own address, after which its published port is used
	output       time.Duration // timeout for saving a container's output before its removal
	forcedOutput time.Duration // like output, but for a removal without a grace period
	packLease    time.Duration // how long containers stay paused while PackVolumes makes no progress
	idle         time.Duration // a transfer without progress for this long is aborted
}

var defaultLimits = limits{ping: 2 * time.Second, start: 10 * time.Second, call: 20 * time.Second, stats: 5 * time.Second, image: 2 * time.Minute, registry: time.Minute, ready: 20 * time.Second,
	steady: 5 * time.Second, open: 100 * time.Millisecond, grace: 10 * time.Second, again: 500 * time.Millisecond, route: 1500 * time.Millisecond,
	output: 5 * time.Second, packLease: 30 * time.Second, forcedOutput: 500 * time.Millisecond, idle: 2 * time.Minute}

// Engine runs one node's site servers and applications, and manages its images.
type Engine struct {
	cfg    engine.Config
	api    *client.Client
	binary binary
	limits limits

	image         chan struct{} // held while the server image is created
	creatingImage atomic.Bool   // whether the server image is being created, which is slow
	builder       *buildkit.Builder
	inspections   inspectCache
	exits         exits
	// naming is a lock that keeps cleanup from removing a pulled image while the image is being tagged for a
	// deployment.
	naming    chan struct{}
	opened    time.Time
	mu        sync.Mutex // guards the maps below
	locks     map[part]*partLock
	endpoints map[part]*endpointCache // has an entry for each server and application that may exist
	// pauseEnds holds when each project's last pause for a volume copy ended, or when the current one must end.
	pauseEnds sync.Map
	// imageConfigs caches the image of each deployment, which is immutable, for ExpectedContainer.
	imageConfigs   map[string]image.InspectResponse
	timedOutChecks sync.Map // exec ID of a health check that timed out, by part
}

// Usable returns an error unless this program can run containers on the engine at host (see Config.Host). The engine
// must respond and run on this machine, and the program must be statically linked.
func Usable(ctx context.Context, host string) error {
	api, err := connectedClient(ctx, host, defaultLimits.ping)
	if err != nil {
		return err
	}
	if !local(api.DaemonHost()) {
		err = errs.New(errs.Invalid, "the Docker engine at %s runs on another machine; a local Docker engine is required", api.DaemonHost())
	}
	if err == nil {
		_, err = readBinary("/proc/self/exe")
	}
	return errors.Join(err, api.Close())
}

// local reports whether an engine's address, and thus its containers' ports, is on this machine.
func local(host string) bool {
	at, err := url.Parse(host)
	if err != nil {
		return false
	}
	ip := net.ParseIP(at.Hostname())
	return at.Scheme == "unix" || at.Hostname() == "localhost" || ip.IsLoopback()
}

// Open connects to the engine, which must respond within ten seconds unless cfg.Lazy is set.
func Open(ctx context.Context, cfg engine.Config) (*Engine, error) {
	if cfg.ClusterID == "" || cfg.NodeID == "" || cfg.DataDir == "" && !cfg.Leave {
		return nil, errs.New(errs.Invalid, "opening the Docker engine requires a cluster ID, a node ID and a data directory")
	}
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("failed to find the data directory: %w", err)
	}
	cfg.DataDir = dir
	if cfg.Binary == "" {
		cfg.Binary = "/proc/self/exe"
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	cfg.BuildMemory = cmp.Or(cfg.BuildMemory, 2<<30)
	cfg.BuildCache = cmp.Or(cfg.BuildCache, 10<<30)
	api, err := newClient(cfg.Host)
	if err == nil && !cfg.Lazy {
		err = negotiate(ctx, api, defaultLimits.start)
	}
	if err != nil {
		return nil, err
	}
	var bin binary
	if !cfg.Leave {
		bin, err = readBinary(cfg.Binary)
	}
	if err != nil {
		return nil, errors.Join(err, api.Close())
	}
	e := &Engine{cfg: cfg, api: api, binary: bin, limits: defaultLimits,
		image: make(chan struct{}, 1), naming: make(chan struct{}, 1), opened: time.Now(), locks: map[part]*partLock{}, endpoints: map[part]*endpointCache{}, imageConfigs: map[string]image.InspectResponse{}}
	e.builder = e.newBuilder()
	return e, nil
}

// Platform returns the engine's platform, such as linux/arm64.
func (e *Engine) Platform(ctx context.Context) (string, error) {
	v, err := query(ctx, e, "query the Docker engine's platform", e.api.ServerVersion)
	return platformOf(v.Os, v.Arch), err
}

// Capacity implements engine.Engine.
func (e *Engine) Capacity(ctx context.Context) (memory, milliCPU int64, err error) {
	info, err := query(ctx, e, "query the Docker engine's capacity", e.api.Info)
	return info.MemTotal, int64(info.NCPU) * 1000, err
}

// Close closes the connections to the engine. Containers keep running.
func (e *Engine) Close() error {
	e.builder.Close()
	if err := e.api.Close(); err != nil {
		return fmt.Errorf("failed to close the Docker client: %w", err)
	}
	return nil
}

// connectedClient returns a client after contacting the engine and negotiating the API version.
func connectedClient(ctx context.Context, host string, limit time.Duration) (*client.Client, error) {
	api, err := newClient(host)
	if err == nil {
		err = negotiate(ctx, api, limit)
	}
	if err != nil {
		return nil, err
	}
	return api, nil
}

// newClient returns a client without contacting the engine. Its first request negotiates the API version.
func newClient(host string) (*client.Client, error) {
	opts := []client.Opt{client.WithTLSClientConfigFromEnv(), client.WithHostFromEnv(), client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	api, err := client.NewClientWithOpts(opts...)
	if err != nil {
		return nil, errs.New(errs.Invalid, "Docker host %q: %w", host, err).WithField("docker_host").
			WithHint("use an address such as unix:///var/run/docker.sock")
	}
	return api, nil
}

// negotiate pings the engine and negotiates the API version. It closes the client on failure.
func negotiate(ctx context.Context, api *client.Client, limit time.Duration) error {
	err := callWithin(ctx, limit, "reach the Docker engine at "+api.DaemonHost(), func(ctx context.Context) error {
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

// callWithin runs one engine call with a timeout. The error wraps the engine's and has the code DockerTimeout, DiskFull or
// DockerError.
func callWithin(ctx context.Context, limit time.Duration, action string, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(limited)
	switch {
	case err == nil:
		return nil
	case limited.Err() != nil && ctx.Err() == nil:
		return errs.New(errs.DockerTimeout, "failed to %s: no response within %s: %w", action, limit, err).
			WithHint("check that Docker is working: docker info")
	}
	return engineFailed(action, err)
}

// engineFailed wraps an engine error with the matching code and hint.
func engineFailed(action string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return errs.New(errs.DockerTimeout, "failed to %s: %w", action, err).WithHint("check that Docker is working: docker info")
	case client.IsErrConnectionFailed(err):
		return errs.New(errs.DockerError, "failed to %s: %w", action, err).WithHint("start Docker: systemctl start docker")
	case strings.Contains(err.Error(), "no space left on device"): // the engine has no error code for a full disk
		return errs.New(errs.DiskFull, "failed to %s: %w", action, err).WithHint("free disk space in Docker's data directory; to see what uses it: docker system df")
	}
	return errs.New(errs.DockerError, "failed to %s: %w", action, err)
}
