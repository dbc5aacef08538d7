// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/cache"
	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/stream"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// outcome is how a publish ended.
type outcome uint8

const (
	stored outcome = iota
	duplicate
	refused
	fatal
	unknown
	outcomes
)

var outcomeNames = [outcomes]string{"stored", "duplicate", "refused", "fatal", "unknown"}

// outcomeOf maps an error's class to an outcome.
func outcomeOf(err error) outcome {
	switch code.From(err).Class {
	case code.ClassRefused:
		return refused
	case code.ClassFatal:
		return fatal
	default:
		return unknown
	}
}

// outcomeOfFate returns the outcome of a record that has lost in an independent batch.
func outcomeOfFate(fate batch.Fate) outcome {
	switch fate {
	case batch.FateDuplicate:
		return duplicate
	case batch.FateForgotten:
		return unknown
	default:
		return fatal
	}
}

// The reasons for closing or refusing a connection.
const (
	overTotal = iota
	overAddress
)

const (
	endProtocol = iota
	endSilent
	endExpired
	endRevoked
	endAdministrator
	endAbandoned
)

const (
	readGet = iota
	readList
	readCount
)

const (
	tokenValid = iota
	tokenInvalid
	tokenEarly
)

type metrics struct {
	connections, subscriptions prometheus.Gauge
	refused, ended, tokens     []prometheus.Counter
	errors                     []prometheus.Counter // by code

	publishes, records, bytes []prometheus.Counter // by outcome
	userRecords, userBytes    prometheus.Counter
	forwarded                 prometheus.Counter
	ack                       prometheus.Histogram
	reads                     []prometheus.Counter // by kind
	read                      prometheus.Counter
	stream                    stream.Stats
	watches                   cache.Stats
	queues                    queue.Stats

	mu    sync.Mutex
	live  map[*stream.Subscription]struct{}
	lanes map[*queue.Lane]struct{} // the open consume lanes
}

func newMetrics(s *Server) *metrics {
	on := meter.On(s.cfg.Registerer)
	on.GaugeFunc("margay_memory_full", "1 while publishes are refused because the node is close to limits.memory.", func() float64 {
		if s.cfg.Memory.AdmitPublish() != nil {
			return 1
		}
		return 0
	})
	m := &metrics{
		connections:   on.Gauge("margay_connections", "Client connections being served."),
		subscriptions: on.Gauge("margay_subscriptions", "Subscriptions being served."),
		refused:       on.Counters("margay_connections_refused_total", "Connections refused at the total or per-address limit.", "limit", "total", "address"),
		ended: on.Counters("margay_connections_ended_total", "Connections closed by the broker for a protocol error, an authentication timeout, an expired or revoked token, silence after a stall of the broker, or at an administrator's request.",
			"reason", "protocol", "no_token", "token_expired", "token_revoked", "administrator", "abandoned"),
		tokens: on.Counters("margay_token_verifications_total", "Token verifications by result; early means that the broker had no signing keys yet.",
			"result", "valid", "invalid", "early"),
		publishes:   on.Counters("margay_publishes_total", "Published batches, by result.", "result", outcomeNames[:]...),
		records:     on.Counters("margay_publish_records_total", "Records in published batches that reached their shard, by result.", "result", outcomeNames[:]...),
		bytes:       on.Counters("margay_publish_bytes_total", "Bytes of published batches as received, by result.", "result", outcomeNames[:]...),
		userRecords: on.Counter("margay_publish_user_records_total", "Records stored in users' logs. Kafka's offset commits and other records of system logs do not count."),
		userBytes:   on.Counter("margay_publish_user_bytes_total", "Bytes of the batches in margay_publish_user_records_total, as received."),
		forwarded:   on.Counter("margay_publishes_forwarded_total", "Publishes forwarded to the leader for clients that cannot route or cannot reach it."),
		ack: on.Histogram("margay_publish_ack_seconds", "Time from receiving a publish to acknowledging it.",
			prometheus.ExponentialBuckets(100e-6, 2, 18)),
		reads: on.Counters("margay_cache_reads_total", "Successful cache reads, by kind.", "kind", "get", "list", "count"),
		read:  on.Counter("margay_cache_read_entries_total", "Entries returned by cache reads."),
		live:  map[*stream.Subscription]struct{}{},
		lanes: map[*queue.Lane]struct{}{},
	}
	var names []string
	for c := code.Internal; c.Known(); c++ {
		names = append(names, c.Error())
	}
	m.errors = on.Counters("margay_errors_total", "Errors returned to clients, by code.", "code", names...)
	m.outMetrics(on)
	m.watchMetrics(on)
	m.queueMetrics(on)
	on.GaugeFunc("margay_inflight_bytes", "Bytes of publishes awaiting a response.", func() float64 { return float64(s.held.Load()) })
	on.GaugeFunc("margay_inflight_limit_bytes", "Limit on bytes of publishes awaiting a response; at the limit, the broker stops reading publishes.", func() float64 { return float64(s.cfg.InFlightBroker) })
	return m
}

// outMetrics registers the subscription metrics.
func (m *metrics) outMetrics(on meter.Set) {
	st := &m.stream
	on.CounterFunc("margay_deliveries_total", "Frames of records sent to subscriptions.", st.Deliveries.Load)
	on.CounterFunc("margay_delivery_records_total", "Records sent to subscriptions.", st.Records.Load)
	on.CounterFunc("margay_delivery_bytes_total", "Bytes of records sent to subscriptions.", st.Bytes.Load)
	on.CounterFunc("margay_catch_ups_total", "Times that a subscription's queue overflowed and it continued from the log.", st.CatchUps.Load)
	on.CounterFunc("margay_slow_consumers_total", "Subscriptions that were ended because their queue was full.", st.SlowConsumers.Load)
	reasons := make([]string, stream.GapReasons)
	for i := range reasons {
		reasons[i] = wire.GapReason(i + 1).String()
	}
	on.CounterFuncs("margay_gaps_total", "Gaps reported to subscriptions, by reason.", "reason", func(i int) uint64 { return st.Gaps[i].Load() }, reasons...)
	on.CounterFuncs("margay_gap_records_total", "Records that subscriptions missed in gaps, by reason.", "reason", func(i int) uint64 { return st.Lost[i].Load() }, reasons...)
	on.GaugeFunc("margay_subscription_queue_records", "Records waiting in subscription queues.", func() float64 {
		n, _ := m.queued()
		return float64(n)
	})
	on.GaugeFunc("margay_subscription_queue_bytes", "Bytes waiting in subscription queues; a shared record counts once per queue.", func() float64 {
		_, n := m.queued()
		return float64(n)
	})
}

// watchMetrics registers the watch metrics. Live changes count as subscription deliveries.
func (m *metrics) watchMetrics(on meter.Set) {
	st := &m.watches
	on.GaugeFunc("margay_watches", "Watches being served.", func() float64 { return float64(st.Watches.Load()) })
	on.GaugeFunc("margay_watch_feeds", "Active watch feeds: one per watch lane and shard.", func() float64 { return float64(st.Feeds.Load()) })
	on.CounterFunc("margay_watch_entries_total", "Entries of snapshots and history sent to watches.", st.Entries.Load)
	on.CounterFunc("margay_watch_snapshots_total", "Snapshots sent to watches.", st.Snapshots.Load)
	on.CounterFunc("margay_watch_resets_total", "Snapshots sent because a watch's offset was no longer in the log.", st.Resets.Load)
	on.CounterFunc("margay_watch_histories_total", "Log scans for watches that start at an offset; watches that start together share one.", st.Histories.Load)
}

// watch counts a subscription until the function it returns is called.
func (m *metrics) watch(s *stream.Subscription) (forget func()) {
	s.CountIn(&m.stream)
	m.mu.Lock()
	m.live[s] = struct{}{}
	m.mu.Unlock()
	return func() {
		m.mu.Lock()
		delete(m.live, s)
		m.mu.Unlock()
	}
}

// queued sums the queue depths at scrape time, because a running total could drift.
func (m *metrics) queued() (records, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for s := range m.live {
		r, b := s.Depth()
		records, bytes = records+r, bytes+b
	}
	return records, bytes
}

// error counts an error returned to a client.
func (m *metrics) error(c code.Code) {
	if i := int(c) - 1; i >= 0 && i < len(m.errors) {
		m.errors[i].Inc()
	}
}

// published counts a completed publish. began is zero if the publish did not reach its shard.
func (m *metrics) published(o outcome, records, bytes int, began time.Time) {
	m.publishes[o].Inc()
	m.records[o].Add(float64(records))
	m.bytes[o].Add(float64(bytes))
	if o == stored && !began.IsZero() {
		m.ack.Observe(time.Since(began).Seconds())
	}
}

// countRead counts a request for the newest records of keys.
func (m *metrics) countRead(kind, entries int) {
	m.reads[kind].Inc()
	m.read.Add(float64(entries))
}

// queueMetrics registers the consumer metrics.
func (m *metrics) queueMetrics(on meter.Set) {
	st := &m.queues
	on.GaugeFunc("margay_consumers", "Connected consumers, counted once per lane.", func() float64 { return float64(st.Lanes.Load()) })
	on.CounterFunc("margay_consume_messages_total", "Messages sent to consumers.", st.Messages.Load)
	on.CounterFunc("margay_consume_frames_total", "Frames of messages sent to consumers.", st.Frames.Load)
	on.CounterFunc("margay_consume_bytes_total", "Bytes of messages sent to consumers.", st.Bytes.Load)
	on.CounterFunc("margay_consume_unreadable_total", "Messages that could not be read for delivery; they are released, or rejected if they cannot be decompressed.", st.Unreadable.Load)
	ops := []wire.SettleOp{wire.SettleAck, wire.SettleNack, wire.SettleReject, wire.SettleRelease, wire.SettlePostpone, wire.SettleErrorReply}
	on.CounterFuncs("margay_settle_requests_total", "Settlements requested by consumers, by operation.", "op", func(i int) uint64 {
		return st.Requested(ops[i]).Load()
	}, "ack", "nack", "reject", "release", "postpone", "error_reply")
	on.CounterFunc("margay_settle_refused_total", "Settlements refused because the consumer no longer held the claim.", st.Refused.Load)
	st.Waited = on.Histogram("margay_consume_wait_seconds", "Time from a message becoming ready until its delivery, sampled once per delivery batch.",
		prometheus.ExponentialBuckets(1e-3, 4, 12))
	st.Worked = on.Histogram("margay_consume_work_seconds", "Time from a message's delivery until its settlement, sampled.",
		prometheus.ExponentialBuckets(1e-3, 4, 12))
	on.GaugeFunc("margay_consume_out", "Unsettled messages assigned to consumers.", func() float64 {
		n, _ := m.consumed()
		return float64(n)
	})
	on.GaugeFunc("margay_consume_unsent", "Messages assigned to consumers but not yet sent.", func() float64 {
		_, n := m.consumed()
		return float64(n)
	})
}

// consumes counts a lane until the function it returns is called.
func (m *metrics) consumes(q *queue.Lane) (forget func()) {
	m.mu.Lock()
	m.lanes[q] = struct{}{}
	m.mu.Unlock()
	return func() {
		m.mu.Lock()
		delete(m.lanes, q)
		m.mu.Unlock()
	}
}

// consumed sums the lanes' depths at scrape time.
func (m *metrics) consumed() (out, unsent int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for q := range m.lanes {
		o, u := q.Depth()
		out, unsent = out+o, unsent+u
	}
	return out, unsent
}
