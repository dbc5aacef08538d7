// SPDX-License-Identifier: Apache-2.0

package client

import (
	"io"
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// messageBuffer holds prefetched deliveries in arrival order. Consumer.mu guards it.
type messageBuffer struct {
	queue []*delivery
	bytes int64
	// full pauses the deliveries of older brokers until half the buffer is free. unread pauses all
	// until the application reads again, after messages were released because it stopped.
	full, unread bool
	read         time.Time // when a message was taken last

	unrequested int // deliveries whose start has not been requested

	// The decoding state of the frame that was read last.
	opened  frameID // zero if there is none
	decoded int     // records read from it
	records batch.Reader
	sliced  batch.SliceReader
}

// frameID identifies the frame that a delivery is a part of.
type frameID struct {
	lane  *consumeLane
	shard *consumeShard
	first uint64
}

func (d *delivery) frame() frameID { return frameID{d.lane, d.shard, d.first} }

func (b *messageBuffer) put(d *delivery) { b.insert(len(b.queue), d) }

func (b *messageBuffer) insert(i int, d *delivery) {
	b.queue = slices.Insert(b.queue, i, d)
	b.bytes += d.bytes + entryCost
	d.lane.bytes.buffered += d.bytes
	if d.start == startUnrequested {
		b.unrequested++
	}
}

// uncount subtracts a delivery that leaves the buffer.
func (b *messageBuffer) uncount(d *delivery) {
	b.bytes -= d.bytes + entryCost
	d.lane.bytes.buffered -= d.bytes
	if d.start == startUnrequested {
		b.unrequested--
	}
	if d.end == d.count() && b.opened == d.frame() { // the other parts precede it
		b.shut()
	}
}

// remove removes the delivery at index i.
func (b *messageBuffer) remove(i int) {
	b.uncount(b.queue[i])
	if i > 0 {
		b.queue = slices.Delete(b.queue, i, i+1)
		return
	}
	b.queue[0] = nil
	if b.queue = b.queue[1:]; len(b.queue) == 0 {
		b.queue = nil
	}
}

// shut lets go of the frame that was read last.
func (b *messageBuffer) shut() {
	b.opened = frameID{}
	b.records.Reset(nil)
	b.sliced.Reset(nil)
}

// next reads the next record of d, and returns its offset.
func (b *messageBuffer) next(d *delivery, rec *batch.Record) (offset uint64, err error) {
	if b.opened != d.frame() || b.decoded > d.taken {
		b.opened, b.decoded = d.frame(), 0
		if d.slice != nil {
			b.sliced.Reset(d.slice)
		} else {
			b.records.Reset(d.batch)
		}
	}
	for ; b.decoded <= d.taken; b.decoded++ {
		var ok bool
		if d.slice != nil {
			ok, err = b.sliced.Next(rec)
		} else {
			ok, err = b.records.Next(rec)
		}
		if err != nil {
			return 0, err
		}
		if !ok {
			return 0, io.ErrUnexpectedEOF
		}
	}
	if d.slice != nil {
		return b.sliced.Offset(), nil
	}
	return b.records.Offset(), nil
}

// drop removes and returns the matching deliveries.
func (b *messageBuffer) drop(match func(d *delivery) bool) (dropped []*delivery) {
	b.queue = slices.DeleteFunc(b.queue, func(d *delivery) bool {
		if !match(d) {
			return false
		}
		b.uncount(d)
		dropped = append(dropped, d)
		return true
	})
	return dropped
}

// empty removes and returns all deliveries.
func (b *messageBuffer) empty() []*delivery {
	return b.drop(func(*delivery) bool { return true })
}

// before removes and returns the deliveries whose claims began before at.
func (b *messageBuffer) before(at time.Time) []*delivery {
	return b.drop(func(d *delivery) bool { return d.at.Before(at) })
}

// pull removes and returns the next buffered message, or nil if there is none.
func (g *Consumer) pull(now time.Time) (*Message, *Error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return nil, g.err
	}
	if g.draining {
		wait.Signal(g.ready) // wake other readers
		return nil, errClosed("the consumer of " + g.q.name)
	}
	b := &g.buffer
	b.read = now
	if b.unread {
		b.unread = false
		g.wakeWriters()
	}
	if g.book.Pending() >= maxSettling {
		return nil, nil
	}
	for {
		i := g.front(now)
		if i < 0 {
			return nil, nil
		}
		d := b.queue[i]
		if d.left() == 0 { // only now, so that a narrow window fetches nothing before the application asks
			g.remove(i)
			continue
		}
		if d.ended(now) {
			g.release([]*delivery{d})
			g.remove(i)
			continue
		}
		if !g.mayTake(d, now) {
			return nil, nil
		}
		m, err := g.take(d, now)
		if err != nil {
			d.unreadable(err)
			g.remove(i)
		}
		if m == nil {
			continue
		}
		g.noteStart(m, now)
		if g.hasSurplus() {
			wait.Signal(g.resweep)
		}
		if len(b.queue) > 0 {
			wait.Signal(g.ready) // for another reader
		}
		return m, nil
	}
}

// take takes the next record of d. It returns nil if the application must not receive that one.
func (g *Consumer) take(d *delivery, now time.Time) (*Message, error) {
	var rec batch.Record
	offset, err := g.buffer.next(d, &rec)
	if err != nil {
		return nil, err
	}
	deliveryID := d.first + uint64(d.taken)
	var m *Message
	switch {
	case d.skips(d.taken):
		d.reportStart(deliveryID)
	case d.expired(&rec, now):
		// It expired while prefetched. The broker settles it as expired once it is released.
		g.book.Add(d.claims, settle.Token{HandOut: deliveryID, Offset: offset, Op: wire.SettleRelease})
		d.lane.settled()
	default:
		m = newMessage(g, d, &rec, offset)
		g.out++
		g.started.add(m)
		g.wakeIsolation()
		d.reportStart(deliveryID)
	}
	d.taken++
	return m, nil
}

// remove removes the delivery at index i, and resumes deliveries if enough of the buffer is free.
func (g *Consumer) remove(i int) {
	b := &g.buffer
	l := b.queue[i].lane
	b.remove(i)
	l.grantBytes()
	if b.full && b.bytes <= g.cfg.buffer/2 {
		b.full = false
		g.wakeWriters()
	}
}

// unreadable ends a lane that delivered unreadable records.
func (d *delivery) unreadable(err error) {
	g := d.lane.g
	g.c.cfg.logger.Warn("failed to decode messages", "queue", g.q.name, "shard", d.claims.Shard, "error", err)
	d.lane.fail(code.New(code.CorruptBatch, "decode messages of shard %d from delivery %d: %w", d.claims.Shard, d.first, err))
}

// enqueue buffers a delivery, or releases it if it cannot be used. The caller holds mu.
func (g *Consumer) enqueue(d *delivery) {
	b := &g.buffer
	switch {
	case d.shard.lane != d.lane || d.lane.leaving: // the lane is ending, which releases its messages
		return
	case g.adoptClaims(d): // and nothing else is in it
		return
	case g.draining || b.unread || g.isolation.suspect != nil:
		g.release([]*delivery{d})
		return
	case d.offer && g.cfg.onDeclined != nil:
		g.release([]*delivery{d})
		g.callbacks.notify(g.cfg.onDeclined)
		return
	case d.offer:
		g.beginIsolation(d)
		return
	case !d.lane.prefetch && len(b.queue) > 0 && b.bytes+d.bytes+entryCost > g.cfg.buffer:
		// An older broker knows no window. Keep reading the lane, because it also carries the responses to settlements.
		if !b.full {
			b.full = true
			g.wakeWriters()
		}
		g.release([]*delivery{d})
		return
	}
	b.put(d)
	if g.hasSurplus() {
		wait.Signal(g.resweep)
	}
	wait.Signal(g.ready)
}

// release releases the messages that the application has not received. They are redelivered at
// once, and no attempt is counted. The caller holds mu.
//
// That includes claims that seem to have ended. They last longer if the broker has stalled, and may
// count as started.
func (g *Consumer) release(ds []*delivery) {
	for _, d := range ds {
		if d.shard.lane != d.lane {
			continue
		}
		err := d.each(func(deliveryID, offset, _ uint64) {
			g.book.Add(d.claims, settle.Token{HandOut: deliveryID, Offset: offset, Op: wire.SettleRelease})
		})
		if err != nil {
			d.unreadable(err)
		}
		d.lane.settled()
	}
}
