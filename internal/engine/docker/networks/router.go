package networks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-connections/nat"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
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
func (br *Bridge) markerDir() string {
	return "/run/kontiki-network/" + br.ClusterMark() + "-" + br.Config.NodeID
}

// socketOf returns the name of a network container's status socket. It differs between versions, because during an upgrade
// the new router starts while the old one is running.
func (br *Bridge) socketOf(role string) string {
	return role + "-" + br.toolbox.Binary.Digest[:16] + ".sock"
}

// EnsureRouter implements network.Engine.
func (br *Bridge) EnsureRouter(ctx context.Context, r network.RouterConfig) (router, guard string, err error) {
	guarded := make(chan error, 1)
	go func() {
		_, err := br.runNetwork(ctx, br.wantGuard(r), r.Dir)
		guarded <- br.withRootlessHint(ctx, err)
	}()
	holder, err := br.runNetwork(ctx, br.wantHolder(r), r.Dir)
	// The router's sysctls exist only once the kernel has loaded connection tracking, which the guard's rules ensure.
	if err = cmp.Or(<-guarded, err); err == nil {
		_, err = br.runNetwork(ctx, br.wantRouter(r, holder), r.Dir)
	}
	return br.socketOf(daemon.RoleRouter), br.socketOf(daemon.RoleGuard), err
}

// withRootlessHint adds a hint to the guard's error if the engine is rootless. Since Docker 29.5, such an engine by default runs
// outside the network namespace that has its bridges, so a container on the host network cannot configure them.
func (br *Bridge) withRootlessHint(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	info, _ := daemon.Query(ctx, br.Client, "query the Docker engine's security options", br.API.Info) // the hint is optional
	if !slices.Contains(info.SecurityOptions, "name=rootless") {
		return err
	}
	return errs.New(errs.CodeOf(err), "%w", err).
		WithHint("with rootless Docker 29.5 or later, set DOCKERD_ROOTLESS_ROOTLESSKIT_DETACH_NETNS=false in the environment of the Docker service and restart it")
}

// runNetwork ensures that a network container is running and responds.
func (br *Bridge) runNetwork(ctx context.Context, b daemon.Blueprint, dir string) (container.InspectResponse, error) {
	return br.containers.RunOwn(ctx, b, b.Part.Role != daemon.RoleRouter, toolbox.DiscardProgress, func(ctx context.Context, _ container.InspectResponse) error {
		if b.Part.Role == daemon.RoleHolder {
			return nil
		}
		status, err := network.Sync(ctx, dir, br.socketOf(b.Part.Role))
		if err == nil && status.Plan == "" {
			err = errors.New(status.Error)
		}
		return err
	})
}

// daemonBlueprint returns what the router and the guard have in common.
func (br *Bridge) daemonBlueprint(role, dir string, args ...string) daemon.Blueprint {
	b := br.containers.NodeBlueprint(role, slices.Concat([]string{"network", role}, args, []string{"--dir", sharedMount, "--socket", br.socketOf(role)})...)
	b.Host.CapAdd = []string{"DAC_OVERRIDE", "NET_ADMIN"} // DAC_OVERRIDE gives access to the shared directory, which the node's user owns
	b.Host.SecurityOpt = append(b.Host.SecurityOpt, "label=disable")
	b.Host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: sharedMount}}
	// A running container keeps the directory that it has mounted. This label replaces the container after the data directory was restored.
	var stat syscall.Stat_t
	if syscall.Stat(dir, &stat) == nil {
		b.Config.Labels["kontiki.directory"] = strconv.FormatUint(stat.Ino, 10)
	}
	return b
}

func (br *Bridge) wantGuard(r network.RouterConfig) daemon.Blueprint {
	b := br.daemonBlueprint(daemon.RoleGuard, r.Dir, "--marker", markerMount+"/"+markerFile)
	b.Host.NetworkMode = "host"
	b.Host.Binds = []string{br.markerDir() + ":" + markerMount} // unlike Mounts, Binds creates a missing source directory
	return b
}

// wantHolder returns the blueprint of the holder: the container that owns the router's network namespace, including its
// rules and tracked connections. Replacing the holder breaks those connections, so its configuration label does not
// depend on the Kontiki version.
func (br *Bridge) wantHolder(r network.RouterConfig) daemon.Blueprint {
	b := br.containers.NodeBlueprint(daemon.RoleHolder, "network", daemon.RoleHolder)
	br.connect(&b, r.Bridge, r.Address, network.RouterMAC)
	number := strconv.Itoa(int(r.Tunnel.Port()))
	port := nat.Port(number + "/udp")
	b.Config.User, b.Config.ExposedPorts = toolbox.Nobody, nat.PortSet{port: {}}
	b.Host.PortBindings = nat.PortMap{port: {{HostIP: r.Tunnel.Addr().String(), HostPort: number}}}
	b.Host.Sysctls = map[string]string{
		"net.ipv4.ip_forward":                 "0", // the router enables forwarding once its firewall rules are in place
		"net.ipv4.conf.all.rp_filter":         "0",
		"net.ipv4.conf.all.send_redirects":    "0",
		"net.ipv4.ip_unprivileged_port_start": "0",
	}
	b.Config.Labels[daemon.LabelConfig] = r.Tunnel.String()
	return b
}

func (br *Bridge) wantRouter(r network.RouterConfig, holder container.InspectResponse) daemon.Blueprint {
	b := br.daemonBlueprint(daemon.RoleRouter, r.Dir, "--port", strconv.Itoa(int(r.Tunnel.Port())))
	b.Host.NetworkMode = container.NetworkMode("container:" + holder.ID)
	// Only wireguard-go needs /dev/net/tun. As a device mapping, it would have to exist for the container to start.
	b.Host.Binds, b.Host.DeviceCgroupRules = []string{"/dev/net:/dev/net:ro"}, []string{"c 10:200 rw"}
	// Track a half-closed connection for as long as an open one. By default, its address translation expires after a
	// minute or two, and a later response is lost.
	const fiveDays = "432000"
	b.Host.Sysctls = map[string]string{"net.netfilter.nf_conntrack_tcp_timeout_fin_wait": fiveDays, "net.netfilter.nf_conntrack_tcp_timeout_close_wait": fiveDays}
	b.Host.Tmpfs = map[string]string{"/var/run": ""} // for the control socket of wireguard-go
	// Each start of the holder creates a new network namespace. This label changes with it, so the router is replaced.
	b.Config.Labels["kontiki.holder"] = holder.State.StartedAt
	return b
}

// NetworkContainers lists the node's network containers, in the order in which they are removed.
func (br *Bridge) NetworkContainers(ctx context.Context) (all []container.Summary, err error) {
	for _, role := range slices.Backward(daemon.NetworkRoles) {
		found, err := br.ContainersOf(ctx, daemon.Part{Role: role})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// RemoveNetwork implements network.Engine.
func (br *Bridge) RemoveNetwork(ctx context.Context) error {
	attached, err := br.AttachedAddresses(ctx)
	if err != nil {
		return err
	}
	if len(attached) > 0 {
		return errs.New(errs.Conflict, "containers are still attached to the project network (IP addresses: %s)", strings.Trim(fmt.Sprint(attached), "[]"))
	}
	all, err := br.NetworkContainers(ctx)
	if err != nil {
		return err
	}
	for _, c := range all {
		p := daemon.Part{Role: c.Labels[daemon.LabelRole]}
		if p.Role == daemon.RoleGuard {
			err = br.uninstallGuard(ctx, c.ID)
		}
		if err == nil || cerrdefs.IsNotFound(err) {
			err = br.containers.RemoveContainer(ctx, p, c.ID, br.Limits.Grace)
		}
		if err != nil {
			return err
		}
		br.toolbox.DropServerImage(ctx, c.ImageID)
	}
	return br.removeBridge(ctx)
}

// uninstallGuard tells the guard to remove its rules, and waits for it to exit. Stopping it right after the signal could
// leave the rules in place, because a process may handle two signals in either order. A guard that is still running after
// the grace period is left for the caller to stop.
func (br *Bridge) uninstallGuard(ctx context.Context, id string) error {
	if err := br.containers.SetAutoRestart(ctx, id, false); err != nil {
		return err
	}
	c, err := br.InspectContainer(ctx, id)
	if err != nil {
		return err
	}
	if !daemon.Up(c.State) {
		if err := br.restartGuard(ctx, c); err != nil {
			br.Config.Logger.Warn("cannot start the firewall container to remove its rules; they remain until the next reboot", "error", err)
			return nil
		}
	}
	return daemon.CallWithin(ctx, br.Limits.Call+br.Limits.Grace, "signal the firewall container (kontiki_guard)", func(ctx context.Context) error {
		if err := br.API.ContainerKill(ctx, id, "HUP"); err != nil {
			return err
		}
		exited, failed := br.API.ContainerWait(ctx, id, container.WaitConditionNotRunning)
		select {
		case err := <-failed:
			return err
		case <-exited:
		case <-time.After(br.Limits.Grace):
		}
		return nil
	})
}

// restartGuard starts a guard of any version, and waits until it has taken over its rules.
func (br *Bridge) restartGuard(ctx context.Context, c container.InspectResponse) error {
	shared := slices.IndexFunc(c.Mounts, func(m container.MountPoint) bool { return m.Destination == sharedMount })
	if shared < 0 || len(c.Args) == 0 {
		return errors.New("it has no status socket")
	}
	if err := br.containers.KillContainer(ctx, c.ID); err != nil {
		return err
	}
	if err := br.StartContainer(ctx, c.ID); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, br.Limits.Ready)
	defer cancel()
	for {
		_, err := network.Sync(ctx, c.Mounts[shared].Source, c.Args[len(c.Args)-1]) // see daemonBlueprint
		if err == nil || backoff.For(ctx, 50*time.Millisecond) != nil {
			return err
		}
	}
}
