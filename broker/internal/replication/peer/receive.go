// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// maxQueued bounds the bytes read from one lane that replicas have not processed yet.
	maxQueued = 24 << 20
	// messageOverhead is added to each message's size, for the memory of its decoded form.
	messageOverhead = 256
)

// frameSource is the reading side of a lane.
type frameSource interface {
	ReadHeader() (wire.Header, error)
	ReadBody(dst []byte) error
}

// reader reads one lane, and joins pieces into messages.
type reader struct {
	lane    frameSource
	deliver func(m *replica.Message, done func())
	confirm func(receipt) error // nil unless receipts may arrive
	respond func(wire.Frame)    // nil unless pieces may arrive
	notice  func(overdue)       // nil unless [overdue] notices may arrive
	// supplies maps each shard with an incomplete [replica.Supply] to the time of its last piece.
	supplies *sync.Map

	queued       *semaphore.Weighted
	held         bool        // see [receipt]
	waiting      atomic.Bool // set while it waits for the replicas, and so reads nothing
	partial      map[uint32]*parcel
	partialBytes int
}

// run delivers the lane's messages until the lane fails.
func (r *reader) run(ctx context.Context) error {
	r.queued = semaphore.NewWeighted(maxQueued)
	r.partial = map[uint32]*parcel{}
	for {
		h, err := r.lane.ReadHeader()
		switch {
		case err != nil:
		case h.Type == typePiece && r.respond != nil:
			err = r.readPiece(ctx, int(h.Size))
		default:
			err = r.readWhole(ctx, h)
		}
		if err != nil {
			return err
		}
	}
}

func (r *reader) readWhole(ctx context.Context, h wire.Header) error {
	body := newBuffer(int(h.Size))
	if err := r.lane.ReadBody(*body); err != nil {
		return err
	}
	switch {
	case h.Type == typeReceipt && r.confirm != nil:
		defer freeBuffer(body)
		var got receipt
		if err := got.Parse(*body); err != nil {
			return err
		}
		return r.confirm(got)
	case h.Type == typeStalled && r.confirm != nil:
		return cmp.Or(new(stalled).Parse(*body), errStalled)
	case h.Type == typeOverdue && r.notice != nil:
		defer freeBuffer(body)
		var got overdue
		if err := got.Parse(*body); err != nil {
			return err
		}
		r.notice(got)
		return nil
	}
	return r.decode(ctx, replica.Kind(h.Type-typeHello), body)
}

func (r *reader) readPiece(ctx context.Context, size int) error {
	header := make([]byte, min(size, pieceHeader))
	if err := r.lane.ReadBody(header); err != nil {
		return err
	}
	var p piece
	if err := p.Parse(header); err != nil {
		return err
	}
	var err error
	if p.total == 0 {
		err = r.discard(p.id, size-pieceHeader)
	} else {
		err = r.join(ctx, p, size-pieceHeader)
	}
	if err == nil {
		r.respond(&receipt{held: r.held})
		r.held = false
	}
	return err
}

// discard reads padding, and drops the message with the given id if there is one.
func (r *reader) discard(id uint32, size int) error {
	if m := r.partial[id]; m != nil {
		r.forget(m)
		freeBuffer(m.body)
	}
	padding := newBuffer(size)
	defer freeBuffer(padding)
	return r.lane.ReadBody(*padding)
}

// join reads size more bytes of a message, and delivers the message if that completes it.
func (r *reader) join(ctx context.Context, p piece, size int) error {
	m := r.partial[p.id]
	if m == nil {
		// Incomplete messages have their own bound. If they waited for r.queued, none might ever complete.
		if p.id == 0 || size < fixedSize || p.total > wire.MaxFrame || r.partialBytes+int(p.total) > OutboundBytes {
			return fmt.Errorf("another broker began message %d with %d of %d bytes, while %d bytes were incomplete", p.id, size, p.total, r.partialBytes)
		}
		m = &parcel{id: p.id, kind: p.kind, body: newBuffer(int(p.total))}
		r.partial[p.id] = m
		r.partialBytes += int(p.total)
	}
	body := *m.body
	if p.kind != m.kind || int(p.total) != len(body) || size > len(body)-m.done {
		return fmt.Errorf("a piece from another broker does not fit message %d", p.id)
	}
	if err := r.lane.ReadBody(body[m.done:][:size]); err != nil {
		return err
	}
	m.done += size
	if m.done == len(body) {
		r.forget(m)
		return r.decode(ctx, m.kind, m.body)
	}
	if m.kind == replica.Supply {
		r.supplies.Store(shardOf(body), time.Now())
	}
	return nil
}

func (r *reader) forget(m *parcel) {
	delete(r.partial, m.id)
	r.partialBytes -= len(*m.body)
	if m.kind == replica.Supply {
		r.supplies.Delete(shardOf(*m.body))
	}
}

// shardOf returns the shard that a message's body names.
func shardOf(body []byte) control.ShardRef {
	return control.ShardRef{Log: batch.LogID(body), Shard: le.Uint32(body[16:])}
}

// decode delivers a message once the replicas have capacity for it. It takes ownership of body.
func (r *reader) decode(ctx context.Context, kind replica.Kind, body *[]byte) error {
	f := &frame{Kind: kind}
	if err := f.Parse(*body); err != nil {
		return err
	}
	size := int64(len(*body)) + messageOverhead
	acquired := r.queued.TryAcquire(size)
	if !acquired {
		r.held = true
		r.waiting.Store(true)
		err := r.queued.Acquire(ctx, size)
		r.waiting.Store(false)
		if err != nil {
			return err
		}
	}
	r.deliver((*replica.Message)(f), func() {
		freeBuffer(body)
		r.queued.Release(size)
	})
	return nil
}
