package monitor

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
)

var rewrite = flag.Bool("rewrite", false, "write docs/monitoring anew from the table of metrics")

const shipped = "../../docs/monitoring/"

// panels lists the Grafana dashboard's panels with their rows and metrics.
var panels = []struct {
	row, title string
	metrics    []string
}{
	{"Cluster", "Alerts", []string{"kontiki_alerts"}},
	{"Cluster", "Live projects by health", []string{"kontiki_projects"}},
	{"Cluster", "Projects that are not healthy", []string{"kontiki_project_ill"}},
	{"Cluster", "Nodes by state", []string{"kontiki_nodes"}},
	{"Machines", "CPU utilization by node", []string{"kontiki_node_cpu_ratio"}},
	{"Machines", "Memory", []string{"kontiki_node_memory_used_bytes", "kontiki_node_memory_bytes"}},
	{"Machines", "CPU cores by container", []string{"kontiki_container_cpu_cores"}},
	{"Machines", "Memory by container", []string{"kontiki_container_memory_used_bytes"}},
	{"Users", "Requests", []string{"kontiki_ingress_requests_total", "kontiki_ingress_relayed_total"}},
	{"Users", "Failed and retried requests", []string{"kontiki_ingress_failures_total", "kontiki_ingress_retries_total", "kontiki_ingress_unknown_total"}},
	{"Users", "Requests by project and status", []string{"kontiki_project_requests_total"}},
	{"Users", "Response time by project", []string{"kontiki_project_response_seconds"}},
	{"Users", "Certificate expiry", []string{"kontiki_certificate_expiry_timestamp_seconds"}},
	{"Jobs", "Failed jobs", []string{"kontiki_job_failed"}},
	{"Jobs", "Running jobs", []string{"kontiki_job_running"}},
	{"Jobs", "Time since last success", []string{"kontiki_job_last_success_timestamp_seconds"}},
	{"Backups", "Time since last backup", []string{"kontiki_backup_last_success_timestamp_seconds"}},
	{"Backups", "Size of the last backup", []string{"kontiki_backup_last_size_bytes"}},
	{"Backups", "Failed backup attempts", []string{"kontiki_backup_failures"}},
	{"Volumes", "Age of the newest snapshot", []string{"kontiki_volume_snapshot_timestamp_seconds"}},
	{"Volumes", "Age of the newest snapshot with a copy elsewhere", []string{"kontiki_volume_replicated_snapshot_timestamp_seconds"}},
	{"Replicated databases", "Writable and protected", []string{"kontiki_database_writable", "kontiki_database_protected"}},
	{"Replicated databases", "Primary", []string{"kontiki_database_primary"}},
	{"Replicated databases", "Replay lag", []string{"kontiki_database_replay_lag_bytes"}},
	{"Replicated databases", "Eligible members", []string{"kontiki_database_eligible_members"}},
	{"Replicated databases", "Epoch", []string{"kontiki_database_epoch"}},
	{"Deployments", "Finished deployments", []string{"kontiki_deployments_total"}},
	{"Deployments", "Current deployments", []string{"kontiki_deployments", "kontiki_deployments_stuck"}},
	{"Deployments", "Time in each phase", []string{"kontiki_deployment_phase_duration_seconds"}},
	{"Repairs", "Repairs", []string{"kontiki_repairs_total"}},
	{"Repairs", "Pending repairs and removals", []string{"kontiki_repairs_pending", "kontiki_removals_held"}},
	{"Repairs", "Orphaned resources", []string{"kontiki_zombies"}},
	{"Repairs", "Time since last reconciliation", []string{"kontiki_last_pass_timestamp_seconds"}},
	{"Repairs", "Passes", []string{"kontiki_pass_duration_seconds", "kontiki_last_pass_seconds"}},
	{"Repairs", "Errors in last reconciliation", []string{"kontiki_last_pass_errors"}},
	{"Nodes", "Free disk space", []string{"kontiki_node_disk_free_bytes"}},
	{"Nodes", "Containers", []string{"kontiki_containers"}},
	{"Nodes", "Container restarts", []string{"kontiki_container_restarts_total"}},
	{"Nodes", "Unavailable Docker engines", []string{"kontiki_node_engine_down"}},
	{"Raft", "Leader", []string{"kontiki_raft_is_leader", "kontiki_ready"}},
	{"Raft", "Time since leader contact", []string{"kontiki_raft_leader_contact_seconds"}},
	{"Raft", "Entries not applied yet", []string{"kontiki_raft_lag_entries"}},
	{"Raft", "Raft log sync duration", []string{"kontiki_log_sync_duration_seconds"}},
	{"API", "Request duration", []string{"kontiki_api_request_duration_seconds"}},
	{"Mirror", "Behind", []string{"kontiki_mirror_lag_seconds"}},
	{"Mirror", "Rows", []string{"kontiki_mirror_rows_total"}},
	{"Mirror", "Failed writes", []string{"kontiki_mirror_failures_total"}},
}

// unshown lists metrics that have no panel. They are for alert rules and ad hoc queries.
var unshown = []string{"kontiki_service_replica", "kontiki_build_info", "kontiki_container_memory_limit_bytes", "kontiki_alerts_silenced", "kontiki_backup_due_timestamp_seconds", "kontiki_log_stalled", "kontiki_raft_leader_known", "kontiki_raft_term", "kontiki_raft_commit_index",
	"kontiki_raft_applied_index", "kontiki_node_disk_bytes", "kontiki_mirror_applied_index", "kontiki_mirror_lag_entries", "kontiki_mirror_rows_per_second", "kontiki_mirror_streaming",
	"kontiki_mirror_last_error_timestamp_seconds", "kontiki_mirror_mended_total", "kontiki_mirror_altered", "kontiki_mirror_overflow_total"}

// query returns a panel's expression and legend for a metric.
func query(m *Metric) (expr, legend string) {
	labels := slices.Clone(m.Labels)
	by := "max"
	if m.Of == OfNode {
		by, labels = "sum", append(labels, "instance")
	}
	if m.Type == TypeHistogram {
		labels = slices.DeleteFunc(labels, func(l string) bool { return l == "instance" || l == "code" })
		expr = fmt.Sprintf("histogram_quantile(0.95, sum by (%s) (rate(%s_bucket[$__rate_interval])))", strings.Join(append([]string{"le"}, labels...), ", "), m.Name)
	} else {
		expr = m.Name
		if m.Type == TypeCounter {
			expr = "rate(" + expr + "[$__rate_interval])"
		}
		group := ""
		if len(labels) > 0 {
			group = " by (" + strings.Join(labels, ", ") + ")"
		}
		expr = fmt.Sprintf("%s%s (%s)", by, group, expr)
		switch {
		case m.Unit == UnitTimestamp && strings.Contains(m.Name, "expiry"):
			expr += " - time()"
		case m.Unit == UnitTimestamp:
			expr = "time() - " + expr
		}
	}
	for _, l := range labels {
		legend += " {{" + l + "}}"
	}
	return expr, strings.TrimSpace(cmp.Or(legend, strings.ReplaceAll(strings.TrimPrefix(m.Name, "kontiki_"), "_", " ")))
}

func unitOf(m *Metric) string {
	switch {
	case m.Unit == UnitSeconds || m.Unit == UnitTimestamp:
		return "s"
	case m.Unit == UnitBytes:
		return "bytes"
	case m.Type == TypeCounter:
		return "cps"
	}
	return "short"
}

type object = map[string]any

// dashboard returns the dashboard for Grafana 10 and later.
func dashboard(t *testing.T) []byte {
	t.Helper()
	source := object{"type": "prometheus", "uid": "${datasource}"}
	var out []object
	row, x, y := "", 0, 0
	for i, p := range panels {
		if p.row != row {
			if x > 0 {
				y += 8
			}
			row, x = p.row, 0
			out = append(out, object{"id": 100 + i, "type": "row", "title": row, "collapsed": false, "panels": []object{}, "gridPos": object{"x": 0, "y": y, "w": 24, "h": 1}})
			y++
		}
		var targets []object
		var about []string
		for n, name := range p.metrics {
			m := metrics[name]
			if m == nil {
				t.Fatalf("there is no metric %s", name)
			}
			expr, legend := query(m)
			if len(p.metrics) > 1 {
				legend = strings.TrimSuffix(strings.ReplaceAll(strings.TrimPrefix(name, "kontiki_"), "_", " "), " total") + " " + legend
			}
			targets = append(targets, object{"refId": string(rune('A' + n)), "datasource": source, "expr": expr, "legendFormat": legend})
			about = append(about, m.Help)
		}
		out = append(out, object{"id": i + 1, "type": "timeseries", "title": p.title, "description": strings.Join(about, "\n"), "datasource": source, "targets": targets,
			"gridPos": object{"x": x, "y": y, "w": 8, "h": 8}, "fieldConfig": object{"defaults": object{"unit": unitOf(metrics[p.metrics[0]]), "min": nil}, "overrides": []object{}},
			"options": object{"legend": object{"displayMode": "list", "placement": "bottom"}, "tooltip": object{"mode": "multi"}}})
		if x += 8; x == 24 {
			x, y = 0, y+8
		}
	}
	content, err := json.MarshalIndent(object{"title": "Kontiki", "uid": "kontiki", "schemaVersion": 38, "version": 1, "editable": true, "refresh": "30s", "tags": []string{"kontiki"},
		"time": object{"from": "now-6h", "to": "now"}, "panels": out, "annotations": object{"list": []object{}},
		"templating": object{"list": []object{{"name": "datasource", "label": "Data source", "type": "datasource", "query": "prometheus", "current": object{}, "hide": 0}}}}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return append(content, '\n')
}

// rule is a Prometheus alerting rule.
type rule struct{ name, expr, lasts, severity, summary string }

// groups are the alerting rules. They forward Kontiki's own alerts, and add conditions that the cluster cannot observe
// itself.
var groups = []struct {
	name, about string
	rules       []rule
}{
	{"kontiki", "Alerts raised by Kontiki, excluding silenced ones.", []rule{
		{"KontikiAlert", `max by (severity, kind) ((kontiki_alerts{severity!="info"} > 0) unless (kontiki_alerts_silenced >= kontiki_alerts))`, "1m", "{{ $labels.severity }}",
			"{{ $value }} alerts of kind {{ $labels.kind }}; for details: kontiki alerts"},
	}},
	{"kontiki-outside", "Outages and trends that only Prometheus can detect. These rules assume that the scrape job is named kontiki.", []rule{
		{"KontikiNodeNotScraped", `up{job="kontiki"} == 0`, "2m", "warning", "{{ $labels.instance }} cannot be scraped; check whether the cluster can reach it: kontiki peers"},
		{"KontikiNoLeader", `max(kontiki_raft_is_leader) != 1 or absent(kontiki_raft_is_leader)`, "1m", "critical", "No reachable node is the leader: changes and repairs are unavailable. A majority of nodes must be running and connected"},
		{"KontikiNotReconciling", `time() - max(kontiki_last_pass_timestamp_seconds) > 300 or absent(kontiki_last_pass_timestamp_seconds)`, "2m", "warning", "The leader has not reconciled for five minutes; check its log"},
		{"KontikiRequestsFail", `sum(rate(kontiki_ingress_failures_total[5m])) / sum(rate(kontiki_ingress_requests_total[5m])) > 0.01`, "5m", "critical", "{{ $value | humanizePercentage }} of ingress requests got no response from any replica"},
		{"KontikiDeploymentsFail", `max(increase(kontiki_deployments_total{outcome="failed"}[1h])) > 5`, "", "warning", "More than five deployments have failed within an hour: kontiki deployments --status failed"},
		{"KontikiNoBackup", `time() > max(kontiki_backup_due_timestamp_seconds > 0)`, "1h", "critical", "The scheduled backup is overdue: kontiki backup list"},
		{"KontikiContainersRestart", `max by (node) (increase(kontiki_container_restarts_total[15m])) > 10`, "", "warning", "Containers on {{ $labels.node }} keep restarting: kontiki status"},
		{"KontikiDatabaseFlaps", `max by (project, service) (changes(kontiki_database_epoch[1h])) > 5`, "", "warning", "The replicated database {{ $labels.project }}/{{ $labels.service }} has interrupted writes more than five times within an hour: kontiki db members"},
		{"KontikiDiskFillsUp", `max by (node) (predict_linear(kontiki_node_disk_free_bytes[6h], 86400)) < 0`, "1h", "warning", "The disk of {{ $labels.node }} will be full within a day at the current rate: kontiki gc"},
		{"KontikiLogSlow", `histogram_quantile(0.99, sum by (le, instance) (rate(kontiki_log_sync_duration_seconds_bucket[5m]))) > 0.25`, "10m", "warning", "{{ $labels.instance }} has slow Raft log writes, which delay every change"},
	}},
}

func prometheusRules() []byte {
	var b strings.Builder
	b.WriteString("# Rules for Prometheus, made of Kontiki's table of metrics.\ngroups:\n")
	for _, g := range groups {
		fmt.Fprintf(&b, "  # %s\n  - name: %s\n    rules:\n", g.about, g.name)
		for _, r := range g.rules {
			fmt.Fprintf(&b, "      - alert: %s\n        expr: %s\n", r.name, r.expr)
			if r.lasts != "" {
				fmt.Fprintf(&b, "        for: %s\n", r.lasts)
			}
			fmt.Fprintf(&b, "        labels: {severity: %q}\n        annotations: {summary: %q}\n", r.severity, r.summary)
		}
	}
	return []byte(b.String())
}

// The shipped dashboard and rules match the current table of metrics.
func TestTheShippedMonitoringIsUpToDate(t *testing.T) {
	for name, want := range map[string][]byte{"grafana-dashboard.json": dashboard(t), "prometheus-rules.yaml": prometheusRules()} {
		if *rewrite {
			if err := os.WriteFile(shipped+name, want, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(shipped + name); err != nil || string(got) != string(want) {
			t.Errorf("%s is not up to date, %v: go test ./monitor -run Shipped -rewrite", name, err)
		}
	}
}

func TestEveryMetricIsShownOrLeftOutOnPurpose(t *testing.T) {
	told := slices.Clone(unshown)
	for _, p := range panels {
		told = append(told, p.metrics...)
	}
	for _, m := range Metrics {
		if !slices.Contains(told, m.Name) {
			t.Errorf("no panel shows %s", m.Name)
		}
		if m.Help == "" || m.Name == "" || metrics[m.Name].Type != m.Type {
			t.Errorf("%+v has no help, or is there twice", m)
		}
	}
	if len(told) != len(Metrics) {
		t.Errorf("%d metrics are told of, and there are %d", len(told), len(Metrics))
	}
	for _, name := range regexp.MustCompile(`kontiki_[a-z_]+`).FindAllString(string(prometheusRules()), -1) {
		if metrics[name] == nil && metrics[strings.TrimSuffix(name, "_bucket")] == nil {
			t.Errorf("a rule is about %s, which there is not", name)
		}
	}
}

// promtool runs Prometheus's rule checker.
func promtool(t *testing.T, args ...string) {
	t.Helper()
	testtier.Slow(t)
	program := cmp.Or(os.Getenv("KONTIKI_PROMTOOL"), "promtool")
	if _, err := exec.LookPath(program); err != nil {
		found, _ := filepath.Glob("/var/tmp/kontiki-setup-*/prometheus/usr/bin/promtool")
		if len(found) == 0 {
			t.Fatal(`promtool is missing: eval "$(scripts/setup prometheus)"`)
		}
		program = found[0]
	}
	if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestPrometheusAcceptsTheRules(t *testing.T) {
	promtool(t, "check", "rules", shipped+"prometheus-rules.yaml")
	promtool(t, "test", "rules", "testdata/rules.yaml")
}
