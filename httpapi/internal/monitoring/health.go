// Package monitoring handles the API routes of health, metrics, usage, alerts, notification channels and repairs.
package monitoring

import (
	"context"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/monitor"
)

// Handlers holds the handlers' dependencies, which httpapi.Deps documents.
type Handlers struct {
	*rest.Observer
	Channels Channels
	Usage    func(ctx context.Context, node, project string) (api.Usage, error)
	Traffic  func(ctx context.Context, node, project string, period api.TrafficRange) (monitor.NodeTraffic, error)

	exporter *monitor.Exporter
}

// paramStrict makes the health endpoint respond with 503 when the health is critical, for monitors that check only the
// status code.
const paramStrict = "strict"

// GetHealth responds with 200 whatever the health is, so that a monitor can tell an unhealthy cluster from an
// unreachable node. With strict=true, it responds with 503 if the health is critical.
func (s *Handlers) GetHealth(c *rest.Call) error {
	strict, err := c.Query.Flag(paramStrict)
	if err != nil {
		return err
	}
	state, err := c.View()
	if err != nil {
		return err
	}
	ctx := c.Request.Context()
	seen, err := s.ClusterView(ctx, state)
	if err != nil {
		return err
	}
	s.addStuck(ctx, &seen)
	out := api.MonitoringHealth{Alerts: seen.Alerts(), Leader: seen.Group.Leader, Nodes: seen.Group.Peers, Unknown: seen.Unknown}
	if out.Alerts == nil {
		out.Alerts = []api.Alert{}
	}
	if b := api.SummariseBackups(state, fsm.Now()); b.To != "" {
		out.Backup = &b
	}
	if seen.Leader != nil {
		out.Pass = &seen.Leader.Pass
	}
	addAlertTimes(state, out.Alerts)
	out = healthFor(c, out)
	for p := range state.Projects("") {
		if !c.CanView(p.Name) {
			continue
		}
		if state.ActiveOf(p).OnSharedBridge() {
			out.SharedBridge = append(out.SharedBridge, p.Name)
		}
		out.UnreplicatedVolumes = append(out.UnreplicatedVolumes, unreplicatedVolumes(state, p)...)
	}
	out.Status = monitor.Worst(out.Alerts)
	if strict && out.Status == api.HealthCritical {
		return c.Reply(http.StatusServiceUnavailable, out)
	}
	return c.Reply(http.StatusOK, out)
}

// addStuck asks the leader which deployments are stuck, if the leader's status shows that some are.
func (s *Handlers) addStuck(ctx context.Context, seen *monitor.View) {
	if seen.Leader == nil || seen.Leader.Stuck == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rest.QueryLeader)
	defer cancel()
	var err error
	if seen.Stuck, err = s.Monitor.Stuck(ctx); err != nil {
		seen.Unknown = errs.From(err).Message
	}
}

// healthFor removes other projects' alerts and node details for a caller without a cluster role.
func healthFor(c *rest.Call, h api.MonitoringHealth) api.MonitoringHealth {
	if c.CanView("") {
		return h
	}
	h.Nodes, h.Backup = c.NodesFor(h.Nodes), nil
	h.Alerts = slices.DeleteFunc(slices.Clone(h.Alerts), func(a api.Alert) bool { return a.Project == "" || !c.CanView(a.Project) })
	if h.Pass != nil {
		h.Pass = &api.PassInfo{At: h.Pass.At, Took: h.Pass.Took, Passes: h.Pass.Passes}
	}
	return h
}

func (s *Handlers) GetStats(c *rest.Call, state *fsm.State) error {
	out := monitor.Count(state, c.CanView)
	seen, err := s.ClusterView(c.Request.Context(), state)
	if err != nil {
		return err
	}
	out.Leader, out.Term, out.Lag, out.Unknown = seen.Group.Leader, seen.Group.Term, map[string]uint64{}, seen.Unknown
	if !c.CanView("") {
		out.Unknown = "viewing node statistics requires a role for the whole cluster"
		return c.Reply(http.StatusOK, out)
	}
	for _, p := range seen.Group.Peers {
		if p.Reachable {
			out.Lag[p.ID] = p.Lag
		}
	}
	if seen.Leader != nil {
		addLeader(&out, seen.Leader)
	}
	return c.Reply(http.StatusOK, out)
}

// addLeader fills in what only the leader knows.
func addLeader(out *api.Stats, leader *api.LeaderStatus) {
	sum, zombies := monitor.Summarize(leader)
	out.Containers, out.Zombies = &sum, zombies
	out.Pass, out.Silent, out.Deployments.Stuck, out.Mirror = &leader.Pass, leader.Silent, &leader.Stuck, leader.Mirror
}

// unreplicatedVolumes returns, as project/name, the project's volumes in use that would be lost with their node.
func unreplicatedVolumes(state *fsm.State, p *fsm.Project) (names []string) {
	if len(p.Volumes) == 0 || fsm.IsPreviewName(p.Name) { // a preview's data is disposable
		return nil
	}
	for _, r := range state.ExpectedVolumes(p) {
		if r.Missing == "" && state.LatestReplicatedSnapshot(p.Name, r.Name, r.Node) == nil && len(state.StandbyNodes(p.Name, r.Name)) == 0 {
			names = append(names, p.Name+"/"+r.Name)
		}
	}
	return slices.Compact(names)
}
