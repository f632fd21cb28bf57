package monitor

// Metric describes an exported metric.
type Metric struct {
	Name, Type string // Type is gauge, counter or histogram
	Help       string
	Unit       string   // "" for a count
	Of         string   // scope: OfNode, OfState or OfLeader
	Labels     []string // label names, excluding those that Prometheus adds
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
	UnitSeconds   = "seconds"   // a duration
	UnitTimestamp = "timestamp" // seconds since 1970
	UnitBytes     = "bytes"
)

// The scope of a metric determines how the values of several nodes are aggregated.
const (
	OfNode   = "node"   // each node reports its own value; values add up
	OfState  = "state"  // every node reports the same cluster-wide value
	OfLeader = "leader" // only the leader reports the cluster-wide value
)

// Metrics lists all metrics. The exporter, and the Grafana dashboard and Prometheus rules in docs/monitoring, are
// generated from it.
var Metrics = []Metric{
	{"kontiki_api_request_duration_seconds", TypeHistogram, "Duration of API requests to this node, excluding streams.", UnitSeconds, OfNode, []string{"method", "route", "code"}},
	{"kontiki_build_info", TypeGauge, "Always 1. The labels identify the node and its Kontiki version.", UnitBool, OfNode, []string{"version", "node"}},
	{"kontiki_container_cpu_cores", TypeGauge, "CPU cores used by a container. Reported for the 200 containers that use the most memory on the node.", "", OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_container_memory_limit_bytes", TypeGauge, "Memory limit of a container. Reported for the 200 containers that use the most memory on the node.", UnitBytes, OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_container_memory_used_bytes", TypeGauge, "Memory used by a container, excluding the page cache. Reported for the 200 containers that use the most memory on the node.", UnitBytes, OfNode, []string{"node", "project", "deployment"}},
	{"kontiki_ingress_failures_total", TypeCounter, "Requests that received no response from any replica.", "", OfNode, nil},
	{"kontiki_ingress_relayed_total", TypeCounter, "Requests that other nodes forwarded to this node.", "", OfNode, nil},
	{"kontiki_ingress_requests_total", TypeCounter, "Ingress requests received by this node.", "", OfNode, nil},
	{"kontiki_ingress_retries_total", TypeCounter, "Requests retried on another replica after a failure.", "", OfNode, nil},
	{"kontiki_ingress_unknown_total", TypeCounter, "Ingress requests for an unknown host.", "", OfNode, nil},
	{"kontiki_log_stalled", TypeGauge, "Whether a write to this node's Raft log is stalled.", UnitBool, OfNode, nil},
	{"kontiki_log_sync_duration_seconds", TypeHistogram, "Duration of syncing log entries to this node's disk.", UnitSeconds, OfNode, nil},
	{"kontiki_node_cpu_ratio", TypeGauge, "CPU utilization of the machine, from 0 to 1.", "", OfNode, []string{"node"}},
	{"kontiki_node_memory_bytes", TypeGauge, "Total memory of the machine.", UnitBytes, OfNode, []string{"node"}},
	{"kontiki_node_memory_used_bytes", TypeGauge, "Memory in use on the machine: total minus available.", UnitBytes, OfNode, []string{"node"}},
	{"kontiki_pass_duration_seconds", TypeHistogram, "Duration of the reconciliation passes that this node ran as leader.", UnitSeconds, OfNode, []string{"kind"}},
	{"kontiki_project_requests_total", TypeCounter, "Requests that this node received for a project, by HTTP status class.", "", OfNode, []string{"project", "class"}},
	{"kontiki_project_response_seconds", TypeHistogram, "Time from receiving a request to a project until its response starts.", UnitSeconds, OfNode, []string{"project"}},
	{"kontiki_raft_applied_index", TypeGauge, "Index of the last Raft log entry that this node has applied.", "", OfNode, nil},
	{"kontiki_raft_commit_index", TypeGauge, "Index of the last Raft log entry that this node knows to be committed.", "", OfNode, nil},
	{"kontiki_raft_is_leader", TypeGauge, "Whether this node is the leader.", UnitBool, OfNode, nil},
	{"kontiki_raft_lag_entries", TypeGauge, "Number of committed Raft log entries that this node has not applied yet.", "", OfNode, nil},
	{"kontiki_raft_leader_contact_seconds", TypeGauge, "Time since this node last had contact with the leader. If the node is lagging, the time since it was last up to date.", UnitSeconds, OfNode, nil},
	{"kontiki_raft_leader_known", TypeGauge, "Whether the cluster has a leader, as seen by this node.", UnitBool, OfNode, nil},
	{"kontiki_raft_term", TypeGauge, "Current Raft term of this node.", "", OfNode, nil},
	{"kontiki_ready", TypeGauge, "Whether this node is ready: connected to a leader, up to date and accepting writes.", UnitBool, OfNode, nil},
	{"kontiki_backup_failures", TypeGauge, "Number of failed attempts to create the current scheduled backup.", "", OfState, nil},
	{"kontiki_backup_due_timestamp_seconds", TypeGauge, "Time by which the next scheduled backup must complete; 0 without a schedule.", UnitTimestamp, OfState, nil},
	{"kontiki_backup_last_size_bytes", TypeGauge, "Size of the last scheduled backup.", UnitBytes, OfState, nil},
	{"kontiki_backup_last_success_timestamp_seconds", TypeGauge, "Completion time of the last successful scheduled backup; 0 if there is none.", UnitTimestamp, OfState, nil},
	{"kontiki_certificate_expiry_timestamp_seconds", TypeGauge, "Expiry time of a host's certificate. Reported for the 1,000 certificates that expire first.", UnitTimestamp, OfState, []string{"host"}},
	{"kontiki_container_restarts_total", TypeCounter, "Restarts and re-creations of application containers, by node, as seen by the leader.", "", OfState, []string{"node"}},
	{"kontiki_deployment_phase_duration_seconds", TypeHistogram, "Time that finished deployments spent in each phase.", UnitSeconds, OfState, []string{"phase"}},
	{"kontiki_deployments", TypeGauge, "Deployments that are queued, running or active, by status and phase.", "", OfState, []string{"status", "phase"}},
	{"kontiki_deployments_total", TypeCounter, "Finished deployments by outcome, since this node started.", "", OfState, []string{"outcome"}},
	{"kontiki_mirror_overflow_total", TypeCounter, "History records dropped before they reached the PostgreSQL mirror.", "", OfState, nil},
	{"kontiki_nodes", TypeGauge, "Number of nodes, by state.", "", OfState, []string{"state"}},
	{"kontiki_service_replica", TypeGauge, "Live service replicas, one series per replica. The value is always 1. Use the deployment label to join it with container metrics.", "", OfState, []string{"project", "service", "deployment", "health"}},
	{"kontiki_volume_snapshot_timestamp_seconds", TypeGauge, "Creation time of the volume's newest snapshot; 0 if there is none.", UnitTimestamp, OfState, []string{"project", "volume", "node"}},
	{"kontiki_volume_replicated_snapshot_timestamp_seconds", TypeGauge, "Creation time of the volume's newest snapshot with a copy outside its node; 0 if there is none.", UnitTimestamp, OfState, []string{"project", "volume", "node"}},
	{"kontiki_database_epoch", TypeGauge, "Epoch of a replicated database. Each failover, switchover and replacement of a member raises it.", "", OfState, []string{"project", "service"}},
	{"kontiki_database_eligible_members", TypeGauge, "Members of a replicated database that can become the primary, including the current one. A complete group has 3.", "", OfState, []string{"project", "service", "volume"}},
	{"kontiki_database_primary", TypeGauge, "Role of a replicated database's member: 1 for the primary, 0 for a standby.", UnitBool, OfState, []string{"project", "service", "node"}},
	{"kontiki_job_failed", TypeGauge, "Whether the job is failing: 1 if a run failed with no retries left and no later run has succeeded.", UnitBool, OfState, []string{"project", "name"}},
	{"kontiki_job_running", TypeGauge, "Whether the job is running (1 if it is).", UnitBool, OfState, []string{"project", "name"}},
	{"kontiki_job_last_success_timestamp_seconds", TypeGauge, "Completion time of the job's last successful run; 0 if there is none.", UnitTimestamp, OfState, []string{"project", "name"}},
	{"kontiki_project_ill", TypeGauge, "Projects that are not healthy, one series per project. The value is always 1.", UnitBool, OfState, []string{"project", "health"}},
	{"kontiki_projects", TypeGauge, "Projects with a live deployment, by health.", "", OfState, []string{"health"}},
	{"kontiki_removals_held", TypeGauge, "Unused containers, images and files whose removal is waiting for an operator's confirmation.", "", OfState, []string{"node"}},
	{"kontiki_repairs_pending", TypeGauge, "Automatic repairs that have not finished.", "", OfState, []string{"kind"}},
	{"kontiki_repairs_total", TypeCounter, "Automatic repairs by kind and outcome, since this node started. Each failed attempt is counted separately.", "", OfState, []string{"kind", "outcome"}},
	{"kontiki_alerts", TypeGauge, "Active alerts, as returned by GET /api/monitoring/health, by severity and kind.", "", OfLeader, []string{"severity", "kind"}},
	{"kontiki_alerts_silenced", TypeGauge, "Active alerts that are silenced. They are also counted in kontiki_alerts.", "", OfLeader, []string{"severity", "kind"}},
	{"kontiki_containers", TypeGauge, "Application and static site containers, by state.", "", OfLeader, []string{"state"}},
	{"kontiki_database_writable", TypeGauge, "Whether a replicated database would acknowledge a commit now.", UnitBool, OfLeader, []string{"project", "service"}},
	{"kontiki_database_protected", TypeGauge, "Whether a replicated database would survive the loss of any node with every acknowledged commit.", UnitBool, OfLeader, []string{"project", "service"}},
	{"kontiki_database_replay_lag_bytes", TypeGauge, "WAL that a streaming standby has yet to replay.", UnitBytes, OfLeader, []string{"project", "service", "node"}},
	{"kontiki_deployments_stuck", TypeGauge, "Stuck deployments: those with no recent progress or heartbeat.", "", OfLeader, nil},
	{"kontiki_last_pass_errors", TypeGauge, "Errors in the last full check of all nodes against the desired state. The usual cause is an unreachable node.", "", OfLeader, nil},
	{"kontiki_last_pass_seconds", TypeGauge, "Duration of the last full check of all nodes against the desired state.", UnitSeconds, OfLeader, nil},
	{"kontiki_last_pass_timestamp_seconds", TypeGauge, "Start time of the last full check of all nodes against the desired state.", UnitTimestamp, OfLeader, nil},
	{"kontiki_mirror_altered", TypeGauge, "History rows in the PostgreSQL mirror that were modified externally and cannot be corrected.", "", OfLeader, nil},
	{"kontiki_mirror_applied_index", TypeGauge, "Index of the last Raft log entry written to the PostgreSQL mirror.", "", OfLeader, nil},
	{"kontiki_mirror_failures_total", TypeCounter, "Failed writes to the PostgreSQL mirror since this node became the leader.", "", OfLeader, nil},
	{"kontiki_mirror_lag_entries", TypeGauge, "Number of log entries not yet written to the PostgreSQL mirror.", "", OfLeader, nil},
	{"kontiki_mirror_lag_seconds", TypeGauge, "How long the PostgreSQL mirror has been out of date.", UnitSeconds, OfLeader, nil},
	{"kontiki_mirror_last_error_timestamp_seconds", TypeGauge, "Time of the last failed write to the PostgreSQL mirror, by error code.", UnitTimestamp, OfLeader, []string{"code"}},
	{"kontiki_mirror_mended_total", TypeCounter, "PostgreSQL mirror rows that were modified externally and corrected.", "", OfLeader, nil},
	{"kontiki_mirror_rows_per_second", TypeGauge, "Recent rate of rows written to the PostgreSQL mirror per second.", "", OfLeader, nil},
	{"kontiki_mirror_rows_total", TypeCounter, "Rows written to the PostgreSQL mirror by this leader.", "", OfLeader, nil},
	{"kontiki_mirror_streaming", TypeGauge, "Whether the PostgreSQL mirror is up to date and receives each change as soon as it is committed.", UnitBool, OfLeader, nil},
	{"kontiki_node_disk_bytes", TypeGauge, "Size of the disk with the node's data.", UnitBytes, OfLeader, []string{"node"}},
	{"kontiki_node_disk_free_bytes", TypeGauge, "Free space on the disk with the node's data.", UnitBytes, OfLeader, []string{"node"}},
	{"kontiki_node_engine_down", TypeGauge, "Whether the node's Docker engine is unavailable.", UnitBool, OfLeader, []string{"node"}},
	{"kontiki_zombies", TypeGauge, "Orphaned containers, images and files: created by Kontiki, but not in the cluster state.", "", OfLeader, []string{"kind"}},
}

// metrics indexes Metrics by name.
var metrics = func() map[string]*Metric {
	out := map[string]*Metric{}
	for i := range Metrics {
		out[Metrics[i].Name] = &Metrics[i]
	}
	return out
}()
