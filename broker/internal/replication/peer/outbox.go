// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

const (
	// The smallest piece fits one QUIC packet.
	minPiece, maxPiece = 1100, 512 << 10
	piecesPerWindow    = 6
	// maxWhole is the largest message that is sent in one frame, during which no receipt shows progress.
	maxWhole = 2 << 20
	// maxInFlight stops even the messages that ignore the window, so that the lane refuses no frame.
	maxInFlight = maxWindow + 2<<20
	// progressTimeout is how long after the last sign of progress a transfer counts as moving.
	progressTimeout = 5 * time.Second
)

// outbox shares a data lane among shards. It implements [peersession.Outbox].
//
//  1. A message is written at once if it fits the [window] and none is waiting. On a fast link, most are.
//  2. Otherwise it joins its flow. As receipts arrive, the flows each send a piece, round-robin.
//  3. A small message overtakes the other flows, and so waits only for the bytes in flight.
//
// The messages of one flow stay in order. The outbox is safe for concurrent use, and never blocks.
type outbox struct {
	write func(wire.Frame) // queues a frame on the lane, or ends the session
	// flushed reports whether the lane has written all frames. If not, it calls wake once it has.
	flushed func(wake func()) bool
	began   time.Time

	mu        sync.Mutex
	window    window
	flows     map[flowKey]*flow // those with waiting messages
	order     []*flow           // the same, the next one to send first
	held      int               // whole size of the waiting messages, which bounds the peer's buffers too
	overtaken int               // bytes of batches that have ignored the window since the last piece
	paused    bool              // pieces wait until the lane has written its frames
	lastID    uint32
	drained   func() // to be called once held is down to lowWater
	test      speedTest
	notices   uint32 // number of [overdue] notices since the last receipt
}

// flowKey separates a shard's repair from its replication, which must not wait for it.
type flowKey struct {
	shard  control.ShardRef
	repair bool
}

type flow struct {
	key     flowKey
	waiting []*parcel
}

// parcel is the encoded body of a message that travels in pieces.
type parcel struct {
	id   uint32
	kind replica.Kind
	body *[]byte
	done int // bytes sent or received
}

func newOutbox(write func(wire.Frame), flushed func(wake func()) bool) *outbox {
	return &outbox{write: write, flushed: flushed, began: time.Now(), window: window{rate: initialRate}, flows: map[flowKey]*flow{}}
}

func (o *outbox) now() time.Duration { return time.Since(o.began) }

// send queues a copy of m, and reports false if the outbox is full.
func (o *outbox) send(m *replica.Message) bool {
	f, key := frameOf(m), flowKey{m.Shard, repair.Handles(m.Kind)}
	size := f.Size()
	o.mu.Lock()
	defer o.mu.Unlock()
	now, w := o.now(), &o.window
	w.age(now)
	o.timeTrip(now)
	limit := w.limit()
	switch {
	case o.flows[key] != nil || size > maxWhole || w.inFlight() > maxInFlight:
		return o.enqueue(now, key, m.Kind, f)
	case len(m.Batches) == 0: // elections wait for no budget
	case o.paused && size > minTimed:
		return o.enqueue(now, key, m.Kind, f)
	case len(o.order) == 0 && w.inFlight()+size <= limit:
	case o.overtaken+size <= min(limit/2, peersession.SmallAppend): // without a budget, many would starve the flows
		o.overtaken += size
	default:
		return o.enqueue(now, key, m.Kind, f)
	}
	o.writeFrame(now, f)
	if w.sent-w.asked >= int64(min(limit/3, maxWhole)) {
		o.writePiece(now, &piece{})
	}
	return true
}

func (o *outbox) enqueue(now time.Duration, key flowKey, kind replica.Kind, f wire.Frame) bool {
	size, bound := f.Size(), lowWater+wire.MaxFrame
	if (size <= fixedSize+peersession.SmallAppend && o.flows[key] == nil) || kind != replica.Append {
		bound = OutboundBytes // a reserve that an import cannot fill
	}
	if o.held+size > bound {
		return false
	}
	o.held += size
	o.lastID = max(o.lastID+1, 1)
	p := &parcel{id: o.lastID, kind: kind, body: newBuffer(size)}
	f.Append((*p.body)[:0])
	if o.flows[key] == nil {
		o.flows[key] = &flow{key: key}
		o.order = append(o.order, o.flows[key])
	}
	o.flows[key].waiting = append(o.flows[key].waiting, p)
	o.fill(now)
	return true
}

func (o *outbox) writeFrame(now time.Duration, f wire.Frame) {
	o.write(f)
	o.window.wrote(now, wire.HeaderSize+f.Size())
}

func (o *outbox) writePiece(now time.Duration, p *piece) {
	o.writeFrame(now, p)
	o.window.await(now, len(p.data) == 0)
}

// timeTrip measures the round trip if that is due and the lane has drained.
func (o *outbox) timeTrip(now time.Duration) {
	if w := &o.window; now >= w.tripDue && (len(w.awaited) == 0 || w.drainExpired()) {
		o.writePiece(now, &piece{})
		// If data shared its TLS record, the piece could be read only after that data had arrived.
		o.paused = !o.flushed(o.resume)
	}
}

func (o *outbox) resume() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.paused = false
	o.fill(o.now())
}

// fill writes pieces until the window is full. If any remain, a receipt is due, which calls it again.
func (o *outbox) fill(now time.Duration) {
	w := &o.window
	if now >= w.tripDue && (len(o.order) > 0 || o.test.running) {
		w.waitForDrain()
	}
	o.timeTrip(now)
	limit := w.limit()
	size := min(max(limit/piecesPerWindow, minPiece), maxPiece)
	// The piece that exceeds the limit is what finds a higher rate. A thin link that is already queueing has
	// no space for it. Two pieces may always be in flight, or the link would idle until each receipt.
	if size == minPiece && w.congested {
		limit = max(limit-size, 2*size)
	}
	for !o.paused && now < w.tripDue && (w.inFlight() < limit || len(w.awaited) == 0) {
		o.overtaken = 0
		switch {
		case len(o.order) > 0:
			o.serveFlow(now, size)
		case o.test.running:
			o.writePiece(now, &piece{data: make([]byte, size)})
		default:
			return
		}
	}
}

// serveFlow sends about size bytes of the first flow, and moves that flow to the end.
func (o *outbox) serveFlow(now time.Duration, size int) {
	f := o.order[0]
	o.order = o.order[1:]
	for sent := 0; sent < size && len(f.waiting) > 0; {
		p := f.waiting[0]
		body := *p.body
		data := body[p.done:min(p.done+size, len(body))]
		o.writePiece(now, &piece{id: p.id, total: uint32(len(body)), kind: p.kind, data: data})
		sent += len(data)
		p.done += len(data)
		if p.done == len(body) {
			f.waiting = f.waiting[1:]
			o.release(p)
		}
	}
	if len(f.waiting) > 0 {
		o.order = append(o.order, f)
	} else {
		delete(o.flows, f.key)
	}
}

func (o *outbox) release(p *parcel) {
	o.held -= len(*p.body)
	freeBuffer(p.body)
	p.body = nil
}

// confirm handles a receipt.
func (o *outbox) confirm(r receipt) error {
	o.mu.Lock()
	if len(o.window.awaited) == 0 {
		o.mu.Unlock()
		return errors.New("the other broker sent a receipt for no piece")
	}
	now := o.now()
	o.notices = 0
	o.test.note(o.window.confirm(now), r)
	o.fill(now)
	var wake func()
	if o.held <= lowWater {
		wake, o.drained = o.drained, nil
	}
	o.mu.Unlock()
	if wake != nil { // it takes the cluster's lock, whose holders call the outbox
		wake()
	}
	return nil
}

func (o *outbox) hasCapacity(wake func()) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.held > lowWater {
		o.drained = wake
	}
	return o.held <= lowWater
}

func (o *outbox) Backlog(shard control.ShardRef) (waits, moving bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.now()
	// If the link has just become slow, the lane itself holds a backlog, which may be any shard's.
	waits = o.flows[flowKey{shard: shard}] != nil || o.window.overdue(now) > time.Second
	return waits, now-o.window.deliveredAt < progressTimeout
}

// carries reports whether the link makes progress, and may be what the shard waits for.
func (o *outbox) carries(shard control.ShardRef) bool {
	waits, moving := o.Backlog(shard)
	o.mu.Lock()
	defer o.mu.Unlock()
	// While the outbox is this full, leaders wait for their grants with no flow in it.
	return moving && (waits || o.held > lowWater)
}

func (o *outbox) DiscardAppends(shard control.ShardRef) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f := o.flows[flowKey{shard: shard}]
	if f == nil {
		return
	}
	isAppend := func(p *parcel) bool { return p.kind == replica.Append }
	for _, p := range f.waiting {
		if !isAppend(p) {
			continue
		}
		if p.done > 0 {
			o.writePiece(o.now(), &piece{id: p.id})
		}
		o.release(p)
	}
	f.waiting = slices.DeleteFunc(f.waiting, isAppend) // serveFlow removes an empty flow
}

// shardChanges detects whether several shards use a link. If so, their messages share writes. A lone
// shard has nothing to wait for, and writes at once.
type shardChanges struct{ last atomic.Uint64 }

// note records a message, and reports whether the previous one was for another shard.
func (c *shardChanges) note(m *replica.Message) bool {
	if m.Kind == replica.Ping || m.Kind == replica.Pong {
		return false
	}
	id := le.Uint64(m.Shard.Log[8:]) + uint64(m.Shard.Shard) // a collision only skips the gathering
	return c.last.Swap(id) != id
}
