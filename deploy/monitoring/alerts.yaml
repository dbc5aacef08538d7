# Scrape all processes of one cluster in one job, with "margay" in its name. Every control plane
# instance reports on the whole cluster, so the rules fire only if all instances agree.
# A series with empty labels sums those beyond a metric's limit. `unless on (…) vector(0)` excludes it.
# Runbook links are relative to the repository's root.
groups:
  - name: margay
    rules:
      - alert: MargayTargetDown
        expr: up{job=~".*margay.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook_url: docs/guide/runbook.md#a-process-is-down
      - alert: MargayBrokerDown
        expr: max by (job, node) (margay_controlplane_broker_up) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.node }} sends no heartbeats"
          runbook_url: docs/guide/runbook.md#a-broker-is-lost
      - alert: MargayShardsUnderReplicated
        expr: min by (job) (margay_controlplane_shards{state="under-replicated"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} shards have a missing or lagging copy"
          runbook_url: docs/guide/runbook.md#shards-are-under-replicated
      - alert: MargayShardsUnavailable
        expr: >-
          min by (job) (sum by (job, instance)
          (margay_controlplane_shards{state=~"unavailable|electing|opening"})) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} shards are not served"
          runbook_url: docs/guide/runbook.md#a-majority-is-lost
      - alert: MargayFailoverImpossible
        # Shards still fail over; the name is kept for existing alert routes.
        # The first metric selects clusters: a single node does not export it.
        expr: >-
          count by (job) (margay_broker_certificate_expiry_timestamp_seconds) unless on (job)
          margay_controlplane_catalog_writable == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No control plane instance can write the catalog, so lost copies are not rebuilt"
          runbook_url: docs/guide/runbook.md#the-catalog-is-not-writable
      - alert: MargayDiskFilling
        expr: predict_linear(margay_disk_free_bytes[1h], 4 * 3600) < margay_disk_reserve_bytes
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours"
          runbook_url: docs/guide/runbook.md#a-disk-is-full
      - alert: MargayDiskFull
        expr: margay_disk_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses records because its disk is full"
          runbook_url: docs/guide/runbook.md#a-disk-is-full
      - alert: MargayDiskFailing
        expr: >-
          increase(margay_flush_failures_total[15m]) > 0 or
          increase(margay_scrub_damaged_total[15m]) > 0 or margay_shards{state="quarantined"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has failed flushes or damaged data"
          runbook_url: docs/guide/runbook.md#a-disk-is-failing
      - alert: MargayMemoryFull
        # The gauge flickers, because each refusal lets memory recover.
        expr: max_over_time(margay_memory_full[2m]) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses publishes because it is close to limits.memory"
          runbook_url: docs/guide/runbook.md#memory-is-full
      - alert: MargayKeyMemoryFull
        expr: margay_key_index_bytes / margay_key_index_limit_bytes >= 0.95
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of storage.key_memory, and refuses new keys beyond it"
          runbook_url: docs/guide/runbook.md#memory-is-full
      - alert: MargayQueueFull
        # A condition flickers if each deletion admits one more write, so these rules bridge short pauses.
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="queue_full"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.log }} has reached max_bytes, and refuses pushes"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayCacheFull
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="max_keys"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Cache {{ $labels.log }} has reached max_keys, and refuses new keys"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayDedupIDsNearLimit
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="dedup_ids"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.log }} is near its limit of dedup ids, and refuses new ones at it"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayTooManyProducers
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="producers_full"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.log }} has reached its limit of producers, and refuses new ones"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayLimitReached
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="limit_reached"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.log }} refuses requests with too_many; margay status names the limit"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayQuotaReached
        expr: sum by (job, log) (max_over_time(margay_log_condition{condition="quota"}[2m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A quota refuses requests to {{ $labels.log }}; margay status names it"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayErasureWaiting
        expr: sum by (job, log) (margay_log_condition{condition="erasure_waits"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The erasure of deleted data in {{ $labels.log }} waits for disk space, memory or a replica"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayShardClosed
        expr: sum by (job, log) (margay_log_condition{condition="shard_closed"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "An added shard of queue {{ $labels.log }} is closed until it has the groups of shard 0"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayRecordsLost
        expr: sum by (job, log) (margay_log_condition{condition="records_lost"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Retention or a trim has deleted records of {{ $labels.log }} that a durable subscription had not read"
          runbook_url: docs/guide/runbook.md#records-were-lost
      - alert: MargayConnectionQuotaReached
        expr: sum by (job, scope) (margay_quota_used_ratio{quota="connections"}) > 0.9999
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Tenant {{ $labels.scope }} has reached its quota of connections"
          runbook_url: docs/guide/runbook.md#a-log-refuses-requests
      - alert: MargayPublishesSlow
        expr: histogram_quantile(0.99, rate(margay_publish_ack_seconds_bucket[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 publish latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#publishes-are-slow
      - alert: MargayDeadLetters
        expr: sum by (job, log, group) (margay_group_dead) > 0 unless on (group) vector(0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} of {{ $labels.log }} has {{ $value }} dead letters"
          runbook_url: docs/guide/runbook.md#a-group-has-dead-letters
      - alert: MargayGroupWithoutWorkers
        # A paused group has no work. A worker behind the gateway is a consumer only during a receive, so
        # acks count as a sign of workers too.
        expr: >-
          max by (job, log, group) (margay_group_oldest_ready_seconds) > 60
          and max by (job, log, group) (margay_group_work) > 0
          unless max by (job, log, group) (margay_group_consumers) > 0
          unless max by (job, log, group) (margay_group_throttled) > 0
          unless max by (job, log, group) (increase(margay_group_acked_total[5m])) > 0
          unless on (job, log) max by (job, log) (margay_log_groups) > 20
          unless on (group) vector(0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} of {{ $labels.log }} has no worker, and a message has waited for {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - alert: MargayGroupsWithoutWorkers
        # This replaces the previous alert for a log with many groups, such as one for each device.
        expr: >-
          count by (job, log) (
            max by (job, log, group) (margay_group_oldest_ready_seconds) > 60
            and max by (job, log, group) (margay_group_work) > 0
            unless max by (job, log, group) (margay_group_consumers) > 0
            unless max by (job, log, group) (margay_group_throttled) > 0
            unless max by (job, log, group) (increase(margay_group_acked_total[5m])) > 0
          )
          and max by (job, log) (margay_log_groups) > 20
          unless on (log) vector(0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.log }} have messages, and no worker"
          runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - alert: MargayGroupStuck
        # A throttle is no excuse if jobs are in flight for most of the time, because hung jobs may fill its slots.
        expr: >-
          max by (job, log, group) (margay_group_oldest_ready_seconds) > 600
          and max by (job, log, group) (margay_group_work) > 0
          and max by (job, log, group) (margay_group_consumers) > 0
          unless (
            max by (job, log, group) (max_over_time(margay_group_throttled[10m])) > 0
            unless max by (job, log, group) (avg_over_time(margay_group_in_flight[10m])) > 0.5
          )
          unless max by (job, log, group) (increase(margay_group_acked_total[10m])) > 0
          unless on (group) vector(0)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The workers of group {{ $labels.group }} of {{ $labels.log }} finish nothing, and a message has waited for {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - alert: MargayGroupFailing
        # Jobs that wait for a retry are not ready, so MargayGroupStuck misses them.
        expr: >-
          sum by (job, log, group) (increase(margay_group_attempts_total[10m])) > 0
          unless max by (job, log, group) (increase(margay_group_acked_total[10m])) > 0
          unless on (group) vector(0)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "Every attempt of group {{ $labels.group }} of {{ $labels.log }} fails"
          runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - alert: MargayQueueWithoutGroup
        expr: sum by (job, log) (margay_queue_without_group) > 0 unless on (log) vector(0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.log }} has {{ $value | humanize }} messages, and no group"
          runbook_url: docs/guide/runbook.md#messages-wait-for-a-worker
      - alert: MargayMessagesLost
        # increase() misses a loss that precedes a series' first sample, as after a change of leader, and
        # one during a gap in scraping.
        expr: >-
          sum by (job, log, group) (
            increase(margay_group_lost_total[15m]) > 0
            or (margay_group_lost_total unless margay_group_lost_total == last_over_time(margay_group_lost_total[1h] offset 15m))
          ) > 0
          unless on (group) vector(0)
        labels: { severity: warning }
        annotations:
          summary: "Retention or a trim has deleted messages of {{ $labels.log }} that group {{ $labels.group }} had not settled"
          runbook_url: docs/guide/runbook.md#messages-were-lost
      - alert: MargaySubscriptionLagging
        expr: sum by (job, log, cursor) (margay_cursor_lag_records) > 100000 unless on (cursor) vector(0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Subscription {{ $labels.cursor }} of {{ $labels.log }} is {{ $value | humanize }} records behind"
          runbook_url: docs/guide/runbook.md#a-subscription-is-lagging
      - alert: MargayProcessorBlocked
        expr: sum by (job, log, processor) (margay_processor_blocked_shards) > 0 unless on (log) vector(0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Processor {{ $labels.processor }} of {{ $labels.log }} is blocked in {{ $value }} of its input's shards"
          runbook_url: docs/guide/runbook.md#a-processor-is-blocked
      - alert: MargayProcessorWithoutMembers
        # Only the input's metrics count. Those of the state share just the processor's name, which is not unique.
        expr: sum by (job, log, processor) (margay_processor_unattended_records) > 0 unless on (log) vector(0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Processor {{ $labels.processor }} has records of {{ $labels.log }} to process, and no running member"
          runbook_url: docs/guide/runbook.md#a-processor-has-no-members
      - alert: MargayKafkaGroupLagging
        # Records in shards without a commit count too, or a consumer that fails on its first record
        # would go unnoticed. Each control plane reports every group.
        expr: >-
          max by (job, log, group) (margay_kafka_group_lag_records + margay_kafka_group_uncommitted_records)
          > 100000 unless on (group) vector(0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Kafka group {{ $labels.group }} of {{ $labels.log }} is up to {{ $value | humanize }} records behind"
          runbook_url: docs/guide/runbook.md#a-subscription-is-lagging
      - alert: MargayStoreUnusable
        expr: margay_tier_store_unusable == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the store of tiered streams"
          runbook_url: docs/guide/runbook.md#the-store-is-not-usable
      - alert: MargayUploadsBehind
        # An old stream that has just been tiered has an old backlog too, but that one shrinks.
        expr: margay_tier_backlog_age_seconds > 1800 and delta(margay_tier_backlog_bytes[15m]) >= 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A segment on {{ $labels.instance }} has awaited its upload for {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#the-store-is-not-usable
      - alert: MargayTieredStreamWarning
        expr: margay_tier_warnings > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports missing or stray objects, or a shard near its limit of objects"
          runbook_url: docs/guide/runbook.md#a-tiered-stream-has-a-warning
      - alert: MargayStandbyBehind
        expr: min by (job, standby) (margay_controlplane_standby_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Standby {{ $labels.standby }} is silent or lagging, and up to {{ $value | humanizeDuration }} behind"
          runbook_url: docs/guide/runbook.md#a-standby-needs-attention
      - alert: MargayStandbyStopped
        expr: max by (job, standby) (margay_controlplane_standby_stopped_shards) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Standby {{ $labels.standby }} no longer follows {{ $value }} shards"
          runbook_url: docs/guide/runbook.md#a-standby-needs-attention
      - alert: MargayReadOnly
        expr: max by (job) (margay_controlplane_read_only) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is still read-only"
          runbook_url: docs/guide/runbook.md#a-site-is-read-only
      - alert: MargayClockSkew
        expr: min by (job, node) (abs(margay_controlplane_broker_clock_skew_seconds)) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.node }} is off by {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#a-clock-is-wrong
      - alert: MargayCertificateExpiring
        expr: >-
          (margay_broker_certificate_expiry_timestamp_seconds or
          margay_controlplane_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/guide/runbook.md#a-certificate-is-expiring
