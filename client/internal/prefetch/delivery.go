// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// deliveryCost is the overhead charged per delivery, so that small ones are bounded too.
const deliveryCost = 128

// delivery is a frame of messages, or a part of one. Its messages are decoded one at a time, as the
// application asks for them.
type delivery struct {
	lane   *Lane
	shard  *Shard
	claims settle.Claims
	// at is the arrival time, or when the start was requested. wait is the longest that the claims last from then.
	at      time.Time
	wait    time.Duration
	arrived time.Time
	// first and last are the delivery numbers of the frame's first and last record. They are consecutive.
	first, last uint64

	attempts []wire.MessageAttempt
	expiries []wire.MessageExpiry // those not yet reached
	expires  int64                // expiry of the next record, by the shard's time (us); 0 for never
	batch    batch.Batch
	slice    batch.Slice
	// taken and end are indexes in the frame. The records from taken up to end are still to be started.
	taken, end int
	bytes      int64 // size of the batch or slice; 0 in all parts but the last
	offer      bool  // a suspect that is not accepted yet; see isolation
	suspect    bool  // an offer that was accepted
	throttled  bool  // see [wire.Messages.Throttled]
	// skipped lists the delivery numbers of messages that the application already has, or whose start was refused.
	skipped []uint64

	start    startState
	onDemand bool      // see [wire.Messages.OnDemand]
	neededAt time.Time // when the start was first due; zero before that
	offsets  []uint64  // offsets of the frame's records; nil until a start is requested
}

func (d *delivery) cost() int64 { return d.bytes + deliveryCost }

// unreadable ends the lane, which has delivered records that cannot be decoded.
func (d *delivery) unreadable(err error) { d.lane.shell.Unreadable(d.shard.id, d.first, err) }

// count returns the number of records in the frame.
func (d *delivery) count() int {
	if d.slice != nil {
		return d.slice.Count()
	}
	return d.batch.Count()
}

// left returns the number of records that were not taken.
func (d *delivery) left() int { return d.end - d.taken }

// skips reports whether the record at index must not be passed to the application.
func (d *delivery) skips(index int) bool {
	return len(d.skipped) > 0 && slices.Contains(d.skipped, d.first+uint64(index))
}

// split removes the next n records from d, and returns them as a delivery of their own.
func (d *delivery) split(n int) *delivery {
	front := *d
	front.end = d.taken + n
	front.bytes = 0
	front.skipped = slices.Clone(d.skipped)
	d.taken = front.end
	d.neededAt = time.Time{}
	return &front
}

func (d *delivery) ended(now time.Time) bool { return !d.offer && now.Sub(d.at) >= d.wait }

// attempt returns the attempt number of the record at index.
func (d *delivery) attempt(index int) int {
	for len(d.attempts) > 0 && int(d.attempts[0].Index) < index {
		d.attempts = d.attempts[1:]
	}
	if len(d.attempts) > 0 && int(d.attempts[0].Index) == index {
		return int(d.attempts[0].Attempt)
	}
	return 1
}

// each walks the records that were not taken.
func (d *delivery) each(f func(deliveryID, offset, generation uint64)) error {
	var m batch.Meta
	metas := d.metas()
	for i := range d.end {
		ok, err := metas.Next(&m)
		if err != nil || !ok {
			return err
		}
		if i >= d.taken && !d.skips(i) {
			f(d.first+uint64(i), metas.Offset(), metas.Generation())
		}
	}
	return nil
}

func (d *delivery) metas() *batch.Metas {
	if d.slice != nil {
		return d.slice.Metas()
	}
	return d.batch.Metas()
}

// loadOffsets sets d.offsets, which the parts of a frame share.
func (d *delivery) loadOffsets() error {
	if d.offsets != nil {
		return nil
	}
	var m batch.Meta
	metas := d.metas()
	offsets := make([]uint64, d.count())
	for i := range offsets {
		if _, err := metas.Next(&m); err != nil {
			return err
		}
		offsets[i] = metas.Offset()
	}
	d.offsets = offsets
	return nil
}
