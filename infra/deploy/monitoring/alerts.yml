# Alert rules for Prometheus. Each has cases in alerts_test.yml or alerts_long_test.yml, and an entry in infra/docs/runbook.md.
groups:
  - name: varve
    rules:
      - alert: VarveBrokerDown
        expr: up{job=~".*varve.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} cannot be scraped.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokerdown
      - alert: VarveAllBrokersDown
        expr: absent(up{job=~".*varve.*"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No broker can be scraped.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveallbrokersdown
      - alert: VarveBrokerNotReady
        expr: varve_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} runs but is not ready.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokernotready
      - alert: VarveBrokerDemoted
        expr: varve_broker_demoted == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} is demoted for a fault of its {{ $labels.part }}.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokerdemoted
      - alert: VarveCatalogNoLeader
        expr: varve_catalog_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} finds no leader of the catalog.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalognoleader
      - alert: VarveCatalogAlmostFull
        expr: varve_catalog_used_bytes / varve_catalog_quota_bytes >= 0.75
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The catalog on {{ $labels.instance }} uses three quarters of its quota.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalogalmostfull
      - alert: VarveNearLimit
        expr: varve_limit_used_ratio{limit!="catalog"} >= 0.75
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Three quarters of the limit "{{ $labels.limit }}" are used on {{ $labels.instance }}.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvenearlimit
      - alert: VarveMemoryLow
        expr: varve_memory_used_ratio >= 0.75 or (go_memstats_heap_alloc_bytes / go_gc_gomemlimit_bytes > 0.75 and varve_ready unless varve_memory_used_ratio > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The heap of broker {{ $labels.instance }} stays near its limit.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvememorylow
      - alert: VarveCatalogTooSmall
        expr: max by (job, namespace) (varve_catalog_voters) < 3 and count by (job, namespace) (varve_ready) >= 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The catalog has fewer than three members, so one failure can stop the cluster.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalogtoosmall
      - alert: VarveIdentityProviderDown
        expr: varve_oidc_provider_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A broker cannot fetch the keys of an identity provider.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveidentityproviderdown
      - alert: VarveAuditLogFailing
        expr: increase(varve_audit_lines_total{result="diverted"}[15m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A broker cannot write its audit log.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveauditlogfailing
      - alert: VarveShardsOffline
        expr: max by (job, namespace) (varve_shards_offline) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Some shards take no appends.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsoffline
      - alert: VarveShardsUnderReplicated
        expr: max by (job, namespace) (varve_shards_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Some shards have too few working replicas.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsunderreplicated
      - alert: VarveShardsUnarchivable
        expr: max by (job, namespace) (varve_shards_unarchivable) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Some shards cannot be archived.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsunarchivable
      - alert: VarveArchiveLagging
        expr: varve_archive_lag_seconds > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} has records that have waited more than 30 minutes to be archived.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvearchivelagging
      - alert: VarveLogAlmostFull
        expr: varve_wal_used_ratio > 0.75
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: The write-ahead log of {{ $labels.instance }} is more than 75% full.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvelogalmostfull
      - alert: VarveAppendsThrottled
        expr: sum without (cause) (rate(varve_append_throttled_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} throttles appends for lack of space.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveappendsthrottled
      - alert: VarveAppendsSlow
        expr: histogram_quantile(0.99, rate(varve_append_seconds_bucket{ack="quorum"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of append latency on {{ $labels.instance }} is above 500 ms.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveappendsslow
      - alert: VarveDiskSlow
        expr: histogram_quantile(0.99, rate(varve_wal_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The 99th percentile of sync time on {{ $labels.instance }} is above 250 ms.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvediskslow
      - alert: VarveRequestsFailing
        expr: |-
          sum without (procedure, code) (rate(varve_rpc_failures_total{code=~"internal|unknown|unavailable|data_loss"}[5m]))
            / sum without (procedure) (rate(varve_rpc_seconds_count[5m])) > 0.05
          or sum without (api, code) (rate(varve_kafka_request_failures_total{code=~"-1|5|6|15|56"}[5m]))
            / sum without (api) (rate(varve_kafka_request_seconds_count[5m])) > 0.05
          or sum without (operation, status) (rate(varve_http_request_failures_total{status=~"500|503|504"}[5m]))
            / sum without (operation) (rate(varve_http_request_seconds_count[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5% of the calls to {{ $labels.instance }} fail with a server error.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverequestsfailing
      - alert: VarveConnectionsNearLimit
        expr: |-
          varve_client_connections / varve_client_connections_limit > 0.9
            or varve_kafka_connections / varve_client_connections_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} has more than 90% of the client connections that it allows.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveconnectionsnearlimit
      - alert: VarveDataAlarm
        expr: |-
          increase(varve_alarms_total[1h]) > 0
            or (varve_alarms_total > 0 unless varve_alarms_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} found corrupt or missing data in a shard or its log.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvedataalarm
      - alert: VarveBucketAlarm
        expr: |-
          increase(varve_store_alarms_total[1h]) > 0
            or (varve_store_alarms_total > 0 unless varve_store_alarms_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: Broker {{ $labels.instance }} found corrupt or missing data in the bucket.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebucketalarm
      # Every broker exports the time for the whole cluster, and 0 until it has read it from the catalog.
      - alert: VarveBackupOld
        expr: time() - max by (job, namespace) (varve_backup_verified_timestamp_seconds > 0) > 36 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last verified snapshot is more than 36 hours old.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupold
      # The range keeps a restart of the only broker from resetting the 36 hours.
      - alert: VarveBackupNeverVerified
        expr: max by (job, namespace) (max_over_time(varve_backup_verified_timestamp_seconds[1h])) == 0
        for: 36h
        labels: {severity: warning}
        annotations:
          summary: The cluster has run for 36 hours without a verified snapshot.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupneververified
      # A failed snapshot is checked again after 10 minutes, by when the brokers may have repaired the damage.
      - alert: VarveBackupVerificationFailing
        expr: max by (job, namespace) (varve_backup_verification_failing) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: A restore of the newest snapshot would lose data.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupverificationfailing
      # Only the controller counts failures, and that role can move.
      - alert: VarveJournalFailing
        expr: sum by (job, namespace) (rate(varve_journal_failures_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The journal of settings in the bucket cannot be updated.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvejournalfailing
      - alert: VarveExpirySuspended
        expr: varve_expiry_suspended == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} does not trust its clock and expires no records by age.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveexpirysuspended
      - alert: VarveTombstonesUnwritten
        expr: varve_unwritten_tombstones > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} cannot record deleted streams in the bucket.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvetombstonesunwritten
      - alert: VarvePurgeStuck
        expr: varve_gc_oldest_purge_age_seconds > 900
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} has not finished removing the objects of a deleted stream.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepurgestuck
      - alert: VarveCompactorProblem
        expr: varve_compactor_problems > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} cannot index, rewrite or delete some packs.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecompactorproblem
      - alert: VarveJobStalled
        expr: varve_job_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The background job {{ $labels.name }} is stalled on broker {{ $labels.instance }}.
          description: Each job is described in https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#background-jobs
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvejobstalled
      - alert: VarveRebalancingStalled
        expr: |-
          max by (job, namespace) (varve_rebalance_pending_moves) > 0
            unless sum by (job, namespace) (increase(varve_rebalance_moves_total[20m])) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Planned moves of replicas or leaders make no progress.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverebalancingstalled
      - alert: VarveCertificateExpiring
        expr: varve_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 14 days.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificateexpiring
      - alert: VarveCertificateAboutToExpire
        expr: varve_tls_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within 2 days or has expired.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificateabouttoexpire
      - alert: VarveCertificateReloadFailing
        expr: rate(varve_tls_reload_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Broker {{ $labels.instance }} cannot load its changed certificate files.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificatereloadfailing
      - alert: VarveNamespaceThrottled
        expr: sum without (outcome) (rate(varve_quota_throttled_total[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A namespace is held back by its {{ $labels.quota }} quota on {{ $labels.instance }}.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvenamespacethrottled
      - alert: VarveTransactionOpen
        expr: varve_transaction_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: A transaction that {{ $labels.instance }} coordinates has held back readers for 5 minutes.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvetransactionopen
      - alert: VarveQueueJobsWaiting
        expr: |-
          max by (job, namespace, stream, group) (varve_queue_oldest_ready_seconds) > 600
            unless max by (job, namespace, stream, group) (varve_queue_paused) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A job in queue {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.stream }} has been ready or blocked for over 10 minutes.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeuejobswaiting
      - alert: VarveQueueProbing
        expr: max by (job, namespace, stream, group) (varve_queue_probing) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: All recent jobs of queue {{ $labels.group }} of {{ $labels.namespace }}/{{ $labels.stream }} have failed.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeueprobing
      - alert: VarveFeedBehind
        expr: max by (job, stream) (varve_feed_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Feed {{ $labels.stream }} is over a minute behind its sources.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvefeedbehind
      - alert: VarveFeedMissingRecords
        expr: sum by (job, cause) (increase(varve_feed_missed_records_total{cause="removed"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A trim or a maximum compaction lag has removed records before a feed copied them.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvefeedmissingrecords
      - alert: VarvePushFailing
        expr: max by (job) (varve_push_failing_queues) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: All calls of a push fail.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepushfailing
      - alert: VarvePushPausedByRestore
        expr: max by (job) (varve_push_paused_by_restore_queues) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A restore or an undelete has paused a push.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepushpausedbyrestore
      - alert: VarveQueueDeadLetters
        expr: sum by (job, namespace, group) (varve_queue_dead_letter_records) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.namespace }}/{{ $labels.group }} has dead letters.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeuedeadletters
      - alert: VarveGroupAtLimit
        expr: sum by (job) (increase(varve_group_limited_heartbeats_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A consumer group has reached a limit, so some of its streams or shards are not read.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvegroupatlimit
      - alert: VarveGroupLagging
        expr: |-
          sum by (job, namespace, group) (varve_group_lag_records) > 10000
            unless sum by (job, namespace, group) (varve_group_lag_records) < sum by (job, namespace, group) (varve_group_lag_records offset 15m)
            unless on (job, namespace, group) varve_queue_ready_jobs
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.namespace }}/{{ $labels.group }} is over 10,000 records behind and is not catching up.
          runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvegrouplagging
