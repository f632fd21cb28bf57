# What `promtool test rules` tries the shipped rules with: each alert fires once here, and not while all is well.
rule_files: [../../../docs/monitoring/prometheus-rules.yaml]
evaluation_interval: 30s
tests:
  - name: all is well, but for information and a silenced alert
    interval: 30s
    input_series:
      - {series: 'up{job="kontiki", instance="n1"}', values: '1x60'}
      - {series: 'kontiki_raft_is_leader{instance="n1"}', values: '1x60'}
      - {series: 'kontiki_raft_is_leader{instance="n2"}', values: '0x60'}
      - {series: 'kontiki_last_pass_timestamp_seconds{instance="n1"}', values: '0+30x60'}
      - {series: 'kontiki_alerts{instance="n1", severity="info", kind="node_drained"}', values: '1x60'}
      - {series: 'kontiki_alerts_silenced{instance="n1", severity="info", kind="node_drained"}', values: '0x60'}
      - {series: 'kontiki_alerts{instance="n1", severity="warning", kind="disk_low"}', values: '1x60'}
      - {series: 'kontiki_alerts_silenced{instance="n1", severity="warning", kind="disk_low"}', values: '1x60'}
      - {series: 'kontiki_ingress_requests_total{instance="n1"}', values: '0+1000x60'}
      - {series: 'kontiki_ingress_failures_total{instance="n1"}', values: '0+1x60'}
      - {series: 'kontiki_deployments_total{instance="n1", outcome="failed"}', values: '0x30 1x30'}
      - {series: 'kontiki_container_restarts_total{instance="n1", node="n1"}', values: '0x30 1x30'}
      - {series: 'kontiki_backup_due_timestamp_seconds{instance="n1"}', values: '0x60'}
      - {series: 'kontiki_node_disk_free_bytes{instance="n1", node="n1"}', values: '1000000000x60'}
      - {series: 'kontiki_log_sync_duration_seconds_bucket{instance="n1", le="0.01"}', values: '0+10x60'}
      - {series: 'kontiki_log_sync_duration_seconds_bucket{instance="n1", le="+Inf"}', values: '0+10x60'}
    alert_rule_test:
      - {eval_time: 25m, alertname: KontikiAlert}
      - {eval_time: 25m, alertname: KontikiNodeNotScraped}
      - {eval_time: 25m, alertname: KontikiNoLeader}
      - {eval_time: 25m, alertname: KontikiNotReconciling}
      - {eval_time: 25m, alertname: KontikiRequestsFail}
      - {eval_time: 25m, alertname: KontikiDeploymentsFail}
      - {eval_time: 25m, alertname: KontikiContainersRestart}
      - {eval_time: 25m, alertname: KontikiNoBackup}
      - {eval_time: 25m, alertname: KontikiDiskFillsUp}
      - {eval_time: 25m, alertname: KontikiLogSlow}
  - name: alerts of the cluster are passed on, also of nodes that know no silences
    interval: 30s
    input_series:
      - {series: 'kontiki_alerts{instance="n1", severity="critical", kind="node_lost"}', values: '2x10'}
      - {series: 'kontiki_alerts_silenced{instance="n1", severity="critical", kind="node_lost"}', values: '1x10'}
      - {series: 'kontiki_alerts{instance="n2", severity="warning", kind="stuck"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: KontikiAlert
        exp_alerts:
          - exp_labels: {severity: critical, kind: node_lost}
            exp_annotations: {summary: '2 alerts of kind node_lost; for details: kontiki alerts'}
          - exp_labels: {severity: warning, kind: stuck}
            exp_annotations: {summary: '1 alerts of kind stuck; for details: kontiki alerts'}
  - name: nobody answers
    interval: 30s
    input_series:
      - {series: 'up{job="kontiki", instance="n1"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: KontikiNodeNotScraped
        exp_alerts:
          - exp_labels: {severity: warning, job: kontiki, instance: n1}
            exp_annotations: {summary: 'n1 cannot be scraped; check whether the cluster can reach it: kontiki peers'}
      - eval_time: 5m
        alertname: KontikiNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'No reachable node is the leader: changes and repairs are unavailable. A majority of nodes must be running and connected'}
      - eval_time: 5m
        alertname: KontikiNotReconciling
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'The leader has not reconciled for five minutes; check its log'}
  - name: things get worse
    interval: 1m
    input_series:
      - {series: 'kontiki_ingress_requests_total{instance="n1"}', values: '0+100x120'}
      - {series: 'kontiki_ingress_failures_total{instance="n1"}', values: '0+5x120'}
      - {series: 'kontiki_deployments_total{instance="n1", outcome="failed"}', values: '0+1x120'}
      - {series: 'kontiki_container_restarts_total{instance="n1", node="n2"}', values: '0+2x120'}
      - {series: 'kontiki_node_disk_free_bytes{instance="n1", node="n2"}', values: '1000000000-1000000x120'}
      - {series: 'kontiki_backup_due_timestamp_seconds{instance="n1"}', values: '60x120'}
      - {series: 'kontiki_log_sync_duration_seconds_bucket{instance="n1", le="0.25"}', values: '0x120'}
      - {series: 'kontiki_log_sync_duration_seconds_bucket{instance="n1", le="0.5"}', values: '0+10x120'}
      - {series: 'kontiki_log_sync_duration_seconds_bucket{instance="n1", le="+Inf"}', values: '0+10x120'}
    alert_rule_test:
      - eval_time: 110m
        alertname: KontikiRequestsFail
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "5% of ingress requests got no response from any replica"}
      - eval_time: 110m
        alertname: KontikiDeploymentsFail
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: 'More than five deployments have failed within an hour: kontiki deployments --status failed'}
      - eval_time: 110m
        alertname: KontikiNoBackup
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: 'The scheduled backup is overdue: kontiki backup list'}
      - eval_time: 110m
        alertname: KontikiContainersRestart
        exp_alerts:
          - exp_labels: {severity: warning, node: n2}
            exp_annotations: {summary: 'Containers on n2 keep restarting: kontiki status'}
      - eval_time: 110m
        alertname: KontikiDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, node: n2}
            exp_annotations: {summary: 'The disk of n2 will be full within a day at the current rate: kontiki gc'}
      - eval_time: 110m
        alertname: KontikiLogSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: 'n1 has slow Raft log writes, which delay every change'}
