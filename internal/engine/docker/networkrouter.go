package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/network"
)

// Paths in the network containers.
const (
	sharedMount = "/network"
	markerMount = "/marker"
	markerFile  = "guarded"
)

// markerDir returns the host directory of the marker file, which shows that the guard's firewall rules are in effect;
// see router.Config. The engine creates the directory.
func (e *Engine) markerDir() string {
	return "/run/kontiki-network/" + e.clusterMark() + "-" + e.cfg.NodeID
}

// socketOf returns the name of a network container's status socket. It differs between versions, because during an upgrade
// the new router starts while the old one is running.
func (e *Engine) socketOf(role string) string { return role + "-" + e.binary.digest[:16] + ".sock" }

// EnsureRouter implements network.Engine.
func (e *Engine) EnsureRouter(ctx context.Context, r network.RouterConfig) (router, guard string, err error) {
	guarded := make(chan error, 1)
	go func() {
		_, err := e.runNetwork(ctx, e.wantGuard(r), r.Dir)
		guarded <- err
	}()
	holder, err := e.runNetwork(ctx, e.wantHolder(r), r.Dir)
	if err == nil {
		_, err = e.runNetwork(ctx, e.wantRouter(r, holder), r.Dir)
	}
	if failed := <-guarded; err == nil {
		err = failed
	}
	return e.socketOf(roleRouter), e.socketOf(roleGuard), err
}

// runNetwork ensures that a network container is running and responds.
func (e *Engine) runNetwork(ctx context.Context, b blueprint, dir string) (container.InspectResponse, error) {
	return e.runOwn(ctx, b, b.part.role != roleRouter, discardProgress, func(ctx context.Context, _ container.InspectResponse) error {
		if b.part.role == roleHolder {
			return nil
		}
		status, err := network.Sync(ctx, dir, e.socketOf(b.part.role))
		if err == nil && status.Plan == "" {
			err = errors.New(status.Error)
		}
		return err
	})
}

// runOwn ensures that a container of Kontiki's own image is running, and waits until check succeeds.
func (e *Engine) runOwn(ctx context.Context, b blueprint, exclusive bool, progress engine.ProgressFunc,
	check func(context.Context, container.InspectResponse) error) (c container.InspectResponse, err error) {
	if b.config.Labels[labelConfig] == "" {
		if b.config.Labels[labelConfig], err = b.digest(); err != nil {
			return c, err
		}
	}
	want := desiredContainer{blueprint: b, grace: e.limits.grace, exclusive: exclusive, limit: e.limits.ready, late: errs.DockerTimeout,
		prepare: func(ctx context.Context) (err error) {
			b.config.Image, err = e.ensureImage(ctx, progress)
			return err
		},
		ready: func(ctx context.Context, c container.InspectResponse) error {
			if ended(c.State) {
				return e.exited(ctx, errs.DockerError, b.part, c)
			}
			return check(ctx, c)
		}}
	for range 3 { // another node may remove the shared image just before it is used here
		if c, err = e.run(ctx, want); !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err != nil {
		return c, err
	}
	return e.await(ctx, want, c)
}

// nodeBlueprint returns what the containers that serve the whole node have in common. They restart with the engine, so that
// applications have network access even if the node does not start.
func (e *Engine) nodeBlueprint(role string, args ...string) blueprint {
	p := part{role: role}
	return blueprint{part: p, name: e.name(p), config: &container.Config{
		Image: e.binary.tag(), Entrypoint: []string{binaryPath}, Cmd: args, Labels: e.labels(p),
	}, host: &container.HostConfig{
		RestartPolicy:  container.RestartPolicy{Name: container.RestartPolicyUnlessStopped},
		LogConfig:      container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		SecurityOpt:    []string{"no-new-privileges:true"},
		CapDrop:        []string{"ALL"},
		ReadonlyRootfs: true,
		UsernsMode:     "host",
	}}
}

// daemonBlueprint returns what the router and the guard have in common.
func (e *Engine) daemonBlueprint(role, dir string, args ...string) blueprint {
	b := e.nodeBlueprint(role, slices.Concat([]string{"network", role}, args, []string{"--dir", sharedMount, "--socket", e.socketOf(role)})...)
	b.host.CapAdd = []string{"DAC_OVERRIDE", "NET_ADMIN"} // DAC_OVERRIDE gives access to the shared directory, which the node's user owns
	b.host.SecurityOpt = append(b.host.SecurityOpt, "label=disable")
	b.host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: sharedMount}}
	return b
}

func (e *Engine) wantGuard(r network.RouterConfig) blueprint {
	b := e.daemonBlueprint(roleGuard, r.Dir, "--marker", markerMount+"/"+markerFile)
	b.host.NetworkMode = "host"
	b.host.Binds = []string{e.markerDir() + ":" + markerMount} // unlike Mounts, Binds creates a missing source directory
	return b
}

// wantHolder returns the blueprint of the holder: the container that owns the router's network namespace, including its
// rules and tracked connections. Replacing the holder breaks those connections, so its configuration label does not
// depend on the Kontiki version.
func (e *Engine) wantHolder(r network.RouterConfig) blueprint {
	b := e.nodeBlueprint(roleHolder, "network", roleHolder)
	e.connect(&b, r.Bridge, r.Address, network.RouterMAC)
	number := strconv.Itoa(int(r.Tunnel.Port()))
	port := nat.Port(number + "/udp")
	b.config.User, b.config.ExposedPorts = nobody, nat.PortSet{port: {}}
	b.host.PortBindings = nat.PortMap{port: {{HostIP: r.Tunnel.Addr().String(), HostPort: number}}}
	b.host.Sysctls = map[string]string{
		"net.ipv4.ip_forward":                 "0", // the router enables forwarding once its firewall rules are in place
		"net.ipv4.conf.all.rp_filter":         "0",
		"net.ipv4.conf.all.send_redirects":    "0",
		"net.ipv4.ip_unprivileged_port_start": "0",
	}
	b.config.Labels[labelConfig] = r.Tunnel.String()
	return b
}

func (e *Engine) wantRouter(r network.RouterConfig, holder container.InspectResponse) blueprint {
	b := e.daemonBlueprint(roleRouter, r.Dir, "--port", strconv.Itoa(int(r.Tunnel.Port())))
	b.host.NetworkMode = container.NetworkMode("container:" + holder.ID)
	b.host.Devices = []container.DeviceMapping{{PathOnHost: "/dev/net/tun", PathInContainer: "/dev/net/tun", CgroupPermissions: "rw"}}
	b.host.Tmpfs = map[string]string{"/var/run": ""} // for the control socket of wireguard-go
	// Each start of the holder creates a new network namespace. This label changes with it, so the router is replaced.
	b.config.Labels["kontiki.holder"] = holder.State.StartedAt
	return b
}

// networkContainers lists the node's network containers, in the order in which they are removed.
func (e *Engine) networkContainers(ctx context.Context) (all []container.Summary, err error) {
	for _, role := range slices.Backward(networkRoles) {
		found, err := e.list(ctx, part{role: role})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// RemoveNetwork implements network.Engine.
func (e *Engine) RemoveNetwork(ctx context.Context) error {
	attached, err := e.AttachedAddresses(ctx)
	if err != nil {
		return err
	}
	if len(attached) > 0 {
		return errs.New(errs.Conflict, "containers are still attached to the project network (IP addresses: %s)", strings.Trim(fmt.Sprint(attached), "[]"))
	}
	all, err := e.networkContainers(ctx)
	if err != nil {
		return err
	}
	for _, c := range all {
		p := part{role: c.Labels[labelRole]}
		if p.role == roleGuard && c.State == container.StateRunning {
			err = e.uninstallGuard(ctx, c.ID)
		}
		if err == nil || cerrdefs.IsNotFound(err) {
			err = e.remove(ctx, p, c.ID, e.limits.grace)
		}
		if err != nil {
			return err
		}
		e.dropServerImage(ctx, c.ImageID)
	}
	return e.removeBridge(ctx)
}

// uninstallGuard tells the guard to remove its rules, and waits for it to exit. Stopping it right after the signal could
// leave the rules in place, because a process may handle two signals in either order. A guard that is still running after
// the grace period is left for the caller to stop.
func (e *Engine) uninstallGuard(ctx context.Context, id string) error {
	if err := e.SetAutoRestart(ctx, id, false); err != nil {
		return err
	}
	return callWithin(ctx, e.limits.call+e.limits.grace, "signal the firewall container (kontiki_guard)", func(ctx context.Context) error {
		if err := e.api.ContainerKill(ctx, id, "HUP"); err != nil {
			return err
		}
		exited, failed := e.api.ContainerWait(ctx, id, container.WaitConditionNotRunning)
		select {
		case err := <-failed:
			return err
		case <-exited:
		case <-time.After(e.limits.grace):
		}
		return nil
	})
}
