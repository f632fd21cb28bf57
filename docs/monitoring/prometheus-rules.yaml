# Rules for Prometheus, made of Kontiki's table of metrics.
groups:
  # Alerts raised by Kontiki, excluding silenced ones.
  - name: kontiki
    rules:
      - alert: KontikiAlert
        expr: max by (severity, kind) ((kontiki_alerts{severity!="info"} > 0) unless (kontiki_alerts_silenced >= kontiki_alerts))
        for: 1m
        labels: {severity: "{{ $labels.severity }}"}
        annotations: {summary: "{{ $value }} alerts of kind {{ $labels.kind }}; for details: kontiki alerts"}
  # Outages and trends that only Prometheus can detect. These rules assume that the scrape job is named kontiki.
  - name: kontiki-outside
    rules:
      - alert: KontikiNodeNotScraped
        expr: up{job="kontiki"} == 0
        for: 2m
        labels: {severity: "warning"}
        annotations: {summary: "{{ $labels.instance }} cannot be scraped; check whether the cluster can reach it: kontiki peers"}
      - alert: KontikiNoLeader
        expr: max(kontiki_raft_is_leader) != 1 or absent(kontiki_raft_is_leader)
        for: 1m
        labels: {severity: "critical"}
        annotations: {summary: "No reachable node is the leader: changes and repairs are unavailable. A majority of nodes must be running and connected"}
      - alert: KontikiNotReconciling
        expr: time() - max(kontiki_last_pass_timestamp_seconds) > 300 or absent(kontiki_last_pass_timestamp_seconds)
        for: 2m
        labels: {severity: "warning"}
        annotations: {summary: "The leader has not reconciled for five minutes; check its log"}
      - alert: KontikiRequestsFail
        expr: sum(rate(kontiki_ingress_failures_total[5m])) / sum(rate(kontiki_ingress_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: "critical"}
        annotations: {summary: "{{ $value | humanizePercentage }} of ingress requests got no response from any replica"}
      - alert: KontikiDeploymentsFail
        expr: max(increase(kontiki_deployments_total{outcome="failed"}[1h])) > 5
        labels: {severity: "warning"}
        annotations: {summary: "More than five deployments have failed within an hour: kontiki deployments --status failed"}
      - alert: KontikiNoBackup
        expr: time() > max(kontiki_backup_due_timestamp_seconds > 0)
        for: 1h
        labels: {severity: "critical"}
        annotations: {summary: "The scheduled backup is overdue: kontiki backup list"}
      - alert: KontikiContainersRestart
        expr: max by (node) (increase(kontiki_container_restarts_total[15m])) > 10
        labels: {severity: "warning"}
        annotations: {summary: "Containers on {{ $labels.node }} keep restarting: kontiki status"}
      - alert: KontikiDatabaseFlaps
        expr: max by (project, service) (changes(kontiki_database_epoch[1h])) > 5
        labels: {severity: "warning"}
        annotations: {summary: "The replicated database {{ $labels.project }}/{{ $labels.service }} has interrupted writes more than five times within an hour: kontiki db members"}
      - alert: KontikiDiskFillsUp
        expr: max by (node) (predict_linear(kontiki_node_disk_free_bytes[6h], 86400)) < 0
        for: 1h
        labels: {severity: "warning"}
        annotations: {summary: "The disk of {{ $labels.node }} will be full within a day at the current rate: kontiki gc"}
      - alert: KontikiLogSlow
        expr: histogram_quantile(0.99, sum by (le, instance) (rate(kontiki_log_sync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: "warning"}
        annotations: {summary: "{{ $labels.instance }} has slow Raft log writes, which delay every change"}
