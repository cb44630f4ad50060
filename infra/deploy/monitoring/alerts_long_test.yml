# Run with: promtool test rules alerts_long_test.yml
# These cases span more than a day. Evaluating all rules for each minute of that would be slow.
rule_files: [alerts.yml]
evaluation_interval: 30m
tests:
  - name: VarveBackupOld fires
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 3600x500}
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b2"}', values: 0x500}
    alert_rule_test:
      - alertname: VarveBackupOld
        eval_time: 38h
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: The last verified snapshot is more than 36 hours old.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupold
  - name: VarveBackupOld does not fire while any broker knows a recent snapshot
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 3600x500}
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b2"}', values: 3600x300 90000x200}
    alert_rule_test:
      - alertname: VarveBackupOld
        eval_time: 38h
        exp_alerts: []
  - name: VarveBackupOld does not fire before the first snapshot
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 0x500}
    alert_rule_test:
      - alertname: VarveBackupOld
        eval_time: 38h
        exp_alerts: []
  - name: VarveBackupNeverVerified fires although the broker has restarted
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 0x200 stale _x3 0x300}
    alert_rule_test:
      - alertname: VarveBackupNeverVerified
        eval_time: 37h
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: The cluster has run for 36 hours without a verified snapshot.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupneververified
  - name: VarveBackupNeverVerified does not fire on a new cluster
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 0x500}
    alert_rule_test:
      - alertname: VarveBackupNeverVerified
        eval_time: 25h
        exp_alerts: []
  - name: VarveBackupNeverVerified does not fire while any broker knows a snapshot
    interval: 5m
    input_series:
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b1"}', values: 0x500}
      - {series: 'varve_backup_verified_timestamp_seconds{job="varve",instance="b2"}', values: 0x288 86400x212}
    alert_rule_test:
      - alertname: VarveBackupNeverVerified
        eval_time: 37h
        exp_alerts: []
