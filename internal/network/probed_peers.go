package network

import (
	"net/netip"
	"slices"
)

// alwaysProbed is how many peers a router probes without exchanging traffic with them. A blocked port then shows before a
// project depends on it.
const alwaysProbed = 8

// ProbedPeers returns the peers whose routers this node's router probes: a few that depend on its subnet, and those with a container that
// this node may connect to. Probing all of them would cost each node more with every node added.
func (p *Plan) ProbedPeers() []Peer {
	if len(p.Peers) <= alwaysProbed {
		return p.Peers
	}
	var used []netip.Addr
	for _, w := range p.Workloads {
		used = append(used, w.Allowed...)
	}
	for _, port := range p.Ports {
		used = append(used, port.Backends...)
	}
	for _, w := range p.Withdrawn {
		used = append(used, w.Address)
	}
	slices.SortFunc(used, netip.Addr.Compare)
	first := int(p.Subnet) % len(p.Peers) // so that no peer gets the probes of all nodes
	peers := slices.Concat(p.Peers[first:], p.Peers[:first])
	out := slices.Clone(peers[:alwaysProbed])
	for _, peer := range peers[alwaysProbed:] {
		i, _ := slices.BinarySearchFunc(used, p.Pool.Router(peer.Subnet).Next(), netip.Addr.Compare)
		if i < len(used) && p.Pool.Subnet(peer.Subnet).Contains(used[i]) {
			out = append(out, peer)
		}
	}
	return out
}
