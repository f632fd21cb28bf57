// Package networks runs the Docker side of project networks: the cluster's bridge, and the node's guard and router containers.
package networks

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	dockernet "github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/versions"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/network"
)

// Bridge manages the cluster's bridge network on one node.
type Bridge struct {
	*daemon.Client
	toolbox    *toolbox.Toolbox
	containers *containers.Supervisor
}

// New returns a Bridge.
func New(cli *daemon.Client, tb *toolbox.Toolbox, sv *containers.Supervisor) *Bridge {
	return &Bridge{Client: cli, toolbox: tb, containers: sv}
}

// JoinNetwork attaches the blueprint to the project network, if the deployment uses it. It is called after the digest is
// computed, so the digest does not depend on the address.
func (br *Bridge) JoinNetwork(ctx context.Context, d *fsm.Deployment, b *daemon.Blueprint) error {
	if !d.Spec.Network.Private {
		if d.RunsDataStore() && d.HasVolumes() && b.Config.Hostname == "" && !b.Host.NetworkMode.IsHost() { // RabbitMQ, for example, names its data directory after the host
			b.Config.Hostname = network.Hostname(d)
		}
		return nil
	}
	if br.Config.Attach == nil {
		return errs.New(errs.Internal, "the project network is not configured for this Docker engine")
	}
	at, err := br.Config.Attach(ctx, d.ID)
	if err != nil {
		return fmt.Errorf("failed to attach to the project network: %w", err)
	}
	br.UseAttachment(b, d, at)
	return nil
}

// UseAttachment configures the blueprint of one of the deployment's containers for its address.
func (br *Bridge) UseAttachment(b *daemon.Blueprint, d *fsm.Deployment, at network.Attachment) {
	br.connect(b, at.Bridge, at.Address, network.ContainerMAC)
	b.Config.Hostname = network.Hostname(d)
	if c := d.Spec.Container.Compose; c != nil && c.UseHostname && c.Hostname != "" && b.Part.Role == daemon.RoleApp {
		useHostname(b, c.Hostname, at.Address)
	}
	b.Host.DNS = append([]string{at.Router.String()}, d.Spec.Network.DNS...)
	// Any option replaces those of the host. With the host's ndots, the engine does not forward queries for names without a dot.
	b.Host.DNSOptions = []string{"attempts:2"}
	b.Host.Mounts = append(b.Host.Mounts, mount.Mount{Type: mount.TypeBind, Source: br.markerDir() + "/" + markerFile, Target: "/dev/.kontiki-guard", ReadOnly: true})
}

// useHostname sets a container's configured host name, without publishing that name to other projects; see
// network.Hostname. The engine registers the configured name with its DNS server, and has no option to prevent that. A
// terminating NUL byte hides it: no DNS query can match such a name, and in the kernel it ends the string.
func useHostname(b *daemon.Blueprint, name string, addr netip.Addr) {
	b.Config.Hostname = name + "\x00"
	if !slices.ContainsFunc(b.Config.Env, func(pair string) bool { return strings.HasPrefix(pair, "HOSTNAME=") }) {
		b.ExtraEnv = append(b.ExtraEnv, "HOSTNAME="+name) // replaces the engine's default, which would have the NUL byte
	}
	b.Host.ExtraHosts = append(slices.Clip(b.Host.ExtraHosts), name+":"+addr.String())
}

// connect assigns the blueprint a fixed address on the bridge.
func (br *Bridge) connect(b *daemon.Blueprint, bridge string, addr netip.Addr, kind [2]byte) {
	endpoint := &dockernet.EndpointSettings{IPAMConfig: &dockernet.EndpointIPAMConfig{IPv4Address: addr.String()}}
	if mac := network.MAC(kind, addr).String(); versions.LessThan(br.API.ClientVersion(), "1.44") {
		//lint:ignore SA1019 older engines ignore the endpoint's hardware address
		b.Config.MacAddress = mac
	} else {
		endpoint.MacAddress = mac
	}
	name := network.BridgeName(br.Config.ClusterID)
	b.Host.NetworkMode = container.NetworkMode(name)
	b.Network = &dockernet.NetworkingConfig{EndpointsConfig: map[string]*dockernet.EndpointSettings{name: endpoint}}
	b.Config.Labels[daemon.LabelAddress] = addr.String() + "@" + bridge
}

// AttachedAddresses implements network.Engine.
func (br *Bridge) AttachedAddresses(ctx context.Context) (addrs []netip.Addr, err error) {
	apps, err := br.ProjectContainers(ctx)
	for _, c := range apps {
		if br.Config.KeepData && c.State == container.StateExited { // it stays, and must not keep the router running
			continue
		}
		text, _, _ := strings.Cut(c.Labels[daemon.LabelAddress], "@")
		if addr, err := netip.ParseAddr(text); err == nil && c.HostConfig.NetworkMode == network.BridgeName(br.Config.ClusterID) {
			addrs = append(addrs, addr)
		}
	}
	return addrs, err
}

// findBridge returns the cluster's network, or nil if the engine has none.
func (br *Bridge) findBridge(ctx context.Context) (*dockernet.Summary, error) {
	listed, err := daemon.Query(ctx, br.Client, "list networks", func(ctx context.Context) ([]dockernet.Summary, error) {
		return br.API.NetworkList(ctx, dockernet.ListOptions{Filters: daemon.Labelled(br.bridgeLabels())})
	})
	i := slices.IndexFunc(listed, func(n dockernet.Summary) bool {
		return n.Name == network.BridgeName(br.Config.ClusterID) && n.Labels[daemon.LabelCluster] == br.Config.ClusterID
	})
	if err != nil || i < 0 {
		return nil, err
	}
	return &listed[i], nil
}

func (br *Bridge) bridgeLabels() map[string]string {
	return map[string]string{daemon.LabelCluster: br.Config.ClusterID, daemon.LabelManaged: "true"}
}

// EnsureBridge implements network.Engine.
func (br *Bridge) EnsureBridge(ctx context.Context, pool fsm.Pool, mtu int) (string, error) {
	found, err := br.findBridge(ctx)
	if err != nil {
		return "", err
	}
	if found != nil && len(found.IPAM.Config) == 1 && found.IPAM.Config[0].Subnet == pool.String() {
		return found.ID, nil
	}
	if found != nil { // the pool was changed while this node was down
		if err := br.RemoveNetwork(ctx); err != nil {
			return "", err
		}
	}
	if err := fault.Point("docker.network.before"); err != nil {
		return "", err
	}
	name := network.BridgeName(br.Config.ClusterID)
	created, err := daemon.Query(ctx, br.Client, "create the network "+name, func(ctx context.Context) (dockernet.CreateResponse, error) {
		return br.API.NetworkCreate(ctx, name, dockernet.CreateOptions{Driver: "bridge", Labels: br.bridgeLabels(), EnableIPv6: new(false),
			IPAM: &dockernet.IPAM{Config: []dockernet.IPAMConfig{{Subnet: pool.String(), Gateway: pool.Gateway().String()}}},
			Options: map[string]string{"com.docker.network.bridge.name": name, "com.docker.network.bridge.enable_icc": "true",
				"com.docker.network.driver.mtu": strconv.Itoa(mtu)}})
	})
	// Another node on this engine may be creating the network. In that case the network may not be listed yet, because
	// the engine reserves the subnet first.
	for try := 1; found == nil && try <= 5 && (cerrdefs.IsConflict(err) || cerrdefs.IsPermissionDenied(err)); try++ {
		if other, _ := br.findBridge(ctx); other != nil {
			return other.ID, nil
		}
		if backoff.For(ctx, backoff.Exponential(100*time.Millisecond, try, time.Second)) != nil {
			break
		}
	}
	if err != nil {
		return "", err
	}
	return created.ID, fault.Point("docker.network.after")
}

// removeBridge removes the cluster's network, unless another node's container is connected to it.
func (br *Bridge) removeBridge(ctx context.Context) error {
	found, err := br.findBridge(ctx)
	if err != nil || found == nil {
		return err
	}
	// Keep the network if any container has an address on it. The engine's own check ignores stopped containers.
	args := daemon.Labelled(br.bridgeLabels())
	args.Add("label", daemon.LabelAddress)
	users, err := br.ListContainers(ctx, "the containers on the network "+found.Name, container.ListOptions{All: true, Filters: args})
	if err != nil || len(users) > 0 {
		return err
	}
	return daemon.IgnoreNotFound(br.Call(ctx, "remove the network "+found.Name, func(ctx context.Context) error { return br.API.NetworkRemove(ctx, found.ID) }))
}
