package network

import (
	"net/netip"
	"slices"

	"kontiki/fsm"
)

// primary returns the one backend of a replicated database, or none while it has no primary. There is no fallback to another member.
func (t *topology) primary(g *fsm.DatabaseGroup) []netip.Addr {
	if m := g.Routed(); m != nil {
		if w, addr := t.s.MemberContainer(g, m.Node); w != nil {
			return []netip.Addr{addr}
		}
	}
	return nil
}

// standbys returns the addresses of a project's database members that receive no connections.
func (t *topology) standbys(project string) (out []netip.Addr) {
	for _, w := range t.byProject[project] {
		if g := t.s.GroupOf(w.Deployment); g != nil {
			primary := t.primary(g)
			out = append(out, w.addresses(func(e endpoint) bool { return !e.oneOff && !slices.Contains(primary, e.addr) })...)
		}
	}
	return out
}
