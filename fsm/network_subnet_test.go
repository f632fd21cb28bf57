package fsm_test

import (
	"fmt"
	"net/netip"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// addresses checks that the subnets are disjoint and contain their containers, and returns the address of each router and container.
func addresses(t *testing.T, l *fsmtest.Log) map[string]netip.Addr {
	t.Helper()
	pool, _ := l.State().NetworkPool()
	out, numbers := map[string]netip.Addr{}, map[int]bool{}
	var subnets []netip.Prefix
	for id, n := range l.State().Network().Nodes {
		subnet := pool.Subnet(n.Subnet)
		for _, other := range subnets {
			if subnet.Overlaps(other) {
				t.Fatalf("%s of %s overlaps %s", subnet, id, other)
			}
		}
		if third := subnet.Addr().As4()[2]; third < 4 || third >= 192 || subnet.Bits() > 25 || subnet != subnet.Masked() || numbers[n.Subnet.Number()] {
			t.Fatalf("%s has %s, number %d", id, subnet, n.Subnet.Number())
		}
		subnets, numbers[n.Subnet.Number()], out[fmt.Sprint(id, " ", n.Subnet.Number())] = append(subnets, subnet), true, pool.Router(n.Subnet)
		for _, e := range n.Endpoints {
			if out[id+e.OneOff] = pool.Addr(e.Offset); !subnet.Contains(pool.Addr(e.Offset)) {
				t.Fatalf("%s of %s is outside %s", pool.Addr(e.Offset), id, subnet)
			}
		}
	}
	return out
}

func attachMany(t *testing.T, l *fsmtest.Log, node, deployment string, count int) {
	t.Helper()
	for range count {
		l.Must(t, fsm.NetworkAttach{Node: node, Deployment: deployment, OneOff: fsm.NewID()})
	}
}

func TestAFullPoolOfLevel8GrowsWithoutRenumbering(t *testing.T) {
	const size = 250
	l := networkClusterAt(t, size, fsm.Level8)
	deployment := deployAttached(t, l, "shop").Deployment
	attachMany(t, l, "n2", deployment, 600) // in both halves
	attachMany(t, l, "n3", deployment, 300) // it needs room to replace them
	before := addresses(t, l)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	for i := fsm.MaxNetworkNodes + 1; i <= size; i++ {
		l.Must(t, fsm.NetworkJoin{Node: fmt.Sprint("n", i), Identity: identity})
	}
	attachMany(t, l, "n250", deployment, 126)
	if err := l.Try(fsm.NetworkAttach{Node: "n250", Deployment: deployment}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a container too many: %v", err)
	}
	after := addresses(t, l)
	for what, addr := range before {
		if after[what] != addr {
			t.Errorf("%s moved from %s to %s", what, addr, after[what])
		}
	}
	pool, _ := l.State().NetworkPool()
	if nodes := l.State().Network().Nodes; pool.Subnet(nodes["n2"].Subnet).Bits() != 22 || pool.Subnet(nodes["n3"].Subnet).Bits() != 22 {
		t.Errorf("the busy nodes have %s and %s", pool.Subnet(nodes["n2"].Subnet), pool.Subnet(nodes["n3"].Subnet))
	}
}

func TestTheSubnetOfARemovedNodeIsUsedBeforeAnotherIsSplit(t *testing.T) {
	l := networkCluster(t, fsm.MaxNetworkNodes+2)
	l.Must(t, fsm.NetworkJoin{Node: "n48", Identity: identity})
	freed := l.State().Network().Nodes["n48"].Subnet
	if l.Must(t, fsm.NodeRemove{ID: "n48"}); l.State().Node("n48") != nil {
		l.Must(t, fsm.NodeLeft{ID: "n48"})
	}
	l.Must(t, fsm.NetworkJoin{Node: "n49", Identity: identity})
	if addresses(t, l); l.State().Network().Nodes["n49"].Subnet != freed {
		t.Errorf("it got subnet %d instead of %d", l.State().Network().Nodes["n49"].Subnet, freed)
	}
}

func TestContainersStayAtTheStartOfTheirSubnet(t *testing.T) {
	l := networkCluster(t, 1)
	deployment := deployAttached(t, l, "shop").Deployment
	for range 300 {
		attachMany(t, l, "n1", deployment, 1)
		node := l.State().Network().Nodes["n1"]
		if node.LastEndpoint-node.Subnet.First() >= 128 {
			t.Fatalf("the second container has offset %d", node.LastEndpoint)
		}
		l.Must(t, fsm.NetworkRelease{Node: "n1", Endpoints: node.Endpoints[1:]})
	}
	attachMany(t, l, "n1", deployment, 1021) // the whole subnet is still available
	addresses(t, l)
}
