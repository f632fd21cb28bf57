package fsm

import (
	"encoding/base64"
	"slices"

	"kontiki/errs"
)

// NetworkPoolChoose sets the network_pool setting, unless it is already set. The first node that needs the project
// networks proposes an address range that does not overlap its own routes.
type NetworkPoolChoose struct {
	Pool string `cbor:"pool"`
}

// Kind implements Body.
func (NetworkPoolChoose) Kind() Kind { return "network.pool" }

// NetworkJoin allocates a node's subnet, or updates its identity.
type NetworkJoin struct {
	Node     string          `cbor:"node"`
	Identity NetworkIdentity `cbor:"identity"`
}

// Kind implements Body.
func (NetworkJoin) Kind() Kind { return "network.join" }

// NetworkAttach allocates the address of a container that a node is about to create, and the addresses of the project's
// services. It changes nothing that is already allocated.
type NetworkAttach struct {
	Node       string `cbor:"node"`
	Deployment string `cbor:"deployment"`
	OneOff     string `cbor:"one_off,omitempty"` // see Endpoint.OneOff
}

// Kind implements Body.
func (NetworkAttach) Kind() Kind { return "network.attach" }

// NetworkRelease releases the addresses of containers that a node no longer has. It keeps the address of a deployment's
// own container while State.NeedsAddress is true.
type NetworkRelease struct {
	Node      string     `cbor:"node"`
	Endpoints []Endpoint `cbor:"endpoints"`
}

// Kind implements Body.
func (NetworkRelease) Kind() Kind { return "network.release" }

func init() {
	registerAt(Level8, true, applyNetworkPoolChoose, func(b NetworkPoolChoose) string { return b.Pool })
	registerAt(Level8, false, applyNetworkJoin, func(b NetworkJoin) string { return b.Node })
	registerAt(Level8, false, applyNetworkAttach, func(b NetworkAttach) string { return b.Node })
	registerAt(Level8, false, applyNetworkRelease, func(b NetworkRelease) string { return b.Node })
}

func applyNetworkPoolChoose(t *tx, _ Command, b NetworkPoolChoose) (any, error) {
	pool, err := ParsePool(b.Pool)
	if err != nil {
		return nil, err
	}
	if old := t.state().Cluster(); old != nil && old.Settings.NetworkPool == "" {
		c := *old
		c.Settings.NetworkPool = pool.String()
		put(t, tableCluster, &c, &c.Indexes)
	}
	return nil, nil
}

// checkPoolChange rejects an invalid pool. It also rejects any change of the pool while a container has an address in the
// current pool.
func (s *State) checkPoolChange(pool string) error {
	current := s.Settings().NetworkPool
	if pool == current {
		return nil
	}
	if _, err := ParsePool(pool); pool != "" && err != nil {
		return err
	}
	if current != "" && s.Network().hasEndpoints() {
		return errs.New(errs.Conflict, "cannot change network_pool while containers have addresses in %s", current).WithField("network_pool").
			WithHint("first delete the projects that use the project network, or drain the nodes whose routes overlap the address pool")
	}
	return nil
}

// The range of link MTUs. The minimum leaves 576 bytes inside the tunnel.
const (
	MinNetworkMTU = 656
	MaxNetworkMTU = 1500
)

func applyNetworkJoin(t *tx, _ Command, b NetworkJoin) (any, error) {
	if t.state().Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	id := b.Identity
	key, err := base64.StdEncoding.DecodeString(id.PublicKey)
	if err != nil || len(key) != 32 || id.Bridge == "" || len(id.Bridge) > 128 || !Printable(id.Bridge) || id.MTU < MinNetworkMTU || id.MTU > MaxNetworkMTU {
		return nil, errs.New(errs.BadCommand, "node %q reported an invalid network identity", b.Node)
	}
	n := *t.state().Network()
	var node NetworkNode
	if old := n.Nodes[b.Node]; old != nil {
		node = *old
	} else if node.Subnet, err = n.allocateSubnet(t.state()); err != nil {
		return nil, err
	}
	node.NetworkIdentity = id
	t.putNetworkNode(n, b.Node, &node)
	return nil, nil
}

func applyNetworkAttach(t *tx, _ Command, b NetworkAttach) (any, error) {
	s := t.state()
	n, d := *s.Network(), s.Deployment(b.Deployment)
	switch {
	case d == nil:
		return nil, notFound("deployment", b.Deployment)
	case n.Nodes[b.Node] == nil:
		return nil, errs.New(errs.Conflict, "node %q has not joined the project network", clip(b.Node))
	case !d.Spec.Network.Private:
		return nil, errs.New(errs.BadCommand, "deployment %s does not use the project network", d.ID)
	case b.OneOff != "" && !ValidID(b.OneOff):
		return nil, errs.New(errs.BadCommand, "invalid ID of a one-off container: %q", clip(b.OneOff))
	}
	node := *n.Nodes[b.Node]
	if _, ok := node.OneOffEndpoint(d.ID, b.OneOff); ok {
		return nil, nil
	}
	if err := n.allocateServices(s, d.Project); err != nil {
		return nil, err
	}
	offset, ok := node.allocateEndpoint(s)
	if !ok {
		return nil, errs.New(errs.Conflict, "node %q has no free address for another container", b.Node).WithHint("add a node, or reduce the number of replicas")
	}
	node.Endpoints, node.LastEndpoint = append(slices.Clip(node.Endpoints), Endpoint{d.ID, offset, b.OneOff}), offset
	t.putNetworkNode(n, b.Node, &node)
	return nil, nil
}

// allocateServices gives an address to each service of the project's retained deployments. Whenever it allocates an
// address, it also releases the addresses of the project's removed services and of deleted projects.
func (n *NetworkState) allocateServices(s *State, project string) error {
	own, missing := map[string]Offset{}, []string(nil)
	for w := range s.WorkloadsOf(project) {
		offset, ok := n.Services[project][w.Service]
		if ok {
			own[w.Service] = offset
		} else if w.Spec.Network.Private {
			missing = with(missing, w.Service)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	all, used := map[string]map[string]Offset{}, map[Offset]bool{}
	for name, services := range n.Services {
		if s.Project(name) != nil {
			all[name] = services
		}
	}
	all[project] = own
	for _, services := range all {
		for _, offset := range services {
			used[offset] = true
		}
	}
	for _, service := range missing {
		offset, ok := nextFree(n.LastService, firstService, lastService, used)
		if !ok {
			return errs.New(errs.Conflict, "the project network has no free address for another service").WithHint("delete projects that are no longer used")
		}
		own[service], used[offset], n.LastService = offset, true, offset
	}
	n.Services = all
	return nil
}

func applyNetworkRelease(t *tx, _ Command, b NetworkRelease) (any, error) {
	n := *t.state().Network()
	if n.Nodes[b.Node] == nil {
		return nil, nil
	}
	node := *n.Nodes[b.Node]
	node.Endpoints = slices.DeleteFunc(slices.Clone(node.Endpoints), func(e Endpoint) bool {
		return slices.Contains(b.Endpoints, e) && (e.OneOff != "" || !t.state().NeedsAddress(b.Node, e.Deployment))
	})
	t.putNetworkNode(n, b.Node, &node)
	return nil, nil
}
