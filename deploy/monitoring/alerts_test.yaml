# Run with `promtool test rules`.
rule_files: [alerts.yaml]
tests:
  - name: a healthy queue, whose workers are working off a backlog
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 500x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 0x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 2x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+100x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test: &silent
      - { expr: 'count_over_time(ALERTS[1h])', eval_time: 1h, exp_samples: [] } # not even pending

  - name: a delayed queue without workers
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 500x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 0x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_oldest_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
    promql_expr_test: *silent

  - name: a queue that is throttled to one message an hour
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 500x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 0x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 2x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 1x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test: *silent

  - name: a throttled queue whose workers poll the gateway
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 1x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test: *silent

  - name: workers that poll the gateway between scrapes
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0 0 120x58 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+100x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test: *silent

  - name: a paused group
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test: *silent

  - name: the sum of the groups without their own series
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="",group=""}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="",group=""}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="",group=""}', values: 0x60 }
    promql_expr_test: *silent

  - name: jobs without a worker
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 15m
        alertname: MargayGroupWithoutWorkers
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: Group g of t/n/jobs has no worker, and a message has waited for 15m 0s
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker

  - name: workers that hang
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 2x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 35m
        alertname: MargayGroupStuck
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: The workers of group g of t/n/jobs finish nothing, and a message has waited for 35m 0s
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker

  - name: hung jobs fill max_running, and a new leader pauses once
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 4x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 2x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 1x60 }
      - { series: 'margay_group_in_flight{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 4x20 0 4x38 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 35m
        alertname: MargayGroupStuck
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: The workers of group g of t/n/jobs finish nothing, and a message has waited for 35m 0s
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker

  - name: every attempt fails
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
      - { series: 'margay_group_attempts_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+5x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 35m
        alertname: MargayGroupFailing
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: Every attempt of group g of t/n/jobs fails
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker

  - name: a queue that is throttled to one message an hour, whose job fails after five minutes
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 2x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 1x60 }
      - { series: 'margay_group_in_flight{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x19 1x4 0x35 }
      - { series: 'margay_group_attempts_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x24 1x35 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x60 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: [] }

  - name: some attempts fail
    interval: 1m
    input_series:
      - { series: 'margay_group_attempts_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+5x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0+100x60 }
    promql_expr_test: *silent

  - name: a queue that no worker has ever joined
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 500x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 120000x60 }
    alert_rule_test:
      - eval_time: 15m
        alertname: MargayQueueWithoutGroup
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs }
            exp_annotations:
              summary: Queue t/n/jobs has 120k messages, and no group
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker

  - name: retention deletes jobs
    interval: 1m
    input_series:
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 0x29 1000x30 }
    alert_rule_test:
      - eval_time: 31m
        alertname: MargayMessagesLost
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: Retention or a trim has deleted messages of t/n/jobs that group g had not settled
              runbook_url: docs/guide/runbook.md#messages-were-lost
      - { eval_time: 50m, alertname: MargayMessagesLost, exp_alerts: [] }

  - name: retention deletes jobs before the first scrape
    interval: 1m
    input_series:
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 1000x60 }
    alert_rule_test:
      - eval_time: 1m
        alertname: MargayMessagesLost
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: Retention or a trim has deleted messages of t/n/jobs that group g had not settled
              runbook_url: docs/guide/runbook.md#messages-were-lost
      - { eval_time: 20m, alertname: MargayMessagesLost, exp_alerts: [] }

  - name: publishes are refused for memory, with pauses
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 1 0 1 0 1 0 1 0 1 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 500x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 7m
        alertname: MargayMemoryFull
        exp_alerts:
          - exp_labels: { severity: critical, job: margay, instance: b1 }
            exp_annotations:
              summary: b1 refuses publishes because it is close to limits.memory
              runbook_url: docs/guide/runbook.md#memory-is-full

  - name: dedup ids near their limit
    interval: 1m
    input_series:
      - { series: 'margay_dedup_crowded_shards{job="margay",instance="b1"}', values: 2x60 }
    alert_rule_test:
      - eval_time: 6m
        alertname: MargayDedupIDsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, instance: b1 }
            exp_annotations:
              summary: 2 shards of b1 are near their limit of dedup ids, and refuse new ones at it
              runbook_url: docs/guide/runbook.md#memory-is-full

  - name: keys are refused
    interval: 1m
    input_series:
      - { series: 'margay_memory_full{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_key_index_bytes{job="margay",instance="b1"}', values: 1010x60 }
      - { series: 'margay_key_index_limit_bytes{job="margay",instance="b1"}', values: 1000x60 }
      - { series: 'margay_queue_without_group{job="margay",instance="b1",log="t/n/jobs"}', values: 0x60 }
    alert_rule_test:
      - eval_time: 6m
        alertname: MargayKeyMemoryFull
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, instance: b1 }
            exp_annotations:
              summary: b1 uses 101% of storage.key_memory, and refuses new keys beyond it
              runbook_url: docs/guide/runbook.md#memory-is-full

  - name: a processor that is blocked in two shards, whose keys two brokers hold
    interval: 1m
    input_series:
      - { series: 'margay_processor_blocked_shards{job="margay",instance="b1",log="t/n/vehicles",processor="billing"}', values: 1x60 }
      - { series: 'margay_processor_blocked_shards{job="margay",instance="b2",log="t/n/vehicles",processor="billing"}', values: 1x60 }
      - { series: 'margay_processor_blocked_shards{job="margay",instance="b1",log="t/n/depots",processor="brief"}', values: 0x3 1x2 0x55 }
    alert_rule_test:
      - eval_time: 6m
        alertname: MargayProcessorBlocked
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/vehicles, processor: billing }
            exp_annotations:
              summary: Processor billing of t/n/vehicles is blocked in 2 of its input's shards
              runbook_url: docs/guide/runbook.md#a-processor-is-blocked

  - name: processors that are stopped with work, stopped without work, and running
    interval: 1m
    input_series:
      - { series: 'margay_processor_members{job="margay",instance="b1",log="t/n/vehicles",processor="billing"}', values: 0x60 }
      - { series: 'margay_cursor_lag_records{job="margay",instance="b2",log="t/n/trips",cursor="margay-processor.billing"}', values: 3x60 }
      - { series: 'margay_processor_members{job="margay",instance="b1",log="t/n/depots",processor="idle"}', values: 0x60 }
      - { series: 'margay_cursor_lag_records{job="margay",instance="b2",log="t/n/trips",cursor="margay-processor.idle"}', values: 0x60 }
      - { series: 'margay_processor_members{job="margay",instance="b1",log="t/n/drivers",processor="running"}', values: 0x60 }
      - { series: 'margay_processor_members{job="margay",instance="b2",log="t/n/drivers",processor="running"}', values: 1x60 }
      - { series: 'margay_cursor_lag_records{job="margay",instance="b2",log="t/n/trips",cursor="margay-processor.running"}', values: 9x60 }
      - { series: 'margay_processor_members{job="margay",instance="b1"}', values: 0x60 }
      - { series: 'margay_cursor_lag_records{job="margay",instance="b2",log="t/n/trips",cursor="reports"}', values: 9x60 }
    alert_rule_test:
      - eval_time: 16m
        alertname: MargayProcessorWithoutMembers
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/vehicles, processor: billing }
            exp_annotations:
              summary: Processor billing of t/n/vehicles has records to process, and no running member
              runbook_url: docs/guide/runbook.md#a-processor-has-no-members
