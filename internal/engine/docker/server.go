package docker

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// labelSite holds the device and inode of the mounted directory. If the directory is re-created, the label changes and
// the server is replaced, because the old mount would not show the new directory.
const labelSite = "kontiki.site"

// maxRetries is how many times the engine restarts a container that exits with an error before the leader takes over.
// A server that is stopped by a signal also exits non-zero, so the engine also restarts it after an engine or
// machine restart. The engine never restarts a container that was stopped through its API, so this cannot conflict
// with a removal.
const maxRetries = 3

const (
	siteMount  = "/site"
	serverPort = nat.Port("80/tcp")

	pidsLimit = 512
)

// EnsureServer ensures that the project's server is running, waits until it responds and returns its local URL; see
// run.
func (e *Engine) EnsureServer(ctx context.Context, project string, health fsm.Health, progress engine.ProgressFunc) (string, error) {
	unlock, err := e.lock(ctx, server(project))
	if err != nil {
		return "", err
	}
	defer unlock()
	b, err := e.wantServer(project, health)
	if err != nil {
		return "", err
	}
	c, err := e.runOwn(ctx, b, false, progress, func(ctx context.Context, c container.InspectResponse) error { return checkResponds(ctx, published(c)) })
	if err != nil {
		return "", err
	}
	e.setEndpoint(b.part, published(c))
	return published(c), nil
}

var probeTransport = &http.Transport{DisableKeepAlives: true, DisableCompression: true}

// checkResponds returns an error unless the server responds to HTTP, with any status. An accepted connection proves
// nothing, because the engine's proxy accepts connections even if the server is not listening.
func checkResponds(ctx context.Context, endpoint string) error {
	if endpoint == "" {
		return errors.New("the static site server has no published port")
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, endpoint+"/", nil)
	if err != nil {
		return fmt.Errorf("failed to check the health of the static site server: %w", err)
	}
	res, err := probeTransport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("failed to check the health of the static site server: %w", err)
	}
	return res.Body.Close()
}

// RemoveServer stops and removes the project's server on this node, in any state. A missing server is not an error.
func (e *Engine) RemoveServer(ctx context.Context, project string) error {
	p := server(project)
	unlock, err := e.lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	found, err := e.list(ctx, p)
	if err != nil {
		return err
	}
	e.setEndpoint(p, "")
	for _, c := range found {
		if err := e.remove(ctx, p, c.ID, e.limits.grace); err != nil {
			return err
		}
		e.dropServerImage(ctx, c.ImageID)
	}
	e.dropEndpoint(p)
	return nil
}

// wantServer returns the blueprint of a site server. All new and replacement servers are created from it.
func (e *Engine) wantServer(project string, health fsm.Health) (blueprint, error) {
	dir, site, err := e.siteFolder(project)
	if err != nil {
		return blueprint{}, err
	}
	p := server(project)
	labels := e.labels(p)
	labels[labelDeployment], labels[labelSite] = "", site
	pids, serve, check := int64(pidsLimit), e.cfg.Command, e.cfg.Check
	if serve == nil {
		serve = []string{"serve", "--root", siteMount, "--listen", ":80", "--trust-release-header"}
	}
	if check == nil {
		check = []string{"serve", "--check", "http://127.0.0.1:80/"}
	}
	b := blueprint{part: p, name: e.name(p), config: &container.Config{
		Image: e.binary.tag(), Entrypoint: []string{binaryPath}, Cmd: serve, User: user(), Env: []string{softMemory},
		Labels: labels, ExposedPorts: nat.PortSet{serverPort: {}},
		Healthcheck: &container.HealthConfig{Test: append([]string{"CMD", binaryPath}, check...),
			Interval: health.Interval.Std(), Timeout: health.Timeout.Std(), Retries: health.Retries, StartPeriod: health.StartPeriod.Std()},
	}, host: &container.HostConfig{
		Mounts:        []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: siteMount, ReadOnly: true}},
		PortBindings:  nat.PortMap{serverPort: {{HostIP: "127.0.0.1"}}}, // the engine chooses the port
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: maxRetries},
		LogConfig:     container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		// This lets an unprivileged user listen on port 80, only in the container's own network.
		Sysctls:        map[string]string{"net.ipv4.ip_unprivileged_port_start": "0"},
		SecurityOpt:    []string{"no-new-privileges:true"},
		CapDrop:        []string{"ALL"},
		ReadonlyRootfs: true,
		Resources:      container.Resources{Memory: memoryLimit, PidsLimit: &pids},
	}}
	b.config.Labels[labelConfig], err = b.digest()
	return b, err
}

// siteFolder creates the project's directory if necessary, and returns its path and its device and inode.
func (e *Engine) siteFolder(project string) (dir, id string, err error) {
	dir = filepath.Join(e.cfg.DataDir, "static", project)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", "", fmt.Errorf("failed to create the project's directory: %w", err)
	}
	info, err := os.Stat(dir)
	if err != nil {
		return "", "", fmt.Errorf("failed to stat the project's directory: %w", err)
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		id = fmt.Sprintf("%d:%d", s.Dev, s.Ino)
	}
	return dir, id, nil
}

// user returns the user that the server runs as: the same user as the node, or "nobody" if the node runs as root.
// Releases are world-readable.
func user() string {
	if os.Getuid() == 0 {
		return nobody
	}
	return fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
}
