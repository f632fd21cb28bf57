package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// oldestAPI is the oldest engine API that is spoken: Docker 20.10.
const oldestAPI = "1.41"

var _ engine.Engine = (*Engine)(nil)

var (
	serveCommand = []string{"serve", "--root", siteMount, "--listen", ":80", "--trust-release-header"}
	checkCommand = []string{"serve", "--check", "http://127.0.0.1:80/"}
)

// limits are the deadlines of calls to the engine.
type limits struct {
	ping     time.Duration
	start    time.Duration // for the first answer: an engine that its socket starts gives it when it is up
	call     time.Duration // everything without a limit of its own
	stats    time.Duration // what one container uses
	image    time.Duration // sending the image
	registry time.Duration // asking a registry about an image
	ready    time.Duration // from a server's start to its first answer
	steady   time.Duration // a container without any check is healthy when it has run for so long
	grace    time.Duration // a server may go on for this long with the requests it has when it is stopped
	again    time.Duration // a server or application is not looked up more often
	quiet    time.Duration // an application without requests for so long is taken to get no more
	output   time.Duration // keeping what a container wrote before it is removed
	hasty    time.Duration // the same of one that is to go at once
	idle     time.Duration // a transfer of which nothing has moved for so long is given up
}

var usualLimits = limits{ping: 2 * time.Second, start: 10 * time.Second, call: 20 * time.Second, stats: 5 * time.Second, image: 2 * time.Minute, registry: time.Minute, ready: 20 * time.Second,
	steady: 5 * time.Second, grace: 10 * time.Second, again: 500 * time.Millisecond, quiet: 300 * time.Millisecond,
	output: 5 * time.Second, hasty: 500 * time.Millisecond, idle: 2 * time.Minute}

// Engine runs the project servers and applications of one node, and has its images.
type Engine struct {
	cfg    engine.Config
	api    *client.Client
	binary binary
	limits limits
	http   *http.Transport // to the servers
	apps   *http.Transport // to the applications

	image  chan struct{} // held while the image is made
	making atomic.Bool   // the image is, which takes long
	cache  buildCache
	looks  looks
	exits  exits
	// naming is held while an image gets a deployment's name, and while one that was pulled is removed for want of any.
	naming chan struct{}
	opened time.Time
	mu     sync.Mutex // guards parts and orders
	// parts has an entry for each server, application, build and pull that is at work or may be there.
	parts map[part]*tracked
	// orders has what was worked out of deployments' containers: neither a spec nor an image ever changes.
	orders map[string]inventory.ContainerOrder
}

// tracked is what is known of one server or application.
type tracked struct {
	work    chan struct{} // held while its container is changed
	place   place
	traffic traffic
	check   atomic.Pointer[string] // exec ID of a health check that did not end in time
	copied  atomic.Int64           // since when its container is paused for a copy of its volumes, in Unix seconds; 0 when it is not
}

func (t *tracked) release() { <-t.work }

// Usable reports why the running program could not serve users with the engine at host (see Config.Host), nil when it can:
// one must answer, run on this machine, and the program must need no shared libraries.
func Usable(ctx context.Context, host string) error {
	api, err := connectedClient(ctx, host, usualLimits.ping)
	if err != nil {
		return err
	}
	if !local(api.DaemonHost()) {
		err = errs.New(errs.Invalid, "the Docker engine at %s runs on another machine", api.DaemonHost())
	}
	if err == nil {
		_, err = readBinary("/proc/self/exe")
	}
	return errors.Join(err, api.Close())
}

// local reports whether an engine's address is on this machine, where its containers' ports are.
func local(host string) bool {
	at, err := url.Parse(host)
	if err != nil {
		return false
	}
	ip := net.ParseIP(at.Hostname())
	return at.Scheme == "unix" || at.Hostname() == "localhost" || ip.IsLoopback()
}

// Open connects to the engine, which must answer within ten seconds unless it may come later.
func Open(ctx context.Context, cfg engine.Config) (*Engine, error) {
	if cfg.ClusterID == "" || cfg.NodeID == "" || cfg.DataDir == "" && !cfg.Leave {
		return nil, errs.New(errs.Invalid, "the Docker engine needs cluster ID, node ID and data directory")
	}
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("find the data directory: %w", err)
	}
	cfg.DataDir = dir
	if cfg.Binary == "" {
		cfg.Binary = "/proc/self/exe"
	}
	if cfg.Command == nil {
		cfg.Command = serveCommand
	}
	if cfg.Check == nil {
		cfg.Check = checkCommand
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	cfg.BuildMemory = cmp.Or(cfg.BuildMemory, 2<<30)
	cfg.BuildCache = cmp.Or(cfg.BuildCache, 10<<30)
	api, err := newClient(cfg.Host)
	if err == nil && !cfg.Later {
		err = agree(ctx, api, usualLimits.start)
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
	return &Engine{cfg: cfg, api: api, binary: bin, limits: usualLimits, http: newTransport(10 * time.Second), apps: newTransport(0),
		image: make(chan struct{}, 1), naming: make(chan struct{}, 1), opened: time.Now(), parts: map[part]*tracked{}, orders: map[string]inventory.ContainerOrder{}}, nil
}

// Platform gives what the engine runs, such as linux/arm64.
func (e *Engine) Platform(ctx context.Context) (platform string, err error) {
	err = call(ctx, e.limits.call, "ask the engine for its platform", func(ctx context.Context) error {
		v, err := e.api.ServerVersion(ctx)
		platform = platformOf(v.Os, v.Arch)
		return err
	})
	return platform, err
}

// Close ends the connections to the engine and the servers; what runs goes on.
func (e *Engine) Close() error {
	e.cache.close()
	e.http.CloseIdleConnections()
	e.apps.CloseIdleConnections()
	if err := e.api.Close(); err != nil {
		return fmt.Errorf("close the Docker client: %w", err)
	}
	return nil
}

// connectedClient gives a client of an engine that answers, with the API version agreed.
func connectedClient(ctx context.Context, host string, limit time.Duration) (*client.Client, error) {
	api, err := newClient(host)
	if err == nil {
		err = agree(ctx, api, limit)
	}
	if err != nil {
		return nil, err
	}
	return api, nil
}

// newClient gives a client that has asked the engine nothing yet; its first request agrees on the API version.
func newClient(host string) (*client.Client, error) {
	opts := []client.Opt{client.WithTLSClientConfigFromEnv(), client.WithHostFromEnv(), client.WithAPIVersionNegotiation()}
	if host != "" {
		opts = append(opts, client.WithHost(host))
	}
	api, err := client.NewClientWithOpts(opts...)
	if err != nil {
		return nil, errs.New(errs.Invalid, "Docker host %q: %w", host, err).WithField("docker_host").
			WithHint("give an address such as unix:///var/run/docker.sock")
	}
	return api, nil
}

// agree has the engine answer and settles the API version with it. When that fails the client is closed.
func agree(ctx context.Context, api *client.Client, limit time.Duration) error {
	err := call(ctx, limit, "reach the Docker engine at "+api.DaemonHost(), func(ctx context.Context) error {
		ping, err := api.Ping(ctx)
		if err == nil {
			api.NegotiateAPIVersionPing(ping)
		}
		return err
	})
	if err == nil && versions.LessThan(api.ClientVersion(), oldestAPI) {
		err = errs.New(errs.DockerError, "the Docker engine at %s is too old: its newest API version is %s", api.DaemonHost(), api.ClientVersion()).
			WithHint("update it to Docker 20.10 or later")
	}
	if err != nil {
		return errors.Join(err, api.Close())
	}
	return nil
}

// call makes one call to the engine, within the limit. The error is of code DockerTimeout, DiskFull or DockerError and
// wraps the engine's.
func call(ctx context.Context, limit time.Duration, action string, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(limited)
	switch {
	case err == nil:
		return nil
	case limited.Err() != nil && ctx.Err() == nil:
		return errs.New(errs.DockerTimeout, "%s: no answer within %s: %w", action, limit, err).
			WithHint("check whether the engine works: docker info")
	}
	return engineFailed(action, err)
}

// engineFailed gives an error of the engine its code.
func engineFailed(action string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return errs.New(errs.DockerTimeout, "%s: %w", action, err).WithHint("check whether the engine works: docker info")
	case client.IsErrConnectionFailed(err):
		return errs.New(errs.DockerError, "%s: %w", action, err).WithHint("start the engine: systemctl start docker")
	case strings.Contains(err.Error(), "no space left on device"): // the engine has no code for it, only this text
		return errs.New(errs.DiskFull, "%s: %w", action, err).WithHint("free disk space where Docker keeps its data; to see what uses it: docker system df")
	}
	return errs.New(errs.DockerError, "%s: %w", action, err)
}

// tracked gives the entry of a part, whose project's name is checked if it has to have one.
func (e *Engine) tracked(p part) (*tracked, error) {
	if err := fsm.CheckName("project", p.project); err != nil && p.role != rolePull {
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.parts[p]
	if t == nil {
		t = &tracked{work: make(chan struct{}, 1), place: place{turn: make(chan struct{}, 1)}}
		maps.DeleteFunc(e.parts, func(_ part, t *tracked) bool { return t.absent() })
		e.parts[p] = t
	}
	return t, nil
}

// hold gives the entry of a part with its work held.
func (e *Engine) hold(ctx context.Context, p part) (*tracked, error) {
	for {
		t, err := e.tracked(p)
		if err != nil {
			return nil, err
		}
		if err := acquire(ctx, t.work); err != nil {
			return nil, err
		}
		if e.current(p, t) {
			return t, nil
		}
		t.release() // it was dropped while it was waited for
	}
}

func (e *Engine) current(p part, t *tracked) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.parts[p] == t
}

// drop forgets what is known of a part that is not there any more. Who calls it holds its work.
func (e *Engine) drop(p part, t *tracked) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.parts[p] == t {
		delete(e.parts, p)
	}
}

// absentFor is how long what requests asked for in vain is remembered as absent.
const absentFor = time.Minute

// absent reports whether a part was not there when a request asked for it last, a while ago, and nobody works on it.
func (t *tracked) absent() bool {
	select {
	case t.work <- struct{}{}:
		defer t.release()
	default:
		return false
	}
	select {
	case t.place.turn <- struct{}{}:
		defer func() { <-t.place.turn }()
	default:
		return false
	}
	return t.place.endpoint() == "" && !t.place.asked.IsZero() && time.Since(t.place.asked) > absentFor && !t.traffic.underWay()
}

// acquire takes a lock made of a channel of one place, unless the context ends first.
func acquire(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errs.New(errs.DockerTimeout, "wait for another operation on the same container: %w", ctx.Err())
	}
}
