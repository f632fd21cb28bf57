package httpapi

import (
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// The functions in this file filter cluster-wide data for callers whose roles are limited to some projects.

// nodesFor filters nodes for the caller. A caller without a cluster role sees only their addresses, their basic status and
// whether they have Docker, which api.CountReplicas needs.
func (c *call) nodesFor(all []api.Peer) []api.Peer {
	if c.canView("") {
		return all
	}
	out := make([]api.Peer, len(all))
	for i, p := range all {
		out[i] = api.Peer{Node: fsm.Node{ID: p.ID, APIAddr: p.APIAddr, IngressAddr: p.IngressAddr, State: p.State, Drain: p.Drain, Engine: p.Engine},
			Role: p.Role, Reachable: p.Reachable, PeerHealth: api.PeerHealth{Health: fsm.Condition{Status: p.Health.Status}}}
	}
	return out
}

// settingsFor filters settings for the caller. A caller without a cluster role sees only the settings that affect deployments.
func (c *call) settingsFor(s fsm.Settings) fsm.Settings {
	if c.canView("") {
		return s
	}
	s.HTTPSSettings = fsm.HTTPSSettings{APIDomain: s.APIDomain, PublicAddresses: s.PublicAddresses, HTTPSPort: s.HTTPSPort}
	s.Alerts, s.MailSettings = fsm.AlertRules{}, fsm.MailSettings{}
	return s
}

// healthFor removes other projects' alerts and node details for a caller without a cluster role.
func (c *call) healthFor(h api.MonitoringHealth) api.MonitoringHealth {
	if c.canView("") {
		return h
	}
	h.Nodes, h.Backup = c.nodesFor(h.Nodes), nil
	h.Alerts = slices.DeleteFunc(slices.Clone(h.Alerts), func(a api.Alert) bool { return a.Project == "" || !c.canView(a.Project) })
	if h.Pass != nil {
		h.Pass = &api.PassInfo{At: h.Pass.At, Took: h.Pass.Took, Passes: h.Pass.Passes}
	}
	return h
}
