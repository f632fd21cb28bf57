package router

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestOnlyClientsOfAStandbyAreReset(t *testing.T) {
	const client, service, standby, primary = "10.210.4.2", "10.210.192.1", "10.210.8.2", "10.210.12.2"
	for _, test := range []struct {
		from, to, server string
		reset            bool
	}{{client, service, standby, true}, {client, service, primary, false}, {primary, standby, standby, false}, {standby, primary, primary, false}} {
		flows := deadFlows{standbys: []netip.Addr{netip.MustParseAddr(standby)}}
		matched := flows.MatchConntrackFlow(&netlink.ConntrackFlow{
			Forward: netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: net.ParseIP(test.from), DstIP: net.ParseIP(test.to)},
			Reverse: netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: net.ParseIP(test.server), DstIP: net.ParseIP(test.from)}})
		if matched != test.reset || matched && flows.sockets[0].local.Addr().String() != test.from {
			t.Errorf("%+v: matched is %t, and the sockets are %v", test, matched, flows.sockets)
		}
	}
}
