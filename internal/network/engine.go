package network

import (
	"context"
	"net/netip"

	"kontiki/fsm"
)

// Engine is what a Manager needs from a container engine.
type Engine interface {
	// EnsureBridge ensures that the engine has the cluster's network, and returns its ID. All nodes on one engine use the
	// same network. The MTU applies only when the network is created.
	EnsureBridge(ctx context.Context, pool fsm.Pool, mtu int) (id string, err error)
	// EnsureRouter ensures that the node's network namespace holder, router and guard are running, and returns the
	// names of the router's and the guard's sockets in r.Dir. It replaces the holder only if r differs from the
	// holder's current configuration.
	EnsureRouter(ctx context.Context, r RouterConfig) (router, guard string, err error)
	// AttachedAddresses returns the addresses of the node's application containers on the network, in any state.
	AttachedAddresses(ctx context.Context) ([]netip.Addr, error)
	// RemoveNetwork removes the holder, the router, the guard and the guard's rules. It also removes the engine's
	// network, unless another node uses that network. It returns errs.Conflict while an application container is
	// attached.
	RemoveNetwork(ctx context.Context) error
}

// RouterConfig describes a node's network containers.
type RouterConfig struct {
	Bridge  string // ID of the engine's network
	Address netip.Addr
	Tunnel  netip.AddrPort // UDP address on the host
	Dir     string         // shared directory; see PlanFile
}

// Attachment holds the settings that connect a container to the network.
type Attachment struct {
	Bridge  string // ID of the engine's network
	Address netip.Addr
	Router  netip.Addr // the container's DNS server
}
