package monitor

import (
	"kontiki/api"
	"kontiki/fsm"
)

// databaseGroups exports what the state has of replicated databases.
func (x *collector) databaseGroups(e emitter, state *fsm.State) {
	for g := range state.DatabaseGroups() {
		project, service := label{"project", g.Project}, label{"service", g.Service}
		e.send("kontiki_database_epoch", float64(g.Epoch), project, service)
		e.send("kontiki_database_eligible_members", float64(g.Eligible()), project, service, label{"volume", g.Volume})
		for _, m := range g.Members {
			e.send("kontiki_database_primary", boolValue(g.Routed() != nil && m.Name == g.Primary), project, service, label{"node", m.Node})
		}
	}
}

// replication exports what the members of live databases have reported.
func (x *collector) replication(e emitter, all []api.Replication) {
	for _, r := range all {
		project, service := label{"project", r.Project}, label{"service", r.Service}
		e.send("kontiki_database_writable", boolValue(r.Writable), project, service)
		e.send("kontiki_database_protected", boolValue(r.Protected), project, service)
		for _, m := range r.Members {
			if m.Lag != nil {
				e.send("kontiki_database_replay_lag_bytes", float64(*m.Lag), project, service, label{"node", m.Node})
			}
		}
	}
}
