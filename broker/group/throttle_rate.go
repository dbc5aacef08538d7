// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"
	"time"

	"margay.dev/wire/batch"
)

const (
	// rateSlack is how early a delivery may be (ns). A high rate thus needs no timer for each message.
	rateSlack = int64(10 * time.Millisecond)
	// maxRateSpan bounds intervals and bursts (ns), so that adding them to a time cannot overflow.
	maxRateSpan = int64(50 * 365 * 24 * time.Hour)

	nanosPerMicro = int64(time.Microsecond)
)

// rate spaces deliveries evenly, by the generic cell rate algorithm. It counts in nanoseconds, because whole
// microseconds would round a high rate down by up to half. The zero value limits nothing.
type rate struct {
	interval  int64 // time that one delivery uses up
	tolerance int64 // time that the rest of a burst uses up
}

// bucket is the state of a [rate] for one group or key.
type bucket struct {
	fullAt int64  // when the counted deliveries have been paid for (ns)
	latest uint64 // number of the delivery that may be refunded
}

// newRate returns a shard's part of a rate.
func newRate(l batch.ThrottleLimits, part share) rate {
	if l.Rate == 0 {
		return rate{}
	}
	nanos := math.Ceil(float64(l.Period) * float64(nanosPerMicro) * float64(max(part.count, 1)) / float64(l.Rate))
	interval := int64(min(max(nanos, 1), float64(maxRateSpan)))
	burst := int64(part.of(max(l.Burst, 1)))
	return rate{interval: interval, tolerance: min(burst-1, maxRateSpan/interval) * interval}
}

// permits returns how many deliveries may be made at the given time (us).
func (r rate) permits(b bucket, now int64) int {
	if r.interval == 0 {
		return math.MaxInt32
	}
	spare := r.tolerance + rateSlack - b.debt(now)
	if spare < 0 {
		return 0
	}
	return int(min(spare/r.interval+1, math.MaxInt32))
}

// readyAt returns when to make the next delivery (us), if none is permitted now. Half of the slack collects
// deliveries for one timer, and the other half keeps a late timer from lowering the rate.
func (r rate) readyAt(b bucket) int64 { return (b.fullAt - r.tolerance - rateSlack/2) / nanosPerMicro }

// debt returns the time that the counted deliveries still use up at the given time (ns).
func (b *bucket) debt(now int64) int64 { return max(b.fullAt-now*nanosPerMicro, 0) }

// take counts a delivery.
func (b *bucket) take(r rate, now int64, deliveryID uint64) {
	b.fullAt = now*nanosPerMicro + b.debt(now) + r.interval
	b.latest = deliveryID
}

// refund undoes the latest take. The time of an earlier delivery may have passed unused, so refunding it could
// permit two starts in one interval (Q26).
func (b *bucket) refund(r rate, deliveryID uint64) {
	if deliveryID == b.latest {
		b.fullAt -= r.interval
		b.latest-- // the deliveries of one step are released in reverse
	}
}

// convert restates the debt in a new rate, so that a change applies from the next delivery.
func (b *bucket) convert(from, to rate, now int64) {
	if from == to {
		return
	}
	var debt float64
	if from.interval != 0 {
		debt = float64(b.debt(now)) / float64(from.interval) * float64(to.interval)
	}
	*b = bucket{fullAt: now*nanosPerMicro + int64(min(debt, float64(to.tolerance+to.interval)))}
}

func (b *bucket) postpone(jump int64) { b.fullAt += jump * nanosPerMicro }
