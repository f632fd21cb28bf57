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

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/agent"
)

// labelSite is the device and inode of the mounted folder: a new folder of that name is not in the mount.
const labelSite = "kontiki.site"

const (
	siteMount  = "/site"
	serverPort = nat.Port("80/tcp")

	memoryLimit = 256 << 20 // bytes, page cache included, which the kernel gives back under pressure
	softMemory  = "GOMEMLIMIT=192MiB"
	pidsLimit   = 512
	// maxRetries is how often the engine restarts a server that ended with an error; then the leader takes over. A server
	// that is ended by a signal exits non-zero too, so that the engine starts it again after a restart of its own or of
	// the machine. It leaves alone what it was told to stop, whatever the exit code: so this never fights RemoveServer.
	maxRetries = 3
	nobody     = "65534" // user and group when the node itself is root
)

// EnsureServer makes the project's server run as it should and gives the URL under which this node reaches it, once it
// answers; see run.
func (e *Engine) EnsureServer(ctx context.Context, project string, health fsm.Health, say agent.Say) (string, error) {
	t, err := e.hold(ctx, server(project))
	if err != nil {
		return "", err
	}
	defer t.release()
	b, err := e.wantServer(project, health)
	if err != nil {
		return "", err
	}
	want := goal{blueprint: b, grace: e.limits.grace, limit: e.limits.ready, late: errs.DockerTimeout,
		prepare: func(ctx context.Context) (err error) {
			b.config.Image, err = e.ensureImage(ctx, say)
			return err
		},
		ready: func(ctx context.Context, c container.InspectResponse) error {
			if ended(c.State) {
				return e.exited(ctx, errs.DockerError, b.part, c)
			}
			return e.answers(ctx, published(c))
		}}
	var c container.InspectResponse
	for range 3 { // another node may remove the image with its last server just before it is used here
		if c, err = e.run(ctx, t, want); !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err == nil {
		c, err = e.await(ctx, want, c)
	}
	if err != nil {
		return "", err
	}
	t.place.set(published(c))
	return published(c), nil
}

// answers reports whether a server speaks HTTP, whatever it has to serve yet. That a connection is accepted proves nothing: the
// engine's own proxy accepts it.
func (e *Engine) answers(ctx context.Context, endpoint string) error {
	if endpoint == "" {
		return errors.New("the server has no published port")
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, endpoint+"/", nil)
	if err != nil {
		return fmt.Errorf("ask the server: %w", err)
	}
	res, err := e.http.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("ask the server: %w", err)
	}
	return res.Body.Close()
}

// RemoveServer stops and removes the project's server on this node, of whatever state; none is success.
func (e *Engine) RemoveServer(ctx context.Context, project string) error {
	p := server(project)
	t, err := e.hold(ctx, p)
	if err != nil {
		return err
	}
	defer t.release()
	found, err := e.list(ctx, p, "")
	if err != nil {
		return err
	}
	t.place.set("")
	for _, c := range found {
		if err := e.remove(ctx, p, c.ID, e.limits.grace); err != nil {
			return err
		}
		e.dropServerImage(ctx, c.ImageID)
	}
	e.drop(p, t)
	return nil
}

// wantServer is the one constructor of servers, for new ones and for those that are replaced.
func (e *Engine) wantServer(project string, health fsm.Health) (blueprint, error) {
	dir, site, err := e.siteFolder(project)
	if err != nil {
		return blueprint{}, err
	}
	p := server(project)
	labels := e.labels(p)
	labels[labelDeployment], labels[labelSite] = "", site
	pids := int64(pidsLimit)
	b := blueprint{part: p, name: e.name(p), config: &container.Config{
		Image: e.binary.tag(), Entrypoint: []string{binaryPath}, Cmd: e.cfg.Command, User: user(), Env: []string{softMemory},
		Labels: labels, ExposedPorts: nat.PortSet{serverPort: {}},
		Healthcheck: &container.HealthConfig{Test: append([]string{"CMD", binaryPath}, e.cfg.Check...),
			Interval: health.Interval.Std(), Timeout: health.Timeout.Std(), Retries: health.Retries, StartPeriod: health.StartPeriod.Std()},
	}, host: &container.HostConfig{
		Mounts:        []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: siteMount, ReadOnly: true}},
		PortBindings:  nat.PortMap{serverPort: {{HostIP: "127.0.0.1"}}}, // the engine chooses the port
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: maxRetries},
		LogConfig:     container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		// An unprivileged user may listen on port 80 by this setting, which is of the container's own network.
		Sysctls:        map[string]string{"net.ipv4.ip_unprivileged_port_start": "0"},
		SecurityOpt:    []string{"no-new-privileges:true"},
		CapDrop:        []string{"ALL"},
		ReadonlyRootfs: true,
		Resources:      container.Resources{Memory: memoryLimit, PidsLimit: &pids},
	}}
	b.config.Labels[labelConfig], err = b.digest()
	return b, err
}

// siteFolder gives the project's folder, which it makes if need be, and what tells it from another of the same name.
func (e *Engine) siteFolder(project string) (dir, id string, err error) {
	dir = filepath.Join(e.cfg.DataDir, "static", project)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", "", fmt.Errorf("create the project's folder: %w", err)
	}
	info, err := os.Stat(dir)
	if err != nil {
		return "", "", fmt.Errorf("look at the project's folder: %w", err)
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		id = fmt.Sprintf("%d:%d", s.Dev, s.Ino)
	}
	return dir, id, nil
}

// user is whom the server runs as: the node's own user, or nobody when that is root. Releases can be read by all.
func user() string {
	if os.Getuid() == 0 {
		return nobody + ":" + nobody
	}
	return fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
}
