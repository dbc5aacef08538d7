// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// receiptsPerWait is how many receipts a busy lane sends in one ack wait. At the broker, a claim can
	// end that much earlier than [Claim.Deadline].
	receiptsPerWait = 16
)

// transit keeps claims from expiring because of a slow link. While messages arrive, the lane sends
// receipts (see [wire.Receipt]). The broker's responses wait behind those messages, so with each receipt
// the lane also sends the settlements and extensions that would otherwise wait for a response.
type transit struct {
	receiptAt  time.Time // when the last receipt became due
	receiptDue bool
	// fence holds the settlements that were pending after a stall. Messages that arrive before their
	// responses may have expired in the transport's buffers.
	fence []*settle.Flight
}

// Progressed records that bytes of messages have arrived.
func (l *Lane) Progressed(now time.Time) {
	if t := &l.transit; now.Sub(t.receiptAt) >= l.b.ackWait/receiptsPerWait {
		t.receiptAt = now
		t.receiptDue = true
		l.wakeWriter()
	}
}

// arrived records the arrival of d, and reports whether it may be used. If its claims may have expired
// during a stall, it is released.
func (l *Lane) arrived(d *delivery, stall time.Duration) bool {
	d.shard.arrived = d.last
	l.Progressed(d.at)
	stalled := stall >= d.wait
	if d.offer || (!stalled && !l.fenced()) {
		return true
	}
	l.b.release(d)
	if stalled {
		l.transit.fence = slices.DeleteFunc(l.b.book.Flights(nil), func(f *settle.Flight) bool { return f.Shard != d.shard.id })
	}
	return false
}

// fenced reports whether a settlement of the fence awaits its response on this lane.
func (l *Lane) fenced() bool {
	for t := &l.transit; len(t.fence) > 0; t.fence = t.fence[1:] {
		if f := t.fence[0]; !f.Ended() && l.b.shards[f.Shard].lane == l {
			return true
		}
	}
	return false
}

// appendReceipt appends a receipt if one is due, and the settlements that wait for the window.
func (l *Lane) appendReceipt(buf []byte, now time.Time) []byte {
	if !l.transit.receiptDue || l.leaveOut {
		return buf
	}
	l.transit.receiptDue = false
	receipt := wire.Flow{MaxInFlight: l.limit, Capacity: l.capacity.claims, HasCapacity: l.capacity.known}
	for _, s := range l.shards {
		receipt.Begun = append(receipt.Begun, wire.Begun{Shard: s.id | wire.Receipt, HandOut: s.arrived})
		if f := l.b.book.TakeBeyondWindow(s.id, now); f != nil {
			buf = appendSettle(buf, f)
		}
	}
	l.repeatExtensions(now)
	l.repeatStarts(now)
	return wire.AppendFrame(buf, 0, &receipt)
}

// repeatExtensions queues the automatic extensions again if their responses are late. Their handler
// itself requests the next one only after the response.
func (l *Lane) repeatExtensions(now time.Time) {
	for _, asked := range l.asked {
		for _, x := range asked.extensions {
			age := min(now.Sub(x.sent), now.Sub(x.repeatedAt))
			if !x.auto || x.claim.Op != 0 || age < l.b.ackWait/2 {
				continue
			}
			x.repeatedAt = now
			// Not auto: the repetitions end with the response to x, which also gives the handler its result.
			again := &Extension{claim: x.claim, shard: x.shard, forUs: x.forUs, done: func(*code.Error) {}}
			x.shard.extensions = append(x.shard.extensions, again)
		}
	}
}
