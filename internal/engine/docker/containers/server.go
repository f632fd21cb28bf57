package containers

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
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/inventory"
)

// labelSite holds the device and inode of the mounted directory. If the directory is re-created, the label changes and
// the server is replaced, because the old mount would not show the new directory.
const labelSite = "kontiki.site"

const (
	siteMount  = "/site"
	serverPort = nat.Port("80/tcp")

	pidsLimit = 512
)

// EnsureServer ensures that the project's server is running, waits until it responds and returns its local URL; see
// Run.
func (sv *Supervisor) EnsureServer(ctx context.Context, project string, health fsm.Health, progress engine.ProgressFunc) (string, error) {
	unlock, err := sv.Lock(ctx, daemon.Server(project))
	if err != nil {
		return "", err
	}
	defer unlock()
	b, err := sv.wantServer(project, health)
	if err != nil {
		return "", err
	}
	c, err := sv.RunOwn(ctx, b, false, progress, func(ctx context.Context, c container.InspectResponse) error {
		return checkResponds(ctx, daemon.Published(c))
	})
	if err != nil {
		return "", err
	}
	sv.setEndpoint(b.Part, daemon.Published(c))
	return daemon.Published(c), nil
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
func (sv *Supervisor) RemoveServer(ctx context.Context, project string) error {
	p := daemon.Server(project)
	unlock, err := sv.Lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	found, err := sv.ContainersOf(ctx, p)
	if err != nil {
		return err
	}
	sv.setEndpoint(p, "")
	for _, c := range found {
		if err := sv.RemoveContainer(ctx, p, c.ID, sv.Limits.Grace); err != nil {
			return err
		}
		sv.toolbox.DropServerImage(ctx, c.ImageID)
	}
	sv.DropEndpoint(p)
	return nil
}

// wantServer returns the blueprint of a site server. All new and replacement servers are created from it.
func (sv *Supervisor) wantServer(project string, health fsm.Health) (daemon.Blueprint, error) {
	dir, site, err := sv.siteFolder(project)
	if err != nil {
		return daemon.Blueprint{}, err
	}
	p := daemon.Server(project)
	labels := sv.Labels(p)
	labels[daemon.LabelDeployment], labels[labelSite] = "", site
	pids, serve, check := int64(pidsLimit), sv.Config.Command, sv.Config.Check
	if serve == nil {
		serve = []string{"serve", "--root", siteMount, "--listen", ":80", "--trust-release-header"}
	}
	if check == nil {
		check = []string{"serve", "--check", "http://127.0.0.1:80/"}
	}
	b := daemon.Blueprint{Part: p, Name: sv.ContainerName(p), Config: &container.Config{
		Image: sv.toolbox.Binary.Tag(), Entrypoint: []string{toolbox.BinaryPath}, Cmd: serve, User: user(), Env: []string{toolbox.SoftMemory},
		Labels: labels, ExposedPorts: nat.PortSet{serverPort: {}},
		Healthcheck: &container.HealthConfig{Test: append([]string{"CMD", toolbox.BinaryPath}, check...),
			Interval: health.Interval.Std(), Timeout: health.Timeout.Std(), Retries: health.Retries, StartPeriod: health.StartPeriod.Std()},
	}, Host: &container.HostConfig{
		Mounts:        []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: siteMount, ReadOnly: true}},
		PortBindings:  nat.PortMap{serverPort: {{HostIP: "127.0.0.1"}}}, // the engine chooses the port
		RestartPolicy: container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: MaxRetries},
		LogConfig:     container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		// This lets an unprivileged user listen on port 80, only in the container's own network.
		Sysctls:        map[string]string{"net.ipv4.ip_unprivileged_port_start": "0"},
		SecurityOpt:    []string{"no-new-privileges:true"},
		CapDrop:        []string{"ALL"},
		ReadonlyRootfs: true,
		Memory:         toolbox.MemoryLimit, PidsLimit: &pids,
	}}
	b.Config.Labels[daemon.LabelConfig], err = b.Digest()
	// SELinux would deny access to the mount. This is not part of the digest, so that running servers still match.
	b.Host.SecurityOpt = append(b.Host.SecurityOpt, "label=disable")
	return b, err
}

// siteFolder creates the project's directory if necessary, and returns its path and its device and inode.
func (sv *Supervisor) siteFolder(project string) (dir, id string, err error) {
	dir = filepath.Join(sv.Config.DataDir, "static", project)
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
		return toolbox.Nobody
	}
	return fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid())
}

// ExpectedServer returns the expected state of a project's server.
func (sv *Supervisor) ExpectedServer(project string, health fsm.Health) (inventory.ContainerOrder, error) {
	want, err := sv.wantServer(project, health)
	if err != nil {
		return inventory.ContainerOrder{}, err
	}
	return inventory.ContainerOrder{Name: want.Name, Config: want.Config.Labels[daemon.LabelConfig]}, nil
}
