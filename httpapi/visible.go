package httpapi

import (
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// What follows is for callers who have a role for single projects only: of what all share they get what they need to use their own.

// nodesFor gives nodes as the caller may see them: others than those of the cluster learn where each one is and whether it works.
func (c *call) nodesFor(all []api.Peer) []api.Peer {
	if c.sees("") {
		return all
	}
	out := make([]api.Peer, len(all))
	for i, p := range all {
		out[i] = api.Peer{Node: fsm.Node{ID: p.ID, APIAddr: p.APIAddr, IngressAddr: p.IngressAddr, State: p.State, Drain: p.Drain}, Role: p.Role, Reachable: p.Reachable,
			PeerHealth: api.PeerHealth{Health: fsm.Condition{Status: p.Health.Status}}}
	}
	return out
}

// settingsFor gives the settings that steer deployments, and to those of the cluster all.
func (c *call) settingsFor(s fsm.Settings) fsm.Settings {
	if c.sees("") {
		return s
	}
	s.HTTPSSettings = fsm.HTTPSSettings{APIDomain: s.APIDomain, PublicAddresses: s.PublicAddresses, HTTPSPort: s.HTTPSPort}
	s.Alerts, s.MailSettings = fsm.AlertRules{}, fsm.MailSettings{}
	return s
}

// healthFor leaves out of the cluster's health what is about others' projects, and about the machines.
func (c *call) healthFor(h api.MonitoringHealth) api.MonitoringHealth {
	if c.sees("") {
		return h
	}
	h.Nodes, h.Backup = c.nodesFor(h.Nodes), nil
	h.Alerts = slices.DeleteFunc(slices.Clone(h.Alerts), func(a api.Alert) bool { return a.Project == "" || !c.sees(a.Project) })
	if h.Pass != nil {
		h.Pass = &api.PassInfo{At: h.Pass.At, Took: h.Pass.Took, Passes: h.Pass.Passes}
	}
	return h
}
