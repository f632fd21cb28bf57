package build

import (
	"slices"
	"strings"

	"kontiki/fsm"
)

// PublicURL returns the URL at which users reach a deployment with the given spec.
func PublicURL(state *fsm.State, d *fsm.Deployment, spec fsm.Spec) string {
	settings := state.Settings()
	host, domains := d.Project+"."+settings.BaseDomain, spec.Domains
	if p := state.Project(d.Project); p != nil && len(domains) == 0 {
		// Skip the hosts that are routed to a specific service.
		live := state.ActiveOf(p)
		domains = slices.DeleteFunc(slices.Clone(p.Domains), func(domain string) bool {
			return live != nil && slices.ContainsFunc(live.Members, func(m fsm.Member) bool {
				return slices.Contains(m.Passthrough.Hosts, domain) || slices.ContainsFunc(m.Routes, func(r fsm.Route) bool { return r.Host == domain })
			})
		})
	}
	domains = slices.DeleteFunc(slices.Clone(domains), fsm.IsWildcard)
	switch {
	case d.Preview:
		host = strings.ToLower(d.ID) + "--" + host
	case len(domains) > 0:
		host = slices.Min(domains)
	}
	return state.PublicURL(host, spec.Edge.HTTPS)
}
