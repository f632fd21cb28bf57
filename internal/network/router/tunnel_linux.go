package router

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"kontiki/internal/network"
)

const tunnelLink = "wg0"

// tunnel is the WireGuard device to the nodes on other engines.
type tunnel struct {
	Config
	kind       string // WireGuard implementation; see network.Status
	configured tunnelConfig
	stop       func() // ends wireguard-go; nil unless this process runs it
}

// tunnelConfig is the part of a plan that the tunnel depends on.
type tunnelConfig struct {
	key   wgtypes.Key
	mtu   int
	peers []network.Peer
}

// update creates and configures the device when there are peers to reach through it. It also resets the endpoints of
// unreachable peers: WireGuard replies to a peer's last source address, which may be a NAT mapping that has expired.
func (t *tunnel) update(p *network.Plan, unreachable []string) error {
	want := tunnelConfig{mtu: p.MTU, peers: slices.DeleteFunc(slices.Clone(p.Peers), func(peer network.Peer) bool { return peer.SameEngine })}
	link, err := netlink.LinkByName(tunnelLink)
	missing := errors.As(err, new(netlink.LinkNotFoundError))
	switch {
	case missing && len(want.peers) == 0:
		return nil
	case missing:
		t.configured = tunnelConfig{}
		link, err = t.create(p.MTU)
	}
	if err != nil {
		return fmt.Errorf("failed to create the WireGuard device: %w", err)
	}
	if t.kind = "kernel"; link.Type() != "wireguard" {
		if t.kind = "userspace"; t.stop == nil {
			return errors.New("the previous router container is still using the WireGuard tunnel")
		}
	}
	key, err := os.ReadFile(filepath.Join(t.Dir, network.KeyFile))
	if err == nil {
		want.key, err = wgtypes.NewKey(key)
	}
	if err != nil {
		return fmt.Errorf("failed to read the WireGuard key: %w", err)
	}
	if want.key == t.configured.key && want.mtu == t.configured.mtu && slices.Equal(want.peers, t.configured.peers) && len(unreachable) == 0 {
		return nil
	}
	if err := errors.Join(t.configurePeers(p, want, unreachable), route(link, p, want.peers)); err != nil {
		return err
	}
	t.configured = want
	return nil
}

// create adds the kernel's device, or starts wireguard-go if the kernel has none.
func (t *tunnel) create(mtu int) (netlink.Link, error) {
	t.close()
	err := netlink.LinkAdd(&netlink.Wireguard{Name: tunnelLink, MTU: mtu, TxQLen: -1})
	if errors.Is(err, unix.EOPNOTSUPP) {
		err = t.startUserspace(mtu)
	}
	if err != nil {
		return nil, err
	}
	return netlink.LinkByName(tunnelLink)
}

func (t *tunnel) startUserspace(mtu int) error {
	iface, err := tun.CreateTUN(tunnelLink, mtu)
	if err != nil {
		return fmt.Errorf("the kernel has no WireGuard support, and the user-space tunnel requires /dev/net/tun; run modprobe wireguard or modprobe tun on the node: %w", err)
	}
	dev := device.NewDevice(iface, conn.NewDefaultBind(), &device.Logger{Verbosef: device.DiscardLogf,
		Errorf: func(format string, args ...any) {
			t.Logger.Warn("wireguard-go reported an error", "error", fmt.Sprintf(format, args...))
		}})
	t.stop = dev.Close
	file, err := ipc.UAPIOpen(tunnelLink) // open the control socket through which wgctrl configures the device
	if err != nil {
		t.close()
		return err
	}
	defer file.Close()
	control, err := ipc.UAPIListen(tunnelLink, file)
	if err != nil {
		t.close()
		return err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for c, err := control.Accept(); err == nil; c, err = control.Accept() {
			dev.IpcHandle(c)
		}
	}()
	t.stop = func() {
		_ = control.Close() // it is not used again
		<-done
		dev.Close()
	}
	return nil
}

func (t *tunnel) close() {
	if t.stop != nil {
		t.stop()
		t.stop = nil
	}
}

// keepalive keeps NAT mappings open, and makes a new peer start its handshake at once.
var keepalive = 25 * time.Second

// configurePeers changes only what differs, so that the sessions of other peers continue.
func (t *tunnel) configurePeers(p *network.Plan, want tunnelConfig, unreachable []string) error {
	client, err := wgctrl.New()
	if err != nil {
		return fmt.Errorf("failed to configure WireGuard: %w", err)
	}
	defer client.Close()
	dev, err := client.Device(tunnelLink)
	if err != nil {
		return fmt.Errorf("failed to read the WireGuard device: %w", err)
	}
	cfg := wgtypes.Config{PrivateKey: &want.key}
	if dev.ListenPort != t.Port {
		cfg.ListenPort = &t.Port
	}
	for _, old := range dev.Peers {
		if !slices.ContainsFunc(want.peers, func(peer network.Peer) bool { return peer.PublicKey == old.PublicKey.String() }) {
			cfg.Peers = append(cfg.Peers, wgtypes.PeerConfig{PublicKey: old.PublicKey, Remove: true})
		}
	}
	for _, peer := range want.peers {
		if slices.Contains(t.configured.peers, peer) && !slices.Contains(unreachable, peer.Node) {
			continue
		}
		key, err := wgtypes.ParseKey(peer.PublicKey)
		if err != nil {
			return fmt.Errorf("failed to parse the WireGuard key of node %s: %w", peer.Node, err)
		}
		c := wgtypes.PeerConfig{PublicKey: key, PersistentKeepaliveInterval: &keepalive, AllowedIPs: []net.IPNet{*ipNet(p.Pool.Subnet(peer.Subnet))}}
		c.ReplaceAllowedIPs = slices.ContainsFunc(t.configured.peers, func(old network.Peer) bool { return old.Node == peer.Node && old.Subnet != peer.Subnet })
		// If the endpoint is not an IP address, leave it unset and wait for the peer to start the handshake.
		if endpoint, err := netip.ParseAddrPort(peer.Endpoint); err == nil {
			c.Endpoint = net.UDPAddrFromAddrPort(endpoint)
		}
		cfg.Peers = append(cfg.Peers, c)
	}
	if err := client.ConfigureDevice(tunnelLink, cfg); err != nil {
		return fmt.Errorf("failed to configure WireGuard: %w", err)
	}
	return nil
}

// route brings the device up and routes the peers' subnets through it.
func route(link netlink.Link, p *network.Plan, peers []network.Peer) error {
	if err := errors.Join(netlink.LinkSetMTU(link, p.MTU), netlink.LinkSetUp(link)); err != nil {
		return fmt.Errorf("failed to bring up %s: %w", tunnelLink, err)
	}
	var routes []netlink.Route
	for _, peer := range peers {
		routes = append(routes, netlink.Route{Dst: ipNet(p.Pool.Subnet(peer.Subnet)), Src: p.Router().AsSlice(), Scope: netlink.SCOPE_LINK})
	}
	return errors.Join(configure(link, map[int]uint32{confForwarding: 1, confSendRedirects: 0, confRPFilter: 0}), setRoutes(link, routes))
}
