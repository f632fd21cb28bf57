package monitor

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/inventory"
)

// collector reads current values at each scrape: from the state, the node and, on the leader, the leader's status. It
// visits only live and in-progress deployments, never the history.
type collector struct{ from Sources }

// Describe sends nothing, because the set of metrics depends on leadership and unknown values are omitted.
func (x *collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (x *collector) Collect(ch chan<- prometheus.Metric) {
	e := emitter(ch)
	state := x.from.State()
	e.send("kontiki_build_info", 1, label{"version", x.from.Version}, label{"node", x.from.ID})
	x.raft(e)
	x.deployments(e, state)
	x.projects(e, state)
	x.nodes(e, state)
	for _, c := range expiries(state, fsm.Now()) {
		e.send("kontiki_certificate_expiry_timestamp_seconds", float64(c.NotAfter)/1000, label{"host", c.Host})
	}
	x.backups(e, state)
	x.jobs(e, state)
	x.volumes(e, state)
	x.databaseGroups(e, state)
	if m := state.Mirror(); m != nil {
		e.send("kontiki_mirror_overflow_total", float64(m.Overflow))
	}
	if x.from.Ingress != nil {
		x.ingress(e, x.from.Ingress())
	}
	if x.from.Usage != nil {
		x.usage(e, x.from.Usage())
	}
	if leader, _ := x.from.Leader(); leader == x.from.ID {
		x.leader(e, state)
	}
}

// label is a label's name and value.
type label struct{ name, value string }

// emitter sends the metrics of one scrape.
type emitter chan<- prometheus.Metric

// send sends one sample of a metric defined in Metrics.
func (e emitter) send(name string, value float64, labels ...label) {
	m, kind := metrics[name], prometheus.GaugeValue
	if m == nil {
		e <- prometheus.NewInvalidMetric(prometheus.NewDesc(name, "", nil, nil), fmt.Errorf("%s is not a registered metric", name))
		return
	}
	if m.Type == TypeCounter {
		kind = prometheus.CounterValue
	}
	names, values := make([]string, len(labels)), make([]string, len(labels))
	for i, l := range labels {
		names[i], values[i] = l.name, l.value
	}
	e <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, m.Help, names, nil), kind, value, values...)
}

func boolValue(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

func (x *collector) raft(e emitter) {
	leader, ago := x.from.Leader()
	e.send("kontiki_raft_leader_known", boolValue(leader != ""))
	e.send("kontiki_raft_is_leader", boolValue(leader == x.from.ID))
	e.send("kontiki_raft_leader_contact_seconds", ago.Seconds())
	e.send("kontiki_ready", boolValue(x.from.Ready() == nil))
	if x.from.Raft == nil {
		return
	}
	at := x.from.Raft()
	e.send("kontiki_raft_term", float64(at.Term))
	e.send("kontiki_raft_commit_index", float64(at.Commit))
	e.send("kontiki_raft_applied_index", float64(at.Applied))
	e.send("kontiki_raft_lag_entries", float64(at.Commit-min(at.Applied, at.Commit)))
	e.send("kontiki_log_stalled", boolValue(at.Stalled))
}

// deploymentState is a deployment's status and phase.
type deploymentState struct {
	status fsm.Status
	phase  fsm.Phase
}

func (x *collector) deployments(e emitter, state *fsm.State) {
	now := map[deploymentState]int{{fsm.StatusQueued, fsm.PhaseQueued}: 0, {fsm.StatusActive, fsm.PhaseActive}: 0}
	for _, phase := range fsm.Phases {
		if phase.Progress() > 0 && phase != fsm.PhaseActive {
			now[deploymentState{fsm.StatusRunning, phase}] = 0
		}
	}
	count := func(d *fsm.Deployment) { now[deploymentState{d.Status, d.Phase}]++ }
	for _, status := range []fsm.Status{fsm.StatusQueued, fsm.StatusRunning, fsm.StatusActive} {
		for d := range state.NumberedIn(status) {
			count(d)
		}
	}
	for d := range state.NumberedIn(fsm.StatusPreview) {
		count(d)
	}
	for d := range state.OnDemand() { // replaced deployments that were restarted to serve requests
		count(d)
	}
	for at, n := range now {
		e.send("kontiki_deployments", float64(n),
			label{"status", string(at.status)}, label{"phase", string(at.phase)})
	}
	pending := map[fsm.RepairKind]int{}
	for n := range state.Nodes() {
		for r := range state.PendingRepairs(n.ID) {
			pending[r.Kind]++
		}
	}
	for _, kind := range RepairKinds {
		e.send("kontiki_repairs_pending", float64(pending[kind]), label{"kind", string(kind)})
	}
}

var statuses = []fsm.HealthStatus{fsm.HealthHealthy, fsm.HealthDegraded, fsm.HealthUnhealthy, fsm.HealthStarting, fsm.HealthUnknown, fsm.HealthStopped}

// projects exports per-project series only for unhealthy projects, to limit cardinality.
func (x *collector) projects(e emitter, state *fsm.State) {
	now := map[fsm.HealthStatus]int{}
	for p := range state.Projects("") {
		if p.Active == "" {
			continue
		}
		status := healthOf(p)
		now[status]++
		if status != fsm.HealthHealthy && !p.Stopped() {
			e.send("kontiki_project_ill", 1, label{"project", p.Name}, label{"health", string(status)})
		}
	}
	for _, status := range statuses {
		e.send("kontiki_projects", float64(now[status]), label{"health", string(status)})
	}
	for d := range state.DeploymentsIn(fsm.StatusActive) {
		if d.Service != "" {
			e.send("kontiki_service_replica", 1, label{"project", d.Project}, label{"service", d.Service}, label{"deployment", d.ID}, label{"health", string(d.Health.Status)})
		}
	}
}

var nodeStates = []fsm.NodeState{fsm.NodeReady, fsm.NodeAway, fsm.NodeLost, fsm.NodeLeaving, fsm.NodeDraining, fsm.NodeDrained}

func (x *collector) nodes(e emitter, state *fsm.State) {
	now := map[fsm.NodeState]int{}
	for n := range state.Nodes() {
		now[n.Shown()]++
		e.send("kontiki_removals_held", float64(n.Removals.Held), label{"node", n.ID})
	}
	for _, s := range nodeStates {
		e.send("kontiki_nodes", float64(now[s]), label{"state", string(s)})
	}
}

func (x *collector) ingress(e emitter, n IngressStats) {
	e.send("kontiki_ingress_requests_total", float64(n.Requests))
	e.send("kontiki_ingress_unknown_total", float64(n.Unknown))
	e.send("kontiki_ingress_retries_total", float64(n.Retries))
	e.send("kontiki_ingress_failures_total", float64(n.Failures))
	e.send("kontiki_ingress_relayed_total", float64(n.Relayed))
}

var zombieKinds = []inventory.ZombieKind{inventory.ZombieContainer, inventory.ZombieServer, inventory.ZombieRelease, inventory.ZombieBuild, inventory.ZombieImage}

// leader exports the cluster-wide metrics that only the leader knows.
func (x *collector) leader(e emitter, state *fsm.State) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	status := x.from.Account(ctx)
	if status == nil {
		return
	}
	sum, zombies := Summarize(status)
	for name, n := range map[string]int{"healthy": sum.Healthy, "unhealthy": sum.Unhealthy, "stopped": sum.Stopped,
		"other": sum.Total - sum.Healthy - sum.Unhealthy - sum.Stopped} {
		e.send("kontiki_containers", float64(n), label{"state", name})
	}
	for _, kind := range zombieKinds {
		e.send("kontiki_zombies", float64(zombies[string(kind)]), label{"kind", string(kind)})
	}
	e.send("kontiki_deployments_stuck", float64(status.Stuck))
	e.send("kontiki_last_pass_timestamp_seconds", float64(status.Pass.At)/1000)
	e.send("kontiki_last_pass_seconds", status.Pass.Took.Std().Seconds())
	e.send("kontiki_last_pass_errors", float64(len(status.Pass.Errors)))
	for id, n := range status.Nodes {
		e.send("kontiki_node_disk_free_bytes", float64(n.Disk.Free), label{"node", id})
		e.send("kontiki_node_disk_bytes", float64(n.Disk.Total), label{"node", id})
		e.send("kontiki_node_engine_down", boolValue(n.Engine != ""), label{"node", id})
	}
	if status.Mirror != nil {
		x.mirror(e, status.Mirror)
	}
	x.replication(e, status.Replication)
	x.alerts(e, state, status)
}

// alerts counts the alerts of GET /api/monitoring/health without contacting other nodes.
func (x *collector) alerts(e emitter, state *fsm.State, status *api.LeaderStatus) {
	seen := View{State: state, Now: fsm.Now(), Leader: status, Group: api.ClusterStatus{Leader: status.Leader, Term: status.Term}}
	for n := range state.Nodes() {
		seen.Group.Peers = append(seen.Group.Peers, api.Peer{Node: *n})
	}
	Describe(state, seen.Group.Peers, status)
	type key struct{ severity, kind string }
	now := map[key]int{{api.SeverityWarning, "stuck"}: status.Stuck} // use the leader's count, because this View does not list the stuck deployments
	quiet := map[key]int{}
	for _, a := range seen.Alerts() {
		k := key{a.Severity, a.Kind}
		now[k]++
		if state.SilenceOf(&fsm.Alert{Kind: a.Kind, Object: a.Object}, seen.Now) != nil {
			quiet[k]++
		}
	}
	for k, n := range now {
		of := []label{{"severity", k.severity}, {"kind", k.kind}}
		e.send("kontiki_alerts", float64(n), of...)
		e.send("kontiki_alerts_silenced", float64(quiet[k]), of...)
	}
}
