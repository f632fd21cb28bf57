package docker

import (
	"context"
	"crypto/sha256"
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
	"kontiki/internal/network"
)

// joinNetwork attaches the blueprint to the project network, if the deployment uses it. It is called after the digest is
// computed, so the digest does not depend on the address.
func (e *Engine) joinNetwork(ctx context.Context, d *fsm.Deployment, b *blueprint) error {
	if !d.Spec.Network.Private {
		return nil
	}
	if e.cfg.Attach == nil {
		return errs.New(errs.Internal, "the project network is not configured for this Docker engine")
	}
	at, err := e.cfg.Attach(ctx, d.ID)
	if err != nil {
		return fmt.Errorf("failed to attach to the project network: %w", err)
	}
	e.useAttachment(b, d, at)
	return nil
}

// useAttachment configures the blueprint of one of the deployment's containers for its address.
func (e *Engine) useAttachment(b *blueprint, d *fsm.Deployment, at network.Attachment) {
	e.connect(b, at.Bridge, at.Address, network.ContainerMAC)
	b.config.Hostname = hostname(d)
	b.host.DNS = append([]string{at.Router.String()}, d.Spec.Network.DNS...)
	b.host.Mounts = append(b.host.Mounts, mount.Mount{Type: mount.TypeBind, Source: e.markerDir() + "/" + markerFile, Target: "/dev/.kontiki-guard", ReadOnly: true})
}

// hostname returns a container host name that stays the same across deployments. It must not match a name that another
// project could look up: the engine's DNS server answers with the host names of all containers on the bridge, in any
// project, before it asks the node's router.
func hostname(d *fsm.Deployment) string {
	name := d.Service
	if name == "" {
		name = d.Project
	}
	name = strings.Trim(strings.NewReplacer(".", "-", "_", "-").Replace(strings.ToLower(name[:min(len(name), 48)])), "-")
	sum := sha256.Sum256(fmt.Append(nil, d.Project, "/", d.Service, "/", d.Replica))
	return fmt.Sprintf("%s-%x", name, sum[:5])
}

// connect gives the blueprint a fixed address on the bridge.
func (e *Engine) connect(b *blueprint, bridge string, addr netip.Addr, kind [2]byte) {
	endpoint := &dockernet.EndpointSettings{IPAMConfig: &dockernet.EndpointIPAMConfig{IPv4Address: addr.String()}}
	if mac := network.MAC(kind, addr).String(); versions.LessThan(e.api.ClientVersion(), "1.44") {
		//lint:ignore SA1019 older engines ignore the endpoint's hardware address
		b.config.MacAddress = mac
	} else {
		endpoint.MacAddress = mac
	}
	name := network.BridgeName(e.cfg.ClusterID)
	b.host.NetworkMode = container.NetworkMode(name)
	b.network = &dockernet.NetworkingConfig{EndpointsConfig: map[string]*dockernet.EndpointSettings{name: endpoint}}
	b.config.Labels[labelAddress] = addr.String() + "@" + bridge
}

// AttachedAddresses implements network.Engine.
func (e *Engine) AttachedAddresses(ctx context.Context) (addrs []netip.Addr, err error) {
	apps, err := e.projectContainers(ctx)
	for _, c := range apps {
		text, _, _ := strings.Cut(c.Labels[labelAddress], "@")
		if addr, err := netip.ParseAddr(text); err == nil && c.HostConfig.NetworkMode == network.BridgeName(e.cfg.ClusterID) {
			addrs = append(addrs, addr)
		}
	}
	return addrs, err
}

// findBridge returns the cluster's network, or nil if the engine has none.
func (e *Engine) findBridge(ctx context.Context) (*dockernet.Summary, error) {
	listed, err := query(ctx, e, "list networks", func(ctx context.Context) ([]dockernet.Summary, error) {
		return e.api.NetworkList(ctx, dockernet.ListOptions{Filters: labelled(e.bridgeLabels())})
	})
	i := slices.IndexFunc(listed, func(n dockernet.Summary) bool {
		return n.Name == network.BridgeName(e.cfg.ClusterID) && n.Labels[labelCluster] == e.cfg.ClusterID
	})
	if err != nil || i < 0 {
		return nil, err
	}
	return &listed[i], nil
}

func (e *Engine) bridgeLabels() map[string]string {
	return map[string]string{labelCluster: e.cfg.ClusterID, labelManaged: "true"}
}

// EnsureBridge implements network.Engine.
func (e *Engine) EnsureBridge(ctx context.Context, pool fsm.Pool, mtu int) (string, error) {
	found, err := e.findBridge(ctx)
	if err != nil {
		return "", err
	}
	if found != nil && len(found.IPAM.Config) == 1 && found.IPAM.Config[0].Subnet == pool.String() {
		return found.ID, nil
	}
	if found != nil { // the pool was changed while this node was down
		if err := e.RemoveNetwork(ctx); err != nil {
			return "", err
		}
	}
	if err := fault.Point("docker.network.before"); err != nil {
		return "", err
	}
	name := network.BridgeName(e.cfg.ClusterID)
	created, err := query(ctx, e, "create the network "+name, func(ctx context.Context) (dockernet.CreateResponse, error) {
		return e.api.NetworkCreate(ctx, name, dockernet.CreateOptions{Driver: "bridge", Labels: e.bridgeLabels(), EnableIPv6: new(false),
			IPAM: &dockernet.IPAM{Config: []dockernet.IPAMConfig{{Subnet: pool.String(), Gateway: pool.Gateway().String()}}},
			Options: map[string]string{"com.docker.network.bridge.name": name, "com.docker.network.bridge.enable_icc": "true",
				"com.docker.network.driver.mtu": strconv.Itoa(mtu)}})
	})
	// Another node on this engine may be creating the network. In that case the network may not be listed yet, because
	// the engine reserves the subnet first.
	for try := 1; found == nil && try <= 5 && (cerrdefs.IsConflict(err) || cerrdefs.IsPermissionDenied(err)); try++ {
		if other, _ := e.findBridge(ctx); other != nil {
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
func (e *Engine) removeBridge(ctx context.Context) error {
	found, err := e.findBridge(ctx)
	if err != nil || found == nil {
		return err
	}
	// Keep the network if any container has an address on it. The engine's own check ignores stopped containers.
	args := labelled(e.bridgeLabels())
	args.Add("label", labelAddress)
	users, err := e.listContainers(ctx, "the containers on the network "+found.Name, container.ListOptions{All: true, Filters: args})
	if err != nil || len(users) > 0 {
		return err
	}
	return ignoreNotFound(e.call(ctx, "remove the network "+found.Name, func(ctx context.Context) error { return e.api.NetworkRemove(ctx, found.ID) }))
}
