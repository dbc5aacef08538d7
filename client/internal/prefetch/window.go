// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"time"
)

// The byte window is how many bytes of messages a consumer may have buffered or on their way. Brokers enforce it
// (see [wire.Flow.ByteLimit]), so nothing is downloaded only to be released for lack of memory.
//
// A message is also released if it waits too long, so the window follows the application's pace:
//
//  1. It starts at firstWindow.
//  2. A delivery that is settled promptly adds its size, up to [Config.Bytes]. That doubles the window each
//     time the buffer turns over, so messages wait at most about twice as long as counts as prompt.
//  3. If messages must be released nevertheless, it closes to one byte. A message is then fetched only when
//     the application asks for one, until step 2 applies again.
const (
	firstWindow = 256 << 10
	// promptPerWait is how many prompt settlements fit in an ack wait, one after another.
	promptPerWait = 8
)

// byteWindow is a consumer's state for the steps above.
type byteWindow struct {
	size int64
	// settled holds the deliveries whose last message was settled since the latest call of widen. Judging them
	// there saves a reading of the clock for each settlement.
	settled []*delivery
}

// noteSettled prepares step 2 when the application settles a message.
func (b *Buffer) noteSettled(c *Claim) {
	if b.bytes.size < b.cfg.Bytes && c.deliveryID == c.from.last {
		b.bytes.settled = append(b.bytes.settled, c.from)
	}
}

// widen applies step 2. It follows each settlement promptly, because that wakes a writer.
func (b *Buffer) widen(now time.Time) {
	w := &b.bytes
	if len(w.settled) == 0 {
		return
	}
	for _, d := range w.settled {
		if now.Sub(d.arrived) < b.ackWait/promptPerWait {
			w.size = min(w.size+d.bytes, b.cfg.Bytes)
		}
	}
	clear(w.settled)
	w.settled = w.settled[:0]
}

// narrow applies step 3 to deliveries that have waited too long.
func (b *Buffer) narrow(old []*delivery) {
	if slices.ContainsFunc(old, func(d *delivery) bool { return d.left() > 0 }) {
		b.bytes.size = 1
	}
}

// windowShare returns the lane's part of the window.
func (l *Lane) windowShare(now time.Time) int64 {
	b := l.b
	window := b.bytes.size
	switch {
	case b.cfg.MaxInFlight <= b.cfg.Concurrency || b.throttled: // each message has a handler waiting for it
		window = b.cfg.Bytes
	case l.expectsRedelivery(now): // those may arrive behind others
		window = b.cfg.Bytes
	}
	return max(window/int64(max(len(b.lanes), 1)), 1)
}

// byteLimit returns the limit for the lane's next Flow. It also reports whether the limit has risen enough
// to send a Flow for that alone.
func (l *Lane) byteLimit(now time.Time) (limit int64, due bool) {
	share := l.windowShare(now)
	limit = l.bytes.received - l.bytes.buffered + share
	return limit, limit-l.bytes.granted >= max(share/4, 1)
}

// grantBytes wakes the writer if the broker should learn of more room.
func (l *Lane) grantBytes(now time.Time) {
	if _, due := l.byteLimit(now); due {
		l.wakeWriter()
	}
}

// laneBytes counts a lane's bytes of batches and slices.
type laneBytes struct {
	received int64
	buffered int64 // received bytes that are still in the consumer's buffer
	granted  int64 // the limit last sent to the broker
}
