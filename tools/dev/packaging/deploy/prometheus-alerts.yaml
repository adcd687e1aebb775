# Alert rules for the metrics that `dust serve --http` has at /metrics. Name this file in `rule_files` of prometheus.yml.
# The rules expect each cluster to have a scrape job of its own.
#
# See "Prometheus" in docs/operations.md.
groups:
  - name: dust
    rules:
      # These two cover every finding of `dust doctor`, which prints the cause and the remedy.
      - alert: DustDoctorCritical
        expr: dust_findings{level="critical"} > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} finds {{ $labels.check }}. Run dust doctor there"}
      - alert: DustDoctorWarning
        expr: dust_findings{level="warning"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} finds {{ $labels.check }}. Run dust doctor there"}
      - alert: DustNoLeader
        expr: dust_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} knows no leader, and cannot write"}
      - alert: DustMemberDown
        expr: min by (job, member, address) (dust_member_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.member }} at {{ $labels.address }} is down"}
      - alert: DustMemberLagging
        expr: max by (job, member, address) (dust_member_lag_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.member }} is {{ $value }} log entries behind"}
      - alert: DustDiskLow
        expr: >
          (dust_disk_free_bytes < 0.1 * dust_disk_size_bytes and dust_disk_free_bytes < 20 * 2^30)
          or dust_disk_free_bytes < 32 * 2^20
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The disk of {{ $labels.instance }} is nearly full"}
      - alert: DustDiskFailing
        expr: >
          increase(dust_log_failures_total[10m]) > 0 or increase(dust_checkpoint_failures_total[10m]) > 0
          or dust_role{role="recovering"} == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot write to its disk"}
      - alert: DustCorruption
        expr: increase(dust_corruptions_found_total[1h]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has found a corrupt page"}
      - alert: DustUnknownOutcomes
        expr: increase(dust_commits_unknown_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "Commits on {{ $labels.instance }} have ended with an unknown outcome"}
      - alert: DustProgramRestarts
        expr: increase(dust_program_restarts_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.name }} has hung or exited on {{ $labels.instance }}"}
      - alert: DustWebhookBehind
        expr: max by (job) (dust_webhook_lag_seconds) > 60 or min by (job) (dust_webhook_up) == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The webhook of {{ $labels.job }} is behind, or does not deliver"}
      - alert: DustChangeFeedDown
        expr: dust_change_feed_up == 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "The change feed of {{ $labels.instance }} cannot go on"}
