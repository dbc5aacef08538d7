// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"time"

	"margay.dev/wire"
)

// A throttled group must deliver only what starts at once. A buffered message takes a slot from an idle worker, and
// starts later than the rate has allowed for (Q26). A broker lets a lane hold the consumer's concurrency, which is
// too much with several brokers, and too little for a loop that collects a batch. The consumer corrects that:
//
//  1. It learns of the throttle from a delivery.
//  2. It sends each broker a capacity: the lane's own messages, plus as many as the application could start now.
//  3. Several brokers may deliver for the same free handler. The consumer releases the surplus as it arrives.
//  4. A broker that is always too late gets a turn; see turn.go.

// capacity is [wire.Flow.Capacity]. The zero value leaves the limit to the broker.
type capacity struct {
	claims uint32
	known  bool
}

// below reports whether c may permit fewer deliveries than the capacity that the broker has.
func (c capacity) below(told capacity) bool {
	return c.known && (!told.known || c.claims < told.claims)
}

// noteThrottle applies step 1.
func (b *Buffer) noteThrottle(throttled bool) {
	b.tellCapacity() // also if the throttle has gone, or a later one would find an obsolete capacity
	b.throttled = throttled
	b.tellCapacity()
}

// tellCapacity must accompany every change of [Lane.startable]. The writers run only after the current call.
func (b *Buffer) tellCapacity() {
	if !b.throttled {
		return
	}
	for _, l := range b.lanes {
		l.wakeWriter()
	}
}

// startable returns how many more messages the application could start now.
func (b *Buffer) startable() int {
	free := max(b.cfg.Concurrency-b.out, b.starts.readers)
	if b.cfg.Bounded { // an abandoned message stays in out, and would stop such a consumer permanently
		free = b.cfg.Concurrency - len(b.running)
	}
	for _, d := range b.queue.deliveries {
		free -= d.left()
	}
	return max(free, 0)
}

// capacityNow applies step 2.
func (l *Lane) capacityNow(now time.Time) capacity {
	b := l.b
	if !b.throttled {
		return capacity{}
	}
	claims := l.wanted()
	if l.expectsRedelivery(now) { // a running handler adopts those
		for _, s := range l.shards {
			claims += len(s.kept)
		}
	}
	if claims == 0 {
		// The broker may have ended some of the lane's claims. It would keep replacing them, only to get each back.
		return capacity{known: true}
	}
	for _, c := range b.running {
		if c.from.lane == l {
			claims++
		}
	}
	for _, d := range b.queue.deliveries {
		if d.lane == l {
			claims += d.left()
		}
	}
	return capacity{claims: uint32(min(claims, wire.MaxInFlight)), known: true}
}

// enqueueStartable buffers as much of a delivery as can start now, and applies step 3 to the rest.
func (b *Buffer) enqueueStartable(d *delivery) {
	keep := d.lane.startable()
	if keep == 0 {
		b.release(d)
		d.lane.noteLoss(d.shard, d.arrived)
		return
	}
	d.lane.noteWin(d.shard)
	if keep += len(d.skipped); keep < d.left() {
		surplus := *d
		surplus.taken += keep
		b.release(&surplus)
		d.end = surplus.taken
	}
	b.queue.put(d)
	b.announce()
}
