package router

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"kontiki/internal/network"
)

// bridgeLink is the router's interface on the bridge.
const bridgeLink = "eth0"

// RunRouter routes the traffic of the node's containers until ctx is done. It returns an error if the interface
// disappears from its network namespace, because only a new process can enter the replacement namespace.
func RunRouter(ctx context.Context, cfg Config) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &router{tunnel: tunnel{Config: cfg}, dns: newResolver(cfg.Upstream)}
	defer r.tunnel.close()
	defer r.dns.close()
	wake := make(chan struct{}, 1)
	wg.Go(func() { r.probes.run(ctx, r.plan.Load, wake) })
	return (&daemon{Config: cfg, program: r}).run(ctx, wake)
}

type router struct {
	plan   atomic.Pointer[network.Plan] // the plan that is in effect
	dns    *resolver
	tunnel tunnel
	probes prober
	resets resetter
}

func (r *router) apply(p *network.Plan) error {
	link, err := netlink.LinkByName(bridgeLink)
	if err != nil {
		return fmt.Errorf("failed to find %s: %w", bridgeLink, err)
	}
	if mac := link.Attrs().HardwareAddr; !slices.Equal(mac, network.MAC(network.RouterMAC, p.Router())) { // the node then replaces the holder
		return fmt.Errorf("the Docker engine has changed the router's MAC address to %s", mac)
	}
	if err := writeRules(p); err != nil {
		return err
	}
	// Enable forwarding only now: without the rules, forwarding would connect all projects to each other.
	if err := configure(link, map[int]uint32{confForwarding: 1, confProxyARP: 1, confProxyARPSameLink: 1, confSendRedirects: 0, confRPFilter: 0}); err != nil {
		return err
	}
	var routes []netlink.Route
	for _, peer := range p.Peers {
		if peer.SameEngine {
			routes = append(routes, netlink.Route{Dst: ipNet(p.Pool.Subnet(peer.Subnet)), Gw: p.Pool.Router(peer.Subnet).AsSlice(), Flags: unix.RTNH_F_ONLINK})
		}
	}
	if err := errors.Join(setRoutes(link, routes), r.dns.serve(p), expireFlows(r.plan.Load(), p)); err != nil {
		return err
	}
	r.plan.Store(p)
	return nil
}

// intact checks only that some rules exist. It does not compare them, because the old and the new router both run
// during an upgrade, and their rules may differ.
func (r *router) intact() (bool, error) {
	n, err := countRules(forwardChain)
	return n > 0, err
}

func (r *router) maintain(status *network.Status) error {
	if _, err := netlink.LinkByName(bridgeLink); errors.As(err, new(netlink.LinkNotFoundError)) {
		return errors.New("the router's network namespace was disconnected from the bridge")
	}
	p := r.plan.Load()
	if p == nil {
		return nil
	}
	status.Unreachable, status.TunnelError = r.probes.unreachable(), ""
	if err := r.tunnel.update(p, status.Unreachable); err != nil {
		status.TunnelError = err.Error()
	}
	status.Tunnel = r.tunnel.kind
	if err := r.resets.update(p, r.probes.silent); err != nil {
		r.tunnel.Logger.Warn("cannot reset the connections of an unreachable replica", "error", err)
	}
	return nil
}

// Indexes of the net.ipv4.conf.<interface> parameters, from linux/ip.h.
const (
	confForwarding       = 1
	confProxyARP         = 3
	confSendRedirects    = 6
	confRPFilter         = 8
	confProxyARPSameLink = 25 // proxy_arp_pvlan
)

// configure sets IPv4 parameters of an interface. It uses netlink, because /proc/sys is read-only in a container.
func configure(link netlink.Link, values map[int]uint32) error {
	request, message := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK), nl.NewIfInfomsg(unix.AF_UNSPEC)
	message.Index = int32(link.Attrs().Index)
	request.AddData(message)
	spec := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	conf := spec.AddRtAttr(unix.AF_INET, nil).AddRtAttr(unix.IFLA_INET_CONF, nil)
	for index, value := range values {
		conf.AddRtAttr(index, nl.Uint32Attr(value))
	}
	request.AddData(spec)
	if _, err := request.Execute(unix.NETLINK_ROUTE, 0); err != nil {
		return fmt.Errorf("failed to enable forwarding on %s: %w", link.Attrs().Name, err)
	}
	return nil
}

// routeProtocol distinguishes the router's routes from the engine's.
const routeProtocol = 75

// setRoutes makes the given routes the only ones that the router has on a link.
func setRoutes(link netlink.Link, want []netlink.Route) error {
	own := netlink.Route{LinkIndex: link.Attrs().Index, Protocol: routeProtocol}
	have, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &own, netlink.RT_FILTER_OIF|netlink.RT_FILTER_PROTOCOL)
	for _, route := range want {
		route.LinkIndex, route.Protocol = own.LinkIndex, own.Protocol
		err = errors.Join(err, netlink.RouteReplace(&route))
	}
	for _, route := range have {
		if !slices.ContainsFunc(want, func(w netlink.Route) bool { return w.Dst.String() == route.Dst.String() }) {
			err = errors.Join(err, netlink.RouteDel(&route))
		}
	}
	if err != nil {
		return fmt.Errorf("failed to update the routes of %s: %w", link.Attrs().Name, err)
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}
