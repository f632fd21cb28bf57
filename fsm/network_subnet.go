package fsm

import (
	"maps"
	"math/bits"
	"slices"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// Subnet is a node's address range in the pool. The numbers 1 to MaxNetworkNodes are the /22s. From Level9 on, a subnet can
// be halved down to a /25. Such a part is numbered like a node of a binary heap whose root is the pool: the /23s from 128,
// the /24s from 256, and the /25s from 512.
type Subnet int

const (
	wholeSubnets  = 1 << 16 / subnetSize // the heap number of the first /22
	minSubnetSize = 128
)

func (s Subnet) heapNumber() int {
	if s < wholeSubnets {
		return int(s) + wholeSubnets
	}
	return int(s)
}

func (s Subnet) size() int { return 1 << 17 >> bits.Len(uint(s.heapNumber())) }

// First returns the offset of the subnet's first address. The lower half of a subnet has the same.
func (s Subnet) First() Offset { return Offset(s.heapNumber() * s.size()) }

// Number identifies the subnet among those in use, and does not change when it is halved. For a /22 it is the Subnet itself.
func (s Subnet) Number() int {
	if first := int(s.First()); first%subnetSize != 0 {
		return wholeSubnets + first/minSubnetSize
	}
	return int(s.First()) / subnetSize
}

func (s Subnet) halves() (lower, upper Subnet) {
	return Subnet(2 * s.heapNumber()), Subnet(2*s.heapNumber() + 1)
}

func (s Subnet) contains(o Offset) bool { return o >= s.First() && int(o-s.First()) < s.size() }

func (s Subnet) overlaps(other Subnet) bool {
	return s.contains(other.First()) || other.contains(s.First())
}

// allocateSubnet returns a subnet for a new node: a free /22, else the largest free part of one, else half of another node's.
// It updates n, a copy of the network state.
func (n *NetworkState) allocateSubnet(s *State) (Subnet, error) {
	taken := map[Subnet]bool{}
	for _, other := range n.Nodes {
		taken[Subnet(other.Subnet.First()/subnetSize)] = true
	}
	if whole, ok := nextFree(n.LastSubnet, 1, MaxNetworkNodes, taken); ok {
		n.LastSubnet = whole
		return whole, nil
	}
	if !s.Has(feature.SmallSubnets) {
		return 0, errs.New(errs.Conflict, "the project network already has %d nodes, which is its limit", MaxNetworkNodes).
			WithHint("remove a node that is no longer used")
	}
	if part, ok := n.freePart(); ok {
		return part, nil
	}
	if half, ok := n.splitSubnet(s); ok {
		return half, nil
	}
	return 0, errs.New(errs.Conflict, "the project network has no free addresses for another node").
		WithHint("restart the projects of one node, so that they move to the start of its subnet, or remove a node that is no longer used")
}

// freePart returns the largest subnet below a /22 that overlaps no node's.
func (n *NetworkState) freePart() (Subnet, bool) {
	nodes := slices.Collect(maps.Values(n.Nodes))
	for s := Subnet(2 * wholeSubnets); s.size() >= minSubnetSize; s++ {
		whole := s.First() / subnetSize
		if whole >= 1 && whole <= MaxNetworkNodes && !slices.ContainsFunc(nodes, func(o *NetworkNode) bool { return o.Subnet.overlaps(s) }) {
			return s, true
		}
	}
	return 0, false
}

// splitSubnet takes the upper half of a node's subnet, in which it has no container, and returns it. It prefers a node that keeps
// room to replace all its containers, then one that can apply the change now, then the largest subnet, then the fewest containers.
func (n *NetworkState) splitSubnet(s *State) (Subnet, bool) {
	var donor string
	var best []int
	for _, id := range slices.Sorted(maps.Keys(n.Nodes)) {
		node := n.Nodes[id]
		_, upper := node.Subnet.halves()
		if upper.size() < minSubnetSize || slices.ContainsFunc(node.Endpoints, func(e Endpoint) bool { return upper.contains(e.Offset) }) {
			continue
		}
		rank := []int{0, 0, upper.size(), -len(node.Endpoints)}
		if 2*len(node.Endpoints) <= upper.size()-2 {
			rank[0] = 1
		}
		if member := s.Node(id); member != nil && !member.State.Unreachable() {
			rank[1] = 1
		}
		if slices.Compare(rank, best) > 0 {
			donor, best = id, rank
		}
	}
	if donor == "" {
		return 0, false
	}
	node := *n.Nodes[donor]
	lower, upper := node.Subnet.halves()
	node.Subnet, n.Nodes = lower, maps.Clone(n.Nodes)
	n.Nodes[donor] = &node
	return upper, true
}

// allocateEndpoint returns a free container address. From Level9 on, it is in the first part of the subnet that has room for twice
// the node's containers, so that the rest can be given to another node.
func (n *NetworkNode) allocateEndpoint(s *State) (Offset, bool) {
	used := map[Offset]bool{}
	for _, e := range n.Endpoints {
		used[e.Offset] = true
	}
	size := n.Subnet.size()
	for s.Has(feature.SmallSubnets) && size/2 >= max(minSubnetSize, 2*len(n.Endpoints)) {
		size /= 2
	}
	return nextFree(n.LastEndpoint, n.Subnet.First()+2, n.Subnet.First()+Offset(size-1), used)
}
