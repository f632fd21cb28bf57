package router

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"kontiki/internal/network"
)

// A TCP socket accepts a reset only with the exact sequence number, which the router does not know. So the router sends
// a SYN in the name of the unreachable end. The socket replies with a challenge ACK (RFC 5961) that contains the number,
// and a rule rejects that ACK with a reset. This requires no raw socket, and works for idle connections.

// resetMark marks the router's SYN and the tracked connection that it creates.
const resetMark = 0x6b72

// rejectChallengeACKs adds the rules that respond with a reset to the replies to the router's SYNs.
func rejectChallengeACKs(r *ruleset, forward *nftables.Chain, router netip.Addr) {
	mark := binaryutil.NativeEndian.PutUint32(resetMark)
	output := r.baseChain(forward.Table, "output", nftables.ChainTypeFilter, nftables.ChainHookOutput, *nftables.ChainPriorityFilter)
	r.rule(output, field{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}}.is(mark), clause{&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}})
	// A reply can arrive before the socket that sent the SYN is closed, and the kernel forwards no packet that matches a
	// local socket. So the destination port is inverted during routing. A reply to the router's own address is not
	// forwarded; the kernel resets it.
	const rst = 0x04
	isReply := slices.Concat(isTCP, tcpFlags.masked([]byte{rst}, expr.CmpOpEq, []byte{0}), field{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}}.is(mark), ipDst.isNot(router.AsSlice()))
	invertPort := clause{dstPort.load, &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: []byte{0xff, 0xff}, Xor: []byte{0xff, 0xff}},
		&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}}
	r.rule(r.baseChain(forward.Table, "challenge", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, *nftables.ChainPriorityFilter), isReply, invertPort)
	r.rule(forward, isReply, invertPort, clause{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}})
}

// resetter resets the TCP connections between this node and replicas that are gone. The zero value is ready to use.
type resetter struct {
	peers []network.Peer        // of the previous plan
	done  map[netip.Prefix]bool // the addresses whose connections have been reset
	// standbys is Plan.Standbys as of the last reset.
	standbys []netip.Addr
}

// update resets the connections of replicas that have been withdrawn, and of peers that have been removed, since the
// last successful call. silent reports whether a peer's router has stopped responding.
func (r *resetter) update(p *network.Plan, silent func(node string) bool) error {
	gone := map[netip.Prefix]bool{}
	for _, w := range p.Withdrawn {
		if w.Replaced || silent(w.Node) {
			gone[netip.PrefixFrom(w.Address, w.Address.BitLen())] = true
		}
	}
	for _, old := range r.peers {
		if !slices.ContainsFunc(p.Peers, func(peer network.Peer) bool { return peer.Subnet.First() == old.Subnet.First() }) {
			gone[p.Pool.Subnet(old.Subnet)] = true
		}
	}
	flows := &deadFlows{}
	for prefix := range gone {
		if !r.done[prefix] {
			flows.gone = append(flows.gone, prefix)
		}
	}
	flows.standbys = slices.DeleteFunc(slices.Clone(p.Standbys), func(a netip.Addr) bool { return slices.Contains(r.standbys, a) })
	if len(flows.gone)+len(flows.standbys) == 0 {
		r.peers, r.done, r.standbys = p.Peers, gone, p.Standbys
		return nil
	}
	// Delete the tracked connections first. The SYN would be invalid in them, and would not be marked.
	_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, flows)
	if err == nil {
		r.peers, r.done, r.standbys = p.Peers, gone, p.Standbys
	}
	var failed error
	for _, c := range flows.sockets {
		failed = cmp.Or(failed, c.challenge())
	}
	return errors.Join(err, failed)
}

// deadFlows selects the tracked TCP connections that have one end at a gone address, and collects their other ends.
type deadFlows struct {
	gone     []netip.Prefix
	standbys []netip.Addr // only their translated connections are selected, and not those between the members
	sockets  []socket
}

// socket is one end of a TCP connection, with the addresses as that end sees them.
type socket struct{ local, remote netip.AddrPort }

func socketOf(sent netlink.IPTuple) socket {
	at := func(ip net.IP, port uint16) netip.AddrPort {
		addr, _ := netip.AddrFromSlice(ip.To4()) // only IPv4 connections are listed
		return netip.AddrPortFrom(addr, port)
	}
	return socket{at(sent.SrcIP, sent.SrcPort), at(sent.DstIP, sent.DstPort)}
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (d *deadFlows) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	isGone := func(s socket) bool {
		return slices.ContainsFunc(d.gone, func(p netip.Prefix) bool { return p.Contains(s.local.Addr()) })
	}
	switch client, server := socketOf(f.Forward), socketOf(f.Reverse); {
	case f.Forward.Protocol != unix.IPPROTO_TCP || f.Mark == resetMark:
		return false
	case isGone(server), slices.Contains(d.standbys, server.local.Addr()) && client.remote.Addr() != server.local.Addr():
		d.sockets = append(d.sockets, client)
	case isGone(client): // the server may hold locks for it
		d.sockets = append(d.sockets, server)
	default:
		return false
	}
	return true
}

// challenge sends the socket a SYN from its remote address.
func (s socket) challenge() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("failed to create a socket: %w", err)
	}
	defer unix.Close(fd)
	at := func(a netip.AddrPort) unix.Sockaddr {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	err = errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1), unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, resetMark),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1), unix.Bind(fd, at(s.remote))) // the DNS server may have the port
	if err == nil {
		err = unix.Connect(fd, at(s.local))
	}
	if err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return fmt.Errorf("failed to reset the connection from %s to %s: %w", s.local, s.remote, err)
	}
	return nil
}
