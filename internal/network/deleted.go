package network

import (
	"net/netip"
	"slices"

	"kontiki/fsm"
)

// keepDeleted lets the containers of deleted deployments reach what they could reach in the previous plan, so that they can
// save their data while they stop. The state keeps only their addresses, until they are gone. previous is the plan that was
// made for the state before; both may be nil.
func (p *Plan) keepDeleted(s *fsm.State, previous *Plan, before *fsm.State) {
	if previous == nil || before == nil || previous.Pool != p.Pool || !hasDeletedEndpoint(s) {
		return
	}
	now, was := addressOwners(s, p.Pool), addressOwners(before, p.Pool)
	kept := func(a netip.Addr) bool { return now[a].Deployment != "" && now[a] == was[a] } // a released address may have a new owner
	deleted := func(a netip.Addr) bool { return kept(a) && s.Deployment(now[a].Deployment) == nil }
	for _, w := range previous.Workloads {
		if w.Addresses = matching(w.Addresses, kept); len(w.Addresses) == 0 {
			continue
		}
		if deleted(w.Addresses[0]) {
			w.Allowed, w.Services = matching(w.Allowed, kept), slices.Clone(w.Services)
			serves := func(a netip.Addr) bool { return kept(a) && !slices.Contains(p.Standbys, a) }
			for i, service := range w.Services {
				w.Services[i].Backends = matching(service.Backends, serves)
				w.Services[i].Replicas = matching(service.Replicas, func(r Replica) bool { return serves(r.Address) })
			}
			p.Workloads = append(p.Workloads, w)
		} else if peers := matching(w.Allowed, deleted); len(peers) > 0 { // such as the database of a linked project
			if i := slices.IndexFunc(p.Workloads, func(o Workload) bool { return slices.Contains(o.Addresses, w.Addresses[0]) }); i >= 0 {
				p.Workloads[i].Allowed = append(p.Workloads[i].Allowed, peers...)
			}
		}
	}
}

// hasDeletedEndpoint reports whether a container of a deleted deployment still has an address.
func hasDeletedEndpoint(s *fsm.State) bool {
	for _, n := range s.Network().Nodes {
		if slices.ContainsFunc(n.Endpoints, func(e fsm.Endpoint) bool { return s.Deployment(e.Deployment) == nil }) {
			return true
		}
	}
	return false
}

// addressOwners returns the endpoint that has each container address.
func addressOwners(s *fsm.State, pool fsm.Pool) map[netip.Addr]fsm.Endpoint {
	owners := map[netip.Addr]fsm.Endpoint{}
	for _, n := range s.Network().Nodes {
		for _, e := range n.Endpoints {
			owners[pool.Addr(e.Offset)] = e
		}
	}
	return owners
}

// matching returns a new slice with the elements that match.
func matching[T any](all []T, match func(T) bool) (out []T) {
	for _, x := range all {
		if match(x) {
			out = append(out, x)
		}
	}
	return out
}
