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

  - name: the sums of the series beyond the limits
    interval: 1m
    input_series:
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="",group=""}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="",group=""}', values: 120000x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_throttled{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_acked_total{job="margay",instance="b1",log="",group=""}', values: 0x60 }
      - { series: 'margay_group_attempts_total{job="margay",instance="b1",log="",group=""}', values: 0+1x60 }
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="",group=""}', values: 0+1x60 }
      - { series: 'margay_group_dead{job="margay",instance="b1",log="",group=""}', values: 4x60 }
      - { series: 'margay_log_groups{job="margay",instance="b1",log=""}', values: 50x60 }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="",condition=""}', values: 1x60 }
      - { series: 'margay_processor_blocked_shards{job="margay",instance="b1",log="",processor=""}', values: 1x60 }
      - { series: 'margay_processor_unattended_records{job="margay",instance="b1",log="",processor=""}', values: 1x60 }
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

  - name: a group for each device, of which two are offline
    interval: 1m
    input_series:
      - { series: 'margay_log_groups{job="margay",instance="b1",log="t/n/commands"}', values: 300x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/commands",group="d1"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/commands",group="d1"}', values: 1x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/commands",group="d1"}', values: 0x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/commands",group="d2"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/commands",group="d2"}', values: 1x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/commands",group="d2"}', values: 0x60 }
      - { series: 'margay_group_oldest_ready_seconds{job="margay",instance="b1",log="t/n/commands",group="d3"}', values: 0+60x60 }
      - { series: 'margay_group_work{job="margay",instance="b1",log="t/n/commands",group="d3"}', values: 1x60 }
      - { series: 'margay_group_consumers{job="margay",instance="b1",log="t/n/commands",group="d3"}', values: 1x60 }
    alert_rule_test:
      - eval_time: 15m
        alertname: MargayGroupsWithoutWorkers
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/commands }
            exp_annotations:
              summary: 2 groups of t/n/commands have messages, and no worker
              runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - { eval_time: 15m, alertname: MargayGroupWithoutWorkers, exp_alerts: [] }

  - name: retention deletes jobs during a gap in scraping
    interval: 1m
    input_series:
      - { series: 'margay_group_lost_total{job="margay",instance="b1",log="t/n/jobs",group="g"}', values: 5x9 _x30 1000x30 }
    alert_rule_test:
      - eval_time: 41m
        alertname: MargayMessagesLost
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs, group: g }
            exp_annotations:
              summary: Retention or a trim has deleted messages of t/n/jobs that group g had not settled
              runbook_url: docs/guide/runbook.md#messages-were-lost
      - { eval_time: 60m, alertname: MargayMessagesLost, exp_alerts: [] }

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

  - name: each condition of a log
    interval: 1m
    input_series:
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/queue_full",condition="queue_full"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/max_keys",condition="max_keys"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/dedup_ids",condition="dedup_ids"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/producers_full",condition="producers_full"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/limit_reached",condition="limit_reached"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/quota",condition="quota"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/erasure_waits",condition="erasure_waits"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/shard_closed",condition="shard_closed"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/records_lost",condition="records_lost"}', values: 1x20 stale }
      - { series: 'margay_log_condition{job="margay",instance="b2",log="t/n/queue_full",condition="queue_full"}', values: 1x20 stale }
    alert_rule_test:
      - eval_time: 16m
        alertname: MargayQueueFull
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/queue_full }
            exp_annotations:
              summary: Queue t/n/queue_full has reached max_bytes, and refuses pushes
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayCacheFull
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/max_keys }
            exp_annotations:
              summary: Cache t/n/max_keys has reached max_keys, and refuses new keys
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayDedupIDsNearLimit
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/dedup_ids }
            exp_annotations:
              summary: t/n/dedup_ids is near its limit of dedup ids, and refuses new ones at it
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayTooManyProducers
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/producers_full }
            exp_annotations:
              summary: t/n/producers_full has reached its limit of producers, and refuses new ones
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayLimitReached
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/limit_reached }
            exp_annotations:
              summary: t/n/limit_reached refuses requests with too_many; margay status names the limit
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayQuotaReached
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/quota }
            exp_annotations:
              summary: A quota refuses requests to t/n/quota; margay status names it
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayErasureWaiting
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/erasure_waits }
            exp_annotations:
              summary: The erasure of deleted data in t/n/erasure_waits waits for disk space, memory or a replica
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayShardClosed
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/shard_closed }
            exp_annotations:
              summary: An added shard of queue t/n/shard_closed is closed until it has the groups of shard 0
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - eval_time: 16m
        alertname: MargayRecordsLost
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/records_lost }
            exp_annotations:
              summary: Retention or a trim has deleted records of t/n/records_lost that a durable subscription had not read
              runbook_url: docs/guide/runbook.md#records-were-lost
      - { eval_time: 25m, alertname: MargayQueueFull, exp_alerts: [] }

  - name: a queue that is full with pauses, and one that was full once
    interval: 1m
    input_series:
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/jobs",condition="queue_full"}', values: 1 1 1 stale 1 1 1 }
      - { series: 'margay_log_condition{job="margay",instance="b1",log="t/n/burst",condition="queue_full"}', values: 1 stale }
    alert_rule_test:
      - eval_time: 6m
        alertname: MargayQueueFull
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: t/n/jobs }
            exp_annotations:
              summary: Queue t/n/jobs has reached max_bytes, and refuses pushes
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests

  - name: a tenant whose connections to two brokers fill its quota
    interval: 1m
    input_series:
      - { series: 'margay_quota_used_ratio{job="margay",instance="b1",scope="acme",quota="connections"}', values: 0.3x20 }
      - { series: 'margay_quota_used_ratio{job="margay",instance="b2",scope="acme",quota="connections"}', values: 0.7x20 }
    alert_rule_test:
      - eval_time: 11m
        alertname: MargayConnectionQuotaReached
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, scope: acme }
            exp_annotations:
              summary: Tenant acme has reached its quota of connections
              runbook_url: docs/guide/runbook.md#a-log-refuses-requests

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

  - name: processors of one name that are stopped with work, stopped without work, and running
    interval: 1m
    input_series:
      - { series: 'margay_processor_unattended_records{job="margay",instance="b1",log="a/n/trips",processor="billing"}', values: 3x60 }
      - { series: 'margay_processor_members{job="margay",instance="b1",log="b/n/vehicles",processor="billing"}', values: 0x60 }
      - { series: 'margay_processor_unattended_records{job="margay",instance="b1",log="b/n/trips",processor="billing"}', values: 0x60 }
      - { series: 'margay_processor_members{job="margay",instance="b1",log="c/n/vehicles",processor="billing"}', values: 1x60 }
      - { series: 'margay_cursor_lag_records{job="margay",instance="b1",log="c/n/trips",cursor="margay-processor.billing"}', values: 9x60 }
    alert_rule_test:
      - eval_time: 16m
        alertname: MargayProcessorWithoutMembers
        exp_alerts:
          - exp_labels: { severity: warning, job: margay, log: a/n/trips, processor: billing }
            exp_annotations:
              summary: Processor billing has records of a/n/trips to process, and no running member
              runbook_url: docs/guide/runbook.md#a-processor-has-no-members
