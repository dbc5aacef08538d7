// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/wire"
)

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
