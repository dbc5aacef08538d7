// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"slices"
	"time"
)

// A claim begins when its message is assigned, and a slow link may take longer than the ack wait to
// deliver it. Four rules keep that from failing the attempt:
//
//  1. While the lane makes progress, the ack wait of the messages that have not arrived restarts. The
//     evidence is a finished write, or a consumer's receipt. Only a receipt covers the transport's
//     buffers and the middle of a frame, and the Kafka listener sends none.
//  2. Without progress nothing restarts, so the claims of a consumer that stops reading expire.
//  3. If a message stays unwritten for half of its ack wait, all unwritten ones are released and the
//     lane takes fewer. So no expired claim is sent, and a slow consumer keeps no work from others.
//  4. While a frame from the consumer arrives slowly but steadily, as one with large replies may, no claim
//     expires. Their settlements and extensions are in that frame, or wait behind it.

// renewalsPerWait limits the renewals from each kind of evidence in one ack wait, and so their memory.
const renewalsPerWait = 32

// renewal records that some deliveries were in flight while the lane made progress.
type renewal struct {
	after, last uint64    // the delivery numbers are above after, and at most last
	until       time.Time // one ack wait later
}

// renew restarts the ack wait of the deliveries above after. Lane.mu must be held.
func (m *member) renew(after uint64, now time.Time) {
	if after >= m.assigned {
		return
	}
	m.renewals = slices.DeleteFunc(m.renewals, func(r renewal) bool { return !r.until.After(now) })
	m.renewals = append(m.renewals, renewal{after: after, last: m.assigned, until: now.Add(m.ackWait)})
}

// Remaining implements [group.Transit].
func (m *member) Remaining(deliveryID uint64) int64 {
	m.lane.mu.Lock()
	defer m.lane.mu.Unlock()
	for _, r := range slices.Backward(m.renewals) {
		if r.after < deliveryID && deliveryID <= r.last {
			return max(time.Until(r.until).Microseconds(), 0)
		}
	}
	return 0
}

// slowFrame is the time after which a consumer's frame counts as slow. It is half of the shortest ack wait.
const slowFrame = 50 * time.Millisecond

// Arriving records progress with a frame from the consumer, whose header arrived at began.
func (l *Lane) Arriving(began time.Time) {
	if now := time.Now(); now.Sub(began) >= slowFrame {
		l.mu.Lock()
		l.uploadedAt = now
		l.mu.Unlock()
	}
}

// Uploading implements [group.Transit].
func (m *member) Uploading() int64 {
	m.lane.mu.Lock()
	defer m.lane.mu.Unlock()
	if m.lane.uploadedAt.IsZero() {
		return 0
	}
	return max(time.Until(m.lane.uploadedAt.Add(m.ackWait)).Microseconds(), 0)
}

// receipt records that the consumer is receiving, and has the deliveries up to arrived. Lane.mu must be
// held.
func (m *member) receipt(arrived uint64) {
	if now := time.Now(); now.Sub(m.receiptAt) >= m.ackWait/renewalsPerWait {
		m.receiptAt = now
		m.renew(arrived, now)
	}
}

// wrote records that a frame of h was written, which began with the delivery number first.
func (l *Lane) wrote(h *delivery, first uint64) {
	if time.Since(l.renewedAt) < h.ackWait/renewalsPerWait {
		return
	}
	l.renewedAt = time.Now()
	l.mu.Lock()
	for _, m := range l.members {
		after := m.delivered
		if m == h.m {
			after = first - 1
		}
		m.renew(after, l.renewedAt)
	}
	l.mu.Unlock()
	if h.waited() < h.ackWait/renewalsPerWait {
		l.pool.widen()
	}
}

// waited returns how long ago the lane got h.
func (h *delivery) waited() time.Duration {
	return time.Duration(h.m.shard.Now()-h.taken) * time.Microsecond
}

// ages reports whether the ack wait applies to h. A notice has no claims, and an offer's ack wait begins
// when it is accepted.
func (h *delivery) ages() bool { return len(h.Items) > 0 && !h.Offer }

// stale reports whether h has waited too long to be written.
func (h *delivery) stale() bool { return h.ages() && h.waited() > h.ackWait/2 }
