# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: VarveBrokerDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveBrokerDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 cannot be scraped.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokerdown
  - name: VarveBrokerDown does not fire
    interval: 1m
    input_series:
      - {series: 'up{job="varve",instance="b1"}', values: 1 1 1 0 0 1x100}
      - {series: 'up{job="other",instance="o"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveBrokerDown
        eval_time: 4m
        exp_alerts: []
  - name: VarveAllBrokersDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveAllBrokersDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No broker can be scraped.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveallbrokersdown
  - name: VarveAllBrokersDown does not fire
    interval: 1m
    input_series:
      - {series: 'up{job="varve",instance="b1"}', values: 0x120}
      - {series: 'up{job="varve",instance="b2"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveAllBrokersDown
        eval_time: 4m
        exp_alerts: []
  - name: VarveBrokerNotReady fires
    interval: 1m
    input_series:
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveBrokerNotReady
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 runs but is not ready.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokernotready
  - name: VarveBrokerNotReady does not fire
    interval: 1m
    input_series:
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveBrokerNotReady
        eval_time: 6m
        exp_alerts: []
  - name: VarveBrokerDemoted fires
    interval: 1m
    input_series:
      - {series: 'varve_broker_demoted{job="varve",instance="b1",part="disk"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveBrokerDemoted
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, part: disk}
            exp_annotations:
              summary: Broker b1 is demoted for a fault of its disk.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebrokerdemoted
  - name: VarveBrokerDemoted does not fire
    interval: 1m
    input_series:
      - {series: 'varve_broker_demoted{job="varve",instance="b1",part="disk"}', values: 0x3 1x2 0x120}
    alert_rule_test:
      - alertname: VarveBrokerDemoted
        eval_time: 6m
        exp_alerts: []
  - name: VarveCatalogNoLeader fires
    interval: 1m
    input_series:
      - {series: 'varve_catalog_has_leader{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveCatalogNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 finds no leader of the catalog.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalognoleader
  - name: VarveCatalogNoLeader does not fire
    interval: 1m
    input_series:
      - {series: 'varve_catalog_has_leader{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveCatalogNoLeader
        eval_time: 2m
        exp_alerts: []
  - name: VarveNearLimit fires after five minutes at three quarters
    interval: 1m
    input_series:
      - {series: 'varve_limit_used_ratio{job="varve",instance="b1",limit="disk"}', values: 0.75x120}
      - {series: 'varve_limit_used_ratio{job="varve",instance="b1",limit="groups"}', values: 0.74x120}
      - {series: 'varve_limit_used_ratio{job="varve",instance="b1",limit="catalog"}', values: 0.9x120}
    alert_rule_test:
      - alertname: VarveNearLimit
        eval_time: 4m
        exp_alerts: []
      - alertname: VarveNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, limit: disk}
            exp_annotations:
              summary: Three quarters of the limit "disk" are used on b1.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvenearlimit
  - name: VarveCatalogAlmostFull fires
    interval: 1m
    input_series:
      - {series: 'varve_catalog_used_bytes{job="varve",instance="b1"}', values: 75x120}
      - {series: 'varve_catalog_quota_bytes{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveCatalogAlmostFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: The catalog on b1 uses three quarters of its quota.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalogalmostfull
  - name: VarveCatalogAlmostFull does not fire
    interval: 1m
    input_series:
      - {series: 'varve_catalog_used_bytes{job="varve",instance="b1"}', values: 74x120}
      - {series: 'varve_catalog_quota_bytes{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveCatalogAlmostFull
        eval_time: 11m
        exp_alerts: []
  - name: VarveMemoryLow fires
    interval: 1m
    input_series:
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 1x120}
      - {series: 'varve_memory_used_ratio{job="varve",instance="b1"}', values: 0.8x120}
      - {series: 'go_gc_gomemlimit_bytes{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveMemoryLow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: The heap of broker b1 stays near its limit.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvememorylow
  - name: VarveMemoryLow does not fire
    interval: 1m
    input_series:
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 1x120}
      - {series: 'go_memstats_heap_alloc_bytes{job="varve",instance="b1"}', values: 90x5 50 90x120}
      - {series: 'go_gc_gomemlimit_bytes{job="varve",instance="b1"}', values: 100x120}
      - {series: 'go_memstats_heap_alloc_bytes{job="other",instance="o1"}', values: 90x120}
      - {series: 'go_gc_gomemlimit_bytes{job="other",instance="o1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveMemoryLow
        eval_time: 11m
        exp_alerts: []
  - name: VarveShardsOffline fires
    interval: 1m
    input_series:
      - {series: 'varve_shards_offline{job="varve",instance="b1"}', values: 2x120}
      - {series: 'varve_shards_offline{job="varve",instance="b2"}', values: 2x120}
    alert_rule_test:
      - alertname: VarveShardsOffline
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve}
            exp_annotations:
              summary: Some shards take no appends.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsoffline
  - name: VarveShardsOffline does not fire
    interval: 1m
    input_series:
      - {series: 'varve_shards_offline{job="varve",instance="b1"}', values: 0 0 3 0x100}
    alert_rule_test:
      - alertname: VarveShardsOffline
        eval_time: 2m
        exp_alerts: []
  - name: VarveShardsUnderReplicated fires
    interval: 1m
    input_series:
      - {series: 'varve_shards_under_replicated{job="varve",instance="b1"}', values: 2x120}
      - {series: 'varve_shards_under_replicated{job="varve",instance="b2"}', values: 2x120}
    alert_rule_test:
      - alertname: VarveShardsUnderReplicated
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: Some shards have too few working replicas.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsunderreplicated
  - name: VarveShardsUnderReplicated does not fire
    interval: 1m
    input_series:
      - {series: 'varve_shards_under_replicated{job="varve",instance="b1"}', values: 0x5 3x100}
    alert_rule_test:
      - alertname: VarveShardsUnderReplicated
        eval_time: 11m
        exp_alerts: []
  - name: VarveShardsUnarchivable fires
    interval: 1m
    input_series:
      - {series: 'varve_shards_unarchivable{job="varve",instance="b1"}', values: 2x120}
      - {series: 'varve_shards_unarchivable{job="varve",instance="b2"}', values: 2x120}
    alert_rule_test:
      - alertname: VarveShardsUnarchivable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: Some shards cannot be archived.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveshardsunarchivable
  - name: VarveShardsUnarchivable does not fire
    interval: 1m
    input_series:
      - {series: 'varve_shards_unarchivable{job="varve",instance="b1"}', values: 0x3 3x100}
    alert_rule_test:
      - alertname: VarveShardsUnarchivable
        eval_time: 6m
        exp_alerts: []
  - name: VarveArchiveLagging fires
    interval: 1m
    input_series:
      - {series: 'varve_archive_lag_seconds{job="varve",instance="b1"}', values: 1900x120}
    alert_rule_test:
      - alertname: VarveArchiveLagging
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 has records that have waited more than 30 minutes to be archived.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvearchivelagging
  - name: VarveArchiveLagging does not fire
    interval: 1m
    input_series:
      - {series: 'varve_archive_lag_seconds{job="varve",instance="b1"}', values: 600x120}
    alert_rule_test:
      - alertname: VarveArchiveLagging
        eval_time: 6m
        exp_alerts: []
  - name: VarveLogAlmostFull fires
    interval: 1m
    input_series:
      - {series: 'varve_wal_used_ratio{job="varve",instance="b1"}', values: 0.76x120}
    alert_rule_test:
      - alertname: VarveLogAlmostFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: The write-ahead log of b1 is more than 75% full.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvelogalmostfull
  - name: VarveLogAlmostFull does not fire
    interval: 1m
    input_series:
      - {series: 'varve_wal_used_ratio{job="varve",instance="b1"}', values: 0.74x120}
    alert_rule_test:
      - alertname: VarveLogAlmostFull
        eval_time: 6m
        exp_alerts: []
  - name: VarveAppendsThrottled fires
    interval: 1m
    input_series:
      - {series: 'varve_append_throttled_total{job="varve",instance="b1",cause="log"}', values: 0+5x120}
    alert_rule_test:
      - alertname: VarveAppendsThrottled
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 throttles appends for lack of space.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveappendsthrottled
  - name: VarveAppendsThrottled does not fire
    interval: 1m
    input_series:
      - {series: 'varve_append_throttled_total{job="varve",instance="b1",cause="log"}', values: 0 5x119}
    alert_rule_test:
      - alertname: VarveAppendsThrottled
        eval_time: 15m
        exp_alerts: []
  - name: VarveAppendsSlow fires
    interval: 1m
    input_series:
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="0.064"}', values: 0+50x120}
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="1.024"}', values: 0+100x120}
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="+Inf"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveAppendsSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, ack: quorum}
            exp_annotations:
              summary: The 99th percentile of append latency on b1 is above 500 ms.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveappendsslow
  - name: VarveAppendsSlow does not fire
    interval: 1m
    input_series:
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="0.064"}', values: 0+100x120}
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="1.024"}', values: 0+100x120}
      - {series: 'varve_append_seconds_bucket{job="varve",instance="b1",ack="quorum",le="+Inf"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveAppendsSlow
        eval_time: 15m
        exp_alerts: []
  - name: VarveDiskSlow fires
    interval: 1m
    input_series:
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="0.0512"}', values: 0+50x120}
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="0.8192"}', values: 0+100x120}
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="+Inf"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveDiskSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: The 99th percentile of sync time on b1 is above 250 ms.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvediskslow
  - name: VarveDiskSlow does not fire
    interval: 1m
    input_series:
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="0.0512"}', values: 0+100x120}
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="0.8192"}', values: 0+100x120}
      - {series: 'varve_wal_sync_seconds_bucket{job="varve",instance="b1",le="+Inf"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveDiskSlow
        eval_time: 15m
        exp_alerts: []
  - name: VarveRequestsFailing fires
    interval: 1m
    input_series:
      - {series: 'varve_rpc_failures_total{job="varve",instance="b1",procedure="p",code="internal"}', values: 0+10x120}
      - {series: 'varve_rpc_seconds_count{job="varve",instance="b1",procedure="p"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: More than 5% of the calls to b1 fail with a server error.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverequestsfailing
  - name: VarveRequestsFailing does not fire
    interval: 1m
    input_series:
      - {series: 'varve_rpc_failures_total{job="varve",instance="b1",procedure="p",code="not_found"}', values: 0+10x120}
      - {series: 'varve_rpc_seconds_count{job="varve",instance="b1",procedure="p"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts: []
  - name: VarveRequestsFailing fires for Kafka beside many successful calls
    interval: 1m
    input_series:
      - {series: 'varve_kafka_request_failures_total{job="varve",instance="b1",api="Produce",code="-1"}', values: 0+10x120}
      - {series: 'varve_kafka_request_seconds_count{job="varve",instance="b1",api="Produce"}', values: 0+100x120}
      - {series: 'varve_rpc_seconds_count{job="varve",instance="b1",procedure="p"}', values: 0+10000x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: More than 5% of the calls to b1 fail with a server error.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverequestsfailing
  - name: VarveRequestsFailing fires for HTTP streams
    interval: 1m
    input_series:
      - {series: 'varve_http_request_failures_total{job="varve",instance="b1",operation="append",status="503"}', values: 0+10x120}
      - {series: 'varve_http_request_seconds_count{job="varve",instance="b1",operation="append"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: More than 5% of the calls to b1 fail with a server error.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverequestsfailing
  - name: VarveRequestsFailing fires once for two protocols
    interval: 1m
    input_series:
      - {series: 'varve_kafka_request_failures_total{job="varve",instance="b1",api="Produce",code="56"}', values: 0+10x120}
      - {series: 'varve_kafka_request_seconds_count{job="varve",instance="b1",api="Produce"}', values: 0+100x120}
      - {series: 'varve_http_request_failures_total{job="varve",instance="b1",operation="append",status="500"}', values: 0+10x120}
      - {series: 'varve_http_request_seconds_count{job="varve",instance="b1",operation="append"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: More than 5% of the calls to b1 fail with a server error.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverequestsfailing
  - name: VarveRequestsFailing does not fire for mistakes of Kafka and HTTP clients
    interval: 1m
    input_series:
      - {series: 'varve_kafka_request_failures_total{job="varve",instance="b1",api="Produce",code="1"}', values: 0+10x120}
      - {series: 'varve_kafka_request_seconds_count{job="varve",instance="b1",api="Produce"}', values: 0+100x120}
      - {series: 'varve_http_request_failures_total{job="varve",instance="b1",operation="append",status="404"}', values: 0+10x120}
      - {series: 'varve_http_request_seconds_count{job="varve",instance="b1",operation="append"}', values: 0+100x120}
    alert_rule_test:
      - alertname: VarveRequestsFailing
        eval_time: 15m
        exp_alerts: []
  - name: VarveConnectionsNearLimit fires
    interval: 1m
    input_series:
      - {series: 'varve_client_connections{job="varve",instance="b1"}', values: 95x120}
      - {series: 'varve_client_connections_limit{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveConnectionsNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 has more than 90% of the client connections that it allows.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveconnectionsnearlimit
  - name: VarveConnectionsNearLimit does not fire
    interval: 1m
    input_series:
      - {series: 'varve_client_connections{job="varve",instance="b1"}', values: 50x120}
      - {series: 'varve_client_connections_limit{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveConnectionsNearLimit
        eval_time: 6m
        exp_alerts: []
  - name: VarveConnectionsNearLimit fires for Kafka
    interval: 1m
    input_series:
      - {series: 'varve_client_connections{job="varve",instance="b1"}', values: 5x120}
      - {series: 'varve_kafka_connections{job="varve",instance="b1"}', values: 95x120}
      - {series: 'varve_client_connections_limit{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveConnectionsNearLimit
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 has more than 90% of the client connections that it allows.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveconnectionsnearlimit
  - name: VarveConnectionsNearLimit does not add up the two kinds
    interval: 1m
    input_series:
      - {series: 'varve_client_connections{job="varve",instance="b1"}', values: 60x120}
      - {series: 'varve_kafka_connections{job="varve",instance="b1"}', values: 60x120}
      - {series: 'varve_client_connections_limit{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarveConnectionsNearLimit
        eval_time: 6m
        exp_alerts: []
  - name: VarveDataAlarm fires
    interval: 1m
    input_series:
      - {series: 'varve_alarms_total{job="varve",instance="b1"}', values: 0x80 1x40}
    alert_rule_test:
      - alertname: VarveDataAlarm
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 found corrupt or missing data in a shard or its log.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvedataalarm
  - name: VarveDataAlarm does not fire
    interval: 1m
    input_series:
      - {series: 'varve_alarms_total{job="varve",instance="b1"}', values: 0 1x119}
    alert_rule_test:
      - alertname: VarveDataAlarm
        eval_time: 90m
        exp_alerts: []
  - name: VarveDataAlarm fires for an alarm before the first scrape
    interval: 1m
    input_series:
      - {series: 'varve_alarms_total{job="varve",instance="b1"}', values: _x80 1x40}
    alert_rule_test:
      - alertname: VarveDataAlarm
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 found corrupt or missing data in a shard or its log.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvedataalarm
  - name: VarveBucketAlarm fires
    interval: 1m
    input_series:
      - {series: 'varve_store_alarms_total{job="varve",instance="b1"}', values: 0x80 1x40}
    alert_rule_test:
      - alertname: VarveBucketAlarm
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 found corrupt or missing data in the bucket.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebucketalarm
  - name: VarveBucketAlarm does not fire
    interval: 1m
    input_series:
      - {series: 'varve_store_alarms_total{job="varve",instance="b1"}', values: 0 1x119}
    alert_rule_test:
      - alertname: VarveBucketAlarm
        eval_time: 90m
        exp_alerts: []
  - name: VarveBucketAlarm fires for an alarm before the first scrape
    interval: 1m
    input_series:
      - {series: 'varve_store_alarms_total{job="varve",instance="b1"}', values: _x80 1x40}
    alert_rule_test:
      - alertname: VarveBucketAlarm
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 found corrupt or missing data in the bucket.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebucketalarm
  - name: VarveBackupVerificationFailing fires
    interval: 1m
    input_series:
      - {series: 'varve_backup_verification_failing{job="varve",instance="b1"}', values: 1x60}
      - {series: 'varve_backup_verification_failing{job="varve",instance="b2"}', values: 1x60}
    alert_rule_test:
      - alertname: VarveBackupVerificationFailing
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve}
            exp_annotations:
              summary: A restore of the newest snapshot would lose data.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvebackupverificationfailing
  - name: VarveBackupVerificationFailing does not fire if the next check passes
    interval: 1m
    input_series:
      - {series: 'varve_backup_verification_failing{job="varve",instance="b1"}', values: 1x11 0x60}
    alert_rule_test:
      - alertname: VarveBackupVerificationFailing
        eval_time: 17m
        exp_alerts: []
  - name: VarveJournalFailing fires although the controller has changed
    interval: 1m
    input_series:
      - {series: 'varve_journal_failures_total{job="varve",instance="b1"}', values: 0+5x4 20x60}
      - {series: 'varve_journal_failures_total{job="varve",instance="b2"}', values: 0x4 5+5x60}
    alert_rule_test:
      - alertname: VarveJournalFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: The journal of settings in the bucket cannot be updated.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvejournalfailing
  - name: VarveJournalFailing does not fire after a short outage
    interval: 1m
    input_series:
      - {series: 'varve_journal_failures_total{job="varve",instance="b1"}', values: 0 5 10x60}
    alert_rule_test:
      - alertname: VarveJournalFailing
        eval_time: 13m
        exp_alerts: []
  - name: VarveExpirySuspended fires
    interval: 1m
    input_series:
      - {series: 'varve_expiry_suspended{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveExpirySuspended
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 does not trust its clock and expires no records by age.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveexpirysuspended
  - name: VarveExpirySuspended does not fire
    interval: 1m
    input_series:
      - {series: 'varve_expiry_suspended{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveExpirySuspended
        eval_time: 16m
        exp_alerts: []
  - name: VarveCompactorProblem fires
    interval: 1m
    input_series:
      - {series: 'varve_compactor_problems{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveCompactorProblem
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 cannot index, rewrite or delete some packs.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecompactorproblem
  - name: VarveCompactorProblem does not fire
    interval: 1m
    input_series:
      - {series: 'varve_compactor_problems{job="varve",instance="b1"}', values: 1x10 0x110}
    alert_rule_test:
      - alertname: VarveCompactorProblem
        eval_time: 16m
        exp_alerts: []
  - name: VarveTombstonesUnwritten fires
    interval: 1m
    input_series:
      - {series: 'varve_unwritten_tombstones{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveTombstonesUnwritten
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 cannot record deleted streams in the bucket.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvetombstonesunwritten
  - name: VarveTombstonesUnwritten does not fire
    interval: 1m
    input_series:
      - {series: 'varve_unwritten_tombstones{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveTombstonesUnwritten
        eval_time: 11m
        exp_alerts: []
  - name: VarvePurgeStuck fires
    interval: 1m
    input_series:
      - {series: 'varve_gc_oldest_purge_age_seconds{job="varve",instance="b1"}', values: 1000x120}
    alert_rule_test:
      - alertname: VarvePurgeStuck
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 has not finished removing the objects of a deleted stream.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepurgestuck
  - name: VarvePurgeStuck does not fire
    interval: 1m
    input_series:
      - {series: 'varve_gc_oldest_purge_age_seconds{job="varve",instance="b1"}', values: 100x120}
    alert_rule_test:
      - alertname: VarvePurgeStuck
        eval_time: 16m
        exp_alerts: []
  - name: VarveRebalancingStalled fires
    interval: 1m
    input_series:
      - {series: 'varve_rebalance_pending_moves{job="varve",instance="b1"}', values: 9x120}
      - {series: 'varve_rebalance_moves_total{job="varve",instance="b1",kind="replica"}', values: 4x120}
    alert_rule_test:
      - alertname: VarveRebalancingStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: Planned moves of replicas or leaders make no progress.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varverebalancingstalled
  - name: VarveRebalancingStalled does not fire
    interval: 1m
    input_series:
      - {series: 'varve_rebalance_pending_moves{job="varve",instance="b1"}', values: 9x120}
      - {series: 'varve_rebalance_moves_total{job="varve",instance="b1",kind="replica"}', values: 0+1x120}
    alert_rule_test:
      - alertname: VarveRebalancingStalled
        eval_time: 30m
        exp_alerts: []
  - name: VarveCertificateExpiring fires
    interval: 1m
    input_series:
      - {series: 'varve_tls_certificate_expiry_timestamp_seconds{job="varve",instance="b1",certificate="broker"}', values: 1123200x120}
    alert_rule_test:
      - alertname: VarveCertificateExpiring
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, certificate: broker}
            exp_annotations:
              summary: The broker certificate of b1 expires within 14 days.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificateexpiring
  - name: VarveCertificateExpiring does not fire
    interval: 1m
    input_series:
      - {series: 'varve_tls_certificate_expiry_timestamp_seconds{job="varve",instance="b1",certificate="broker"}', values: 1296000x120}
    alert_rule_test:
      - alertname: VarveCertificateExpiring
        eval_time: 11m
        exp_alerts: []
  - name: VarveCertificateAboutToExpire fires
    interval: 1m
    input_series:
      - {series: 'varve_tls_certificate_expiry_timestamp_seconds{job="varve",instance="b1",certificate="broker"}', values: 86400x120}
    alert_rule_test:
      - alertname: VarveCertificateAboutToExpire
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: varve, instance: b1, certificate: broker}
            exp_annotations:
              summary: The broker certificate of b1 expires within 2 days or has expired.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificateabouttoexpire
  - name: VarveCertificateAboutToExpire does not fire
    interval: 1m
    input_series:
      - {series: 'varve_tls_certificate_expiry_timestamp_seconds{job="varve",instance="b1",certificate="broker"}', values: 259200x120}
    alert_rule_test:
      - alertname: VarveCertificateAboutToExpire
        eval_time: 11m
        exp_alerts: []
  - name: VarveCertificateReloadFailing fires
    interval: 1m
    input_series:
      - {series: 'varve_tls_reload_failures_total{job="varve",instance="b1"}', values: 0+5x120}
    alert_rule_test:
      - alertname: VarveCertificateReloadFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: Broker b1 cannot load its changed certificate files.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecertificatereloadfailing
  - name: VarveCertificateReloadFailing does not fire
    interval: 1m
    input_series:
      - {series: 'varve_tls_reload_failures_total{job="varve",instance="b1"}', values: 0 5x119}
    alert_rule_test:
      - alertname: VarveCertificateReloadFailing
        eval_time: 15m
        exp_alerts: []
  - name: VarveNamespaceThrottled fires
    interval: 1m
    input_series:
      - {series: 'varve_quota_throttled_total{job="varve",instance="b1",namespace="logs",quota="bytes_in",outcome="delayed"}', values: 0+5x120}
    alert_rule_test:
      - alertname: VarveNamespaceThrottled
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, namespace: logs, quota: bytes_in}
            exp_annotations:
              summary: A namespace is held back by its bytes_in quota on b1.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvenamespacethrottled
  - name: VarveNamespaceThrottled does not fire
    interval: 1m
    input_series:
      - {series: 'varve_quota_throttled_total{job="varve",instance="b1",namespace="logs",quota="bytes_in",outcome="delayed"}', values: 0 5x119}
    alert_rule_test:
      - alertname: VarveNamespaceThrottled
        eval_time: 20m
        exp_alerts: []
  - name: VarveTransactionOpen fires
    interval: 1m
    input_series:
      - {series: 'varve_transaction_oldest_seconds{job="varve",instance="b1"}', values: 0+60x20}
    alert_rule_test:
      - alertname: VarveTransactionOpen
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: A transaction that b1 coordinates has held back readers for 5 minutes.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvetransactionopen
  - name: VarveTransactionOpen does not fire
    interval: 1m
    input_series:
      - {series: 'varve_transaction_oldest_seconds{job="varve",instance="b1"}', values: 60x20}
    alert_rule_test:
      - alertname: VarveTransactionOpen
        eval_time: 10m
        exp_alerts: []
  - name: VarveCatalogTooSmall fires
    interval: 1m
    input_series:
      - {series: 'varve_catalog_voters{job="varve",instance="b1"}', values: 2x120}
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 1x120}
      - {series: 'varve_ready{job="varve",instance="b2"}', values: 1x120}
      - {series: 'varve_ready{job="varve",instance="b3"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveCatalogTooSmall
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: The catalog has fewer than three members, so one failure can stop the cluster.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvecatalogtoosmall
  - name: VarveCatalogTooSmall does not fire
    interval: 1m
    input_series:
      - {series: 'varve_catalog_voters{job="varve",instance="b1"}', values: 1x120}
      - {series: 'varve_ready{job="varve",instance="b1"}', values: 1x120}
    alert_rule_test:
      - alertname: VarveCatalogTooSmall
        eval_time: 20m
        exp_alerts: []
  - name: VarveIdentityProviderDown fires
    interval: 1m
    input_series:
      - {series: 'varve_oidc_provider_up{job="varve",instance="b1"}', values: 0x120}
    alert_rule_test:
      - alertname: VarveIdentityProviderDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1}
            exp_annotations:
              summary: A broker cannot fetch the keys of an identity provider.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveidentityproviderdown
  - name: VarveIdentityProviderDown does not fire
    interval: 1m
    input_series:
      - {series: 'varve_oidc_provider_up{job="varve",instance="b1"}', values: 1x17 0x100}
    alert_rule_test:
      - alertname: VarveIdentityProviderDown
        eval_time: 20m
        exp_alerts: []
  - name: VarveAuditLogFailing fires
    interval: 1m
    input_series:
      - {series: 'varve_audit_lines_total{job="varve",instance="b1",result="diverted"}', values: 0x10 1x100}
    alert_rule_test:
      - alertname: VarveAuditLogFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b1, result: diverted}
            exp_annotations:
              summary: A broker cannot write its audit log.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varveauditlogfailing
  - name: VarveAuditLogFailing does not fire
    interval: 1m
    input_series:
      - {series: 'varve_audit_lines_total{job="varve",instance="b1",result="written"}', values: 0+1x120}
    alert_rule_test:
      - alertname: VarveAuditLogFailing
        eval_time: 20m
        exp_alerts: []
  - name: VarveQueueJobsWaiting fires
    interval: 1m
    input_series:
      - {series: 'varve_queue_oldest_ready_seconds{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0+60x60}
      - {series: 'varve_queue_paused{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0x60}
    alert_rule_test:
      - alertname: VarveQueueJobsWaiting
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, namespace: shop, stream: jobs, group: mail}
            exp_annotations:
              summary: A job in queue mail of shop/jobs has been ready or blocked for over 10 minutes.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeuejobswaiting
  - name: VarveQueueJobsWaiting does not fire for a paused queue
    interval: 1m
    input_series:
      - {series: 'varve_queue_oldest_ready_seconds{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0+60x60}
      - {series: 'varve_queue_paused{job="varve",instance="b2",namespace="shop",stream="jobs",group="mail"}', values: 1x60}
    alert_rule_test:
      - alertname: VarveQueueJobsWaiting
        eval_time: 40m
        exp_alerts: []
  - name: VarveQueueJobsWaiting does not fire for young jobs
    interval: 1m
    input_series:
      - {series: 'varve_queue_oldest_ready_seconds{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 400x60}
      - {series: 'varve_queue_oldest_ready_seconds{job="varve",instance="b2",namespace="shop",stream="jobs",group="mail"}', values: 400x60}
    alert_rule_test:
      - alertname: VarveQueueJobsWaiting
        eval_time: 40m
        exp_alerts: []
  - name: VarveQueueProbing fires
    interval: 1m
    input_series:
      - {series: 'varve_queue_probing{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0x36 1x20}
    alert_rule_test:
      - alertname: VarveQueueProbing
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, namespace: shop, stream: jobs, group: mail}
            exp_annotations:
              summary: All recent jobs of queue mail of shop/jobs have failed.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeueprobing
  - name: VarveQueueProbing does not fire for a short outage
    interval: 1m
    input_series:
      - {series: 'varve_queue_probing{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0x39 1 0x20}
    alert_rule_test:
      - alertname: VarveQueueProbing
        eval_time: 40m
        exp_alerts: []
  - name: VarveGroupAtLimit fires
    interval: 1m
    input_series:
      - {series: 'varve_group_limited_heartbeats_total{job="varve",instance="b1"}', values: 0x36 20+20x20}
    alert_rule_test:
      - alertname: VarveGroupAtLimit
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: A consumer group has reached a limit, so some of its streams or shards are not read.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvegroupatlimit
  - name: VarveGroupAtLimit does not fire after the group has been divided
    interval: 1m
    input_series:
      - {series: 'varve_group_limited_heartbeats_total{job="varve",instance="b1"}', values: 0+20x10 200x45}
    alert_rule_test:
      - alertname: VarveGroupAtLimit
        eval_time: 40m
        exp_alerts: []
  - name: VarveFeedBehind fires
    interval: 1m
    input_series:
      - {series: 'varve_feed_lag_seconds{job="varve",instance="b1",stream="app/all"}', values: 0x30 60+60x20}
    alert_rule_test:
      - alertname: VarveFeedBehind
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, stream: app/all}
            exp_annotations:
              summary: Feed app/all is over a minute behind its sources.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvefeedbehind
  - name: VarveFeedBehind does not fire for a short lag
    interval: 1m
    input_series:
      - {series: 'varve_feed_lag_seconds{job="varve",instance="b1",stream="app/all"}', values: 0x38 70 130 0x20}
    alert_rule_test:
      - alertname: VarveFeedBehind
        eval_time: 40m
        exp_alerts: []
  - name: VarveFeedMissingRecords fires
    interval: 1m
    input_series:
      - {series: 'varve_feed_missed_records_total{job="varve",instance="b1",cause="removed"}', values: 0x35 3x20}
    alert_rule_test:
      - alertname: VarveFeedMissingRecords
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, cause: removed}
            exp_annotations:
              summary: A trim or a maximum compaction lag has removed records before a feed copied them.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvefeedmissingrecords
  - name: VarveFeedMissingRecords does not fire for deleted sources
    interval: 1m
    input_series:
      - {series: 'varve_feed_missed_records_total{job="varve",instance="b1",cause="deleted"}', values: 0x35 3x20}
    alert_rule_test:
      - alertname: VarveFeedMissingRecords
        eval_time: 40m
        exp_alerts: []
  - name: VarvePushFailing fires
    interval: 1m
    input_series:
      - {series: 'varve_push_failing_queues{job="varve",instance="b1"}', values: 0x35 1x20}
    alert_rule_test:
      - alertname: VarvePushFailing
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: All calls of a push fail.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepushfailing
  - name: VarvePushFailing does not fire at once
    interval: 1m
    input_series:
      - {series: 'varve_push_failing_queues{job="varve",instance="b1"}', values: 0x39 1 0x20}
    alert_rule_test:
      - alertname: VarvePushFailing
        eval_time: 40m
        exp_alerts: []
  - name: VarvePushPausedByRestore fires
    interval: 1m
    input_series:
      - {series: 'varve_push_paused_by_restore_queues{job="varve",instance="b1"}', values: 0x35 1x20}
    alert_rule_test:
      - alertname: VarvePushPausedByRestore
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve}
            exp_annotations:
              summary: A restore or an undelete has paused a push.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvepushpausedbyrestore
  - name: VarvePushPausedByRestore does not fire at once
    interval: 1m
    input_series:
      - {series: 'varve_push_paused_by_restore_queues{job="varve",instance="b1"}', values: 0x39 1 0x20}
    alert_rule_test:
      - alertname: VarvePushPausedByRestore
        eval_time: 40m
        exp_alerts: []
  - name: VarveQueueDeadLetters fires
    interval: 1m
    input_series:
      - {series: 'varve_queue_dead_letter_records{job="varve",instance="b1",namespace="shop",group="mail"}', values: 2x60}
    alert_rule_test:
      - alertname: VarveQueueDeadLetters
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, namespace: shop, group: mail}
            exp_annotations:
              summary: Queue shop/mail has dead letters.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvequeuedeadletters
  - name: VarveQueueDeadLetters does not fire after a redrive
    interval: 1m
    input_series:
      - {series: 'varve_queue_dead_letter_records{job="varve",instance="b1",namespace="shop",group="mail"}', values: 2x30 0x30}
    alert_rule_test:
      - alertname: VarveQueueDeadLetters
        eval_time: 40m
        exp_alerts: []
  - name: VarveGroupLagging fires
    interval: 1m
    input_series:
      - {series: 'varve_group_lag_records{job="varve",instance="b1",namespace="shop",group="mail"}', values: 6000x60}
      - {series: 'varve_group_lag_records{job="varve",instance="b2",namespace="shop",group="mail"}', values: 6000x60}
    alert_rule_test:
      - alertname: VarveGroupLagging
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, namespace: shop, group: mail}
            exp_annotations:
              summary: Group shop/mail is over 10,000 records behind and is not catching up.
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvegrouplagging
  - name: VarveGroupLagging does not fire while the group catches up
    interval: 1m
    input_series:
      - {series: 'varve_group_lag_records{job="varve",instance="b1",namespace="shop",group="mail"}', values: 90000-1000x60}
    alert_rule_test:
      - alertname: VarveGroupLagging
        eval_time: 40m
        exp_alerts: []
  - name: VarveGroupLagging does not fire for the delayed jobs of a queue
    interval: 1m
    input_series:
      - {series: 'varve_group_lag_records{job="varve",instance="b1",namespace="shop",group="mail"}', values: 90000x60}
      - {series: 'varve_queue_ready_jobs{job="varve",instance="b1",namespace="shop",stream="jobs",group="mail"}', values: 0x60}
    alert_rule_test:
      - alertname: VarveGroupLagging
        eval_time: 40m
        exp_alerts: []
  - name: VarveJobStalled fires for one job on one broker
    interval: 1m
    input_series:
      - {series: 'varve_job_stalled{job="varve",instance="b1",name="archive"}', values: 0x20}
      - {series: 'varve_job_stalled{job="varve",instance="b2",name="archive"}', values: 1x20}
      - {series: 'varve_job_stalled{job="varve",instance="b2",name="scrub"}', values: 0x20}
    alert_rule_test:
      - alertname: VarveJobStalled
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: varve, instance: b2, name: archive}
            exp_annotations:
              summary: The background job archive is stalled on broker b2.
              description: Each job is described in https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#background-jobs
              runbook_url: https://github.com/varve-io/varve/blob/main/infra/docs/runbook.md#varvejobstalled
  - name: VarveJobStalled does not fire if the job succeeds within minutes
    interval: 1m
    input_series:
      - {series: 'varve_job_stalled{job="varve",instance="b1",name="archive"}', values: 1x3 0x20}
    alert_rule_test:
      - alertname: VarveJobStalled
        eval_time: 3m
        exp_alerts: []
      - alertname: VarveJobStalled
        eval_time: 6m
        exp_alerts: []
