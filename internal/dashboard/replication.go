package dashboard

import (
	"sync"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
)

// replicationBox shows the members of a replicated database.
type replicationBox struct {
	api.Replication
	Rows    []memberRow
	Targets []string // the nodes whose standbys can take over now
}

// memberRow is a member with the CSS class of its state.
type memberRow struct {
	api.ReplicationMember
	Class, LagText string
}

// Class returns the CSS class of the database's state.
func (b replicationBox) Class() string {
	switch {
	case b.Protected:
		return "healthy"
	case b.Writable:
		return "degraded"
	}
	return "unhealthy"
}

// readReplication loads the members of the running replicated databases. It omits a database that has no members yet.
// The members' status is the newest response, so the health that the page has already loaded is confirmed with it.
func (v *request) readReplication(p *projectPage) {
	databases := p.Databases.Items
	all := make(api.Replications, len(databases))
	var wg sync.WaitGroup
	for i, d := range databases {
		if d.Mode == fsm.PostgresReplicated && d.Health.Status != fsm.HealthStopped {
			wg.Go(func() { all[i], _ = v.api.Replication(v.Context(), d.Project, d.Service) }) // each waits for unreachable nodes
		}
	}
	wg.Wait()
	for i, r := range all {
		if len(r.Members) > 0 {
			p.Replication, databases[i].Health = append(p.Replication, v.replicationBox(r)), r.Confirm(databases[i].Health)
		}
	}
	if confirmed := all.ConfirmProject(&p.Project); confirmed != &p.Project {
		p.Project, p.State = *confirmed, stateOf(*confirmed)
	}
	for i := range p.Services {
		s := &p.Services[i]
		s.State = string(all.ConfirmService(p.Name, s.Name, fsm.Condition{Status: fsm.HealthStatus(s.State)}).Status)
	}
}

func (v *request) replicationBox(r api.Replication) replicationBox {
	b := replicationBox{Replication: r}
	for _, m := range r.Members {
		row, eligible := memberRow{ReplicationMember: m, Class: "starting", LagText: "–"}, m.Ready && m.State == fsm.MemberEligible
		switch {
		case !m.Responds:
			row.Class = "unknown"
		case m.Problem != "":
			row.Class = "warning"
		case eligible:
			row.Class = "healthy"
		}
		if m.Lag != nil {
			row.LagText = bytesize.Format(int64(min(*m.Lag, 1<<62)))
		}
		if n := v.node(m.Node); eligible && m.Role == api.RoleStandby && r.Phase == fsm.GroupServing && n.TakesWork() {
			b.Targets = append(b.Targets, m.Node)
		}
		b.Rows = append(b.Rows, row)
	}
	return b
}

func switchOver(v *request) (string, error) {
	_, err := v.api.SwitchOver(v.Context(), v.project(), v.PostForm.Get("service"), api.Switchover{To: v.PostForm.Get("to")})
	return projectURL(v) + "#databases", err
}
