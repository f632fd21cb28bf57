package monitor

// Metric is one that nodes export.
type Metric struct {
	Name, Type string // gauge, counter or histogram
	Help       string
	Unit       string   // of the values; "" for a number of things
	Of         string   // who knows it
	Labels     []string // besides those that Prometheus adds
}

// The types of metrics.
const (
	TypeGauge     = "gauge"
	TypeCounter   = "counter"
	TypeHistogram = "histogram"
)

// The units of metrics.
const (
	UnitBool      = "bool"      // 1 for yes, 0 for no
	UnitSeconds   = "seconds"   // how long something took or has lasted
	UnitTimestamp = "timestamp" // seconds since 1970
	UnitBytes     = "bytes"
)

// Who knows a metric, and so how the values of several nodes go together.
const (
	OfNode   = "node"   // each node of itself: they add up
	OfState  = "state"  // each node of the cluster: they are the same on all
	OfLeader = "leader" // the node that leads of the cluster: the others do not have it
)

// Metrics are all of them. What nodes export, the Grafana dashboard and the rules for Prometheus in docs/monitoring are made of this table.
var Metrics = []Metric{
	{"kontiki_api_request_duration_seconds", TypeHistogram, "Duration of API requests to this node, without streams.", UnitSeconds, OfNode, []string{"method", "route", "code"}},
	{"kontiki_build_info", TypeGauge, "The node and its version; always 1.", UnitBool, OfNode, []string{"version", "node"}},
	{"kontiki_container_cpu_cores", TypeGauge, "Cores that a container uses; of the 200 containers with the most memory on the node.", "", OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_container_memory_limit_bytes", TypeGauge, "Memory that a container may use; of the 200 with the most on the node.", UnitBytes, OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_container_memory_used_bytes", TypeGauge, "Memory that a container uses, without the page cache; of the 200 with the most on the node.", UnitBytes, OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_ingress_failures_total", TypeCounter, "Requests that no instance answered.", "", OfNode, nil},
	{"kontiki_ingress_relayed_total", TypeCounter, "Requests that this node served for other nodes.", "", OfNode, nil},
	{"kontiki_ingress_requests_total", TypeCounter, "User requests that this node received.", "", OfNode, nil},
	{"kontiki_ingress_retries_total", TypeCounter, "Times a request was sent to another instance after one had failed.", "", OfNode, nil},
	{"kontiki_ingress_unknown_total", TypeCounter, "User requests for a host that no project has.", "", OfNode, nil},
	{"kontiki_log_stalled", TypeGauge, "Whether a write to this node's log hangs.", UnitBool, OfNode, nil},
	{"kontiki_log_sync_duration_seconds", TypeHistogram, "Duration of syncing log entries to this node's disk.", UnitSeconds, OfNode, nil},
	{"kontiki_node_cpu_ratio", TypeGauge, "How much of the machine's cores is used, 0 to 1.", "", OfNode, []string{"node"}},
	{"kontiki_node_memory_bytes", TypeGauge, "Memory of the machine.", UnitBytes, OfNode, []string{"node"}},
	{"kontiki_node_memory_used_bytes", TypeGauge, "Memory of the machine that is used and cannot be had at once.", UnitBytes, OfNode, []string{"node"}},
	{"kontiki_pass_duration_seconds", TypeHistogram, "Duration of the reconciliation passes that this node ran as leader.", UnitSeconds, OfNode, []string{"kind"}},
	{"kontiki_raft_applied_index", TypeGauge, "The last log entry this node has applied.", "", OfNode, nil},
	{"kontiki_raft_commit_index", TypeGauge, "The last log entry this node knows to be committed.", "", OfNode, nil},
	{"kontiki_raft_is_leader", TypeGauge, "Whether this node is the leader.", UnitBool, OfNode, nil},
	{"kontiki_raft_lag_entries", TypeGauge, "Committed log entries this node has not applied yet.", "", OfNode, nil},
	{"kontiki_raft_leader_contact_seconds", TypeGauge, "Time since this node last heard from the leader or, when it lags behind, since it last had every committed entry.", UnitSeconds, OfNode, nil},
	{"kontiki_raft_leader_known", TypeGauge, "Whether this node knows a leader.", UnitBool, OfNode, nil},
	{"kontiki_raft_term", TypeGauge, "The Raft term this node is in.", "", OfNode, nil},
	{"kontiki_ready", TypeGauge, "Whether this node knows a leader and has caught up, so that it takes writes.", UnitBool, OfNode, nil},
	{"kontiki_backup_failures", TypeGauge, "Attempts at the cluster's next backup that have failed.", "", OfState, nil},
	{"kontiki_backup_due_timestamp_seconds", TypeGauge, "By when the cluster has to have made another backup by itself; 0 without a schedule.", UnitTimestamp, OfState, nil},
	{"kontiki_backup_last_size_bytes", TypeGauge, "Size of the last backup that the cluster has made by itself.", UnitBytes, OfState, nil},
	{"kontiki_backup_last_success_timestamp_seconds", TypeGauge, "When the last backup was whole that the cluster has made by itself; 0 for none.", UnitTimestamp, OfState, nil},
	{"kontiki_certificate_expiry_timestamp_seconds", TypeGauge, "When the certificate ends that a host is served with; of the 1,000 that end first.", UnitTimestamp, OfState, []string{"host"}},
	{"kontiki_container_restarts_total", TypeCounter, "Restarts and re-creations of application containers, by node, as seen by the leader.", "", OfState, []string{"node"}},
	{"kontiki_deployment_phase_duration_seconds", TypeHistogram, "Time that finished deployments spent in each phase.", UnitSeconds, OfState, []string{"phase"}},
	{"kontiki_deployments", TypeGauge, "Deployments that are queued, running or active, by status and phase.", "", OfState, []string{"status", "phase"}},
	{"kontiki_deployments_total", TypeCounter, "Finished deployments by outcome, since this node began to count.", "", OfState, []string{"outcome"}},
	{"kontiki_mirror_overflow_total", TypeCounter, "Parts of the history that were dropped before the mirror had them.", "", OfState, nil},
	{"kontiki_nodes", TypeGauge, "Nodes by state.", "", OfState, []string{"state"}},
	{"kontiki_project_ill", TypeGauge, "Projects that are not healthy; always 1.", UnitBool, OfState, []string{"project", "health"}},
	{"kontiki_projects", TypeGauge, "Projects that serve, by health.", "", OfState, []string{"health"}},
	{"kontiki_removals_held", TypeGauge, "Removals that wait for an operator.", "", OfState, []string{"node"}},
	{"kontiki_repairs_pending", TypeGauge, "Repairs that are ordered and not finished.", "", OfState, []string{"kind"}},
	{"kontiki_repairs_total", TypeCounter, "Repairs by kind and outcome, since this node began to count; the outcome failed counts attempts.", "", OfState, []string{"kind", "outcome"}},
	{"kontiki_alerts", TypeGauge, "Alerts of GET /api/monitoring/health, by severity and kind.", "", OfLeader, []string{"severity", "kind"}},
	{"kontiki_alerts_silenced", TypeGauge, "Alerts of kontiki_alerts that nobody is told of at present.", "", OfLeader, []string{"severity", "kind"}},
	{"kontiki_containers", TypeGauge, "Containers of applications and project servers, by state.", "", OfLeader, []string{"state"}},
	{"kontiki_deployments_stuck", TypeGauge, "Deployments without progress or heartbeat for too long.", "", OfLeader, nil},
	{"kontiki_last_pass_errors", TypeGauge, "Errors of the last full pass, mostly nodes that did not answer.", "", OfLeader, nil},
	{"kontiki_last_pass_seconds", TypeGauge, "How long the last full pass took.", UnitSeconds, OfLeader, nil},
	{"kontiki_last_pass_timestamp_seconds", TypeGauge, "When the last full pass began.", UnitTimestamp, OfLeader, nil},
	{"kontiki_mirror_altered", TypeGauge, "Rows of history in the mirror that somebody changed and that cannot be corrected.", "", OfLeader, nil},
	{"kontiki_mirror_applied_index", TypeGauge, "The log index up to which everything is in the mirror.", "", OfLeader, nil},
	{"kontiki_mirror_failures_total", TypeCounter, "Failed writes to the mirror under this leader.", "", OfLeader, nil},
	{"kontiki_mirror_lag_entries", TypeGauge, "Log entries that the mirror is behind.", "", OfLeader, nil},
	{"kontiki_mirror_lag_seconds", TypeGauge, "How long the mirror has been behind.", UnitSeconds, OfLeader, nil},
	{"kontiki_mirror_last_error_timestamp_seconds", TypeGauge, "Time of the last failed write to the mirror, by error code.", UnitTimestamp, OfLeader, []string{"code"}},
	{"kontiki_mirror_mended_total", TypeCounter, "Rows of the mirror that somebody had changed and that were corrected.", "", OfLeader, nil},
	{"kontiki_mirror_rows_per_second", TypeGauge, "Rows written to the mirror per second, lately.", "", OfLeader, nil},
	{"kontiki_mirror_rows_total", TypeCounter, "Rows written to the mirror by this leader.", "", OfLeader, nil},
	{"kontiki_mirror_streaming", TypeGauge, "Whether the mirror is up to date and receives each entry when it is committed.", UnitBool, OfLeader, nil},
	{"kontiki_node_disk_bytes", TypeGauge, "Size of the disk with the node's data.", UnitBytes, OfLeader, []string{"node"}},
	{"kontiki_node_disk_free_bytes", TypeGauge, "Free space on the disk with the node's data.", UnitBytes, OfLeader, []string{"node"}},
	{"kontiki_node_engine_down", TypeGauge, "Whether the node's Docker engine cannot be used.", UnitBool, OfLeader, []string{"node"}},
	{"kontiki_zombies", TypeGauge, "Zombies: containers, images and files of Kontiki that the cluster's state does not know.", "", OfLeader, []string{"kind"}},
}

// metrics finds them by name.
var metrics = func() map[string]*Metric {
	out := map[string]*Metric{}
	for i := range Metrics {
		out[Metrics[i].Name] = &Metrics[i]
	}
	return out
}()
