package network

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"kontiki/fsm"
)

func TestARouterProbesThePeersThatItUses(t *testing.T) {
	pool, _ := fsm.ParsePool("10.210.0.0/16")
	p := Plan{Pool: pool}
	container := func(s fsm.Subnet) netip.Addr { return pool.Router(s).Next() }
	for s := fsm.Subnet(1); s <= 20; s++ {
		p.Peers = append(p.Peers, Peer{Node: fmt.Sprint(s), Subnet: s})
	}
	p.Workloads = []Workload{{Allowed: []netip.Addr{container(2), container(12), pool.Router(13)}}}
	p.Ports, p.Withdrawn = []Port{{Backends: []netip.Addr{container(15)}}}, []Withdrawn{{Address: container(20)}}
	var got []fsm.Subnet
	for _, peer := range p.ProbedPeers() {
		got = append(got, peer.Subnet)
	}
	if want := []fsm.Subnet{1, 2, 3, 4, 5, 6, 7, 8, 12, 15, 20}; !slices.Equal(got, want) {
		t.Errorf("it probes %v, want %v", got, want)
	}
	if p.Subnet = 30; p.ProbedPeers()[0].Subnet != 11 {
		t.Errorf("another node also begins with subnet %d", p.ProbedPeers()[0].Subnet)
	}
}
