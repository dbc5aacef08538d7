// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/order"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// flight is one batch, from its first record until its outcome is known. The futures of its records
// all point to it, so they need no allocation.
type flight struct {
	item item // the batch's position in the lane's order
	// lane changes only if the batch leaves an unavailable shard.
	lane atomic.Pointer[lane]
	mobility
	// builder holds the records until the batch is first written, encoded its bytes from then on.
	builder *batch.Builder
	encoded batch.Batch
	count   int
	// charged is the batch's share of the client's memory budget.
	charged int64
	keyless bool // holds a keyless record, so the next such batch goes to another shard
	// conditions of its records, all of which must hold.
	conditions []wire.Condition
	// derives lists the records whose values the leader computes, and sums the results of
	// increments.
	derives []wire.Derive
	sums    []int64
	// alone marks an atomic batch. In other batches the records are unrelated, and out lists, by
	// index, those refused individually.
	alone    bool
	out      []left
	deadline time.Time
	// bound is set if the batch must not be redirected to a recreated log, and shardKeyed if a
	// record had a ShardKey. After a redirect, moved holds the future of each record.
	bound, shardKeyed bool
	moved             []Future

	call     wire.CallSettings // zero unless its records are calls
	began    []time.Time       // when the publish of each record began, if their TTLs are deadlines
	external externalBatch
	probe    uint32 // the log's number of shards if the batch is only a probe, or 0

	// done is closed when ack or err is final.
	done chan struct{}
	ack  Ack // acknowledgement of the first record
	err  *Error
	// heard is set once a failure has been returned to the application. Flush reports the others.
	heard atomic.Bool
	// abandoned is set once a wait for the batch has ended early, with an error of class Unknown.
	abandoned atomic.Bool
}

type item = order.Item[*flight]

// encode builds the batch for the item's producer id and sequence. If those are unchanged, a retry
// sends the same bytes.
func (f *flight) encode(it *item, pool *builders, c Compression) error {
	id, sequence := it.ID, it.Sequence
	if f.external.IsSet() {
		id, sequence = f.external.id, f.external.sequence
	}
	if f.encoded != nil && f.encoded.ProducerID() == id && f.encoded.ProducerSequence() == sequence {
		return nil
	}
	b := f.builder
	if b == nil { // the producer id has changed
		b = pool.get()
		if err := refill(b, f.encoded, nil); err != nil {
			return fmt.Errorf("encode batch again: %w", err)
		}
	}
	encoded, err := b.BuildTo(pool.buffer(), id, sequence, c)
	if err != nil {
		return fmt.Errorf("encode batch: %w", err)
	}
	f.encoded, f.builder = encoded, nil
	pool.put(b)
	return nil
}

// stored records the batch's acknowledgement.
func (f *flight) stored(p *wire.Published) {
	f.ack = Ack{
		Shard: f.lane.Load().shard, Offset: p.BaseOffset, Generation: p.Generation, AppendTime: time.UnixMicro(p.AppendTime),
		Replicas: int(p.Replicas), Flushed: p.Reached.Has(wire.ReachedFlushed),
		Committed: p.Reached.Has(wire.ReachedCommitted), Duplicate: p.Reached.Has(wire.ReachedDuplicate),
	}
	if f.call.KeepMs != 0 {
		f.ack.LogTag = tagOf(f.lane.Load().r.info.Log)
	}
	f.sums = slices.Clone(p.Sums)
}

// result returns the outcome of the record at index. It is valid once done is closed.
func (f *flight) result(index uint32) (Ack, error) {
	if f.moved != nil {
		return f.moved[index].Wait(context.Background()) // it is done
	}
	if f.err != nil {
		f.heard.Store(true)
		if _, err := f.place(index); err != nil {
			return Ack{}, err
		}
		return Ack{}, f.err
	}
	at, err := f.place(index)
	if err != nil {
		f.heard.Store(true)
		return Ack{}, err
	}
	a := f.ack
	a.Offset += uint64(at)
	return a, nil
}

func (f *flight) wait(ctx context.Context, index uint32) (Ack, error) {
	select {
	case <-f.done:
		return f.result(index)
	default:
	}
	select {
	case <-f.done:
		return f.result(index)
	case <-ctx.Done():
		f.unawaited.Store(true)
		f.abandoned.Store(true)
		l := f.lane.Load()
		err := ended(ctx, Unknown, "publish to shard %d: the record is still in flight", l.shard)
		if last := l.refusal.Load(); last != nil {
			cause := fmt.Errorf("%w; last error: %w", ctx.Err(), last)
			err = code.New(err.Code, "publish to shard %d: the record is still being retried: %w", l.shard, cause)
		}
		return Ack{}, l.p.c.explain(err, link.Publishing, l.r.info.Log, l.shard)
	}
}

// failure returns the error of the finished batch, or of the first record removed from it.
func (f *flight) failure() error {
	f.heard.Store(true)
	for i := range f.moved {
		if _, err := f.result(uint32(i)); err != nil {
			return err
		}
	}
	if f.err == nil && len(f.out) > 0 {
		return f.out[0].err
	}
	return orNil(f.err)
}

// Future is the pending result of an asynchronous publish. It is small and may be copied.
type Future struct {
	f     *flight
	index uint32
	err   *Error // why the record was not accepted, or nil
}

// Wait returns the acknowledgement. If ctx ends first, the error has class [Unknown] and wraps the
// broker's last refusal, if any. If the client cannot connect, its text gives the cause. The publish
// continues, and Wait may be called again.
func (f Future) Wait(ctx context.Context) (Ack, error) {
	switch {
	case f.err != nil:
		return Ack{}, f.err
	case f.f == nil:
		return Ack{}, errClosed("an uninitialized Future")
	}
	return f.f.wait(ctx, f.index)
}

// Done returns a channel that is closed when the result is available.
func (f Future) Done() <-chan struct{} {
	if f.f == nil {
		done := make(chan struct{})
		close(done)
		return done
	}
	return f.f.done
}

// builders is a small pool of batch builders and encoding buffers.
type builders struct {
	limits  batch.Limits
	free    chan *batch.Builder
	encoded chan []byte
}

const (
	keepBuilders = 4
	// keepEncoded is the largest buffer that is kept.
	keepEncoded = 512 << 10
)

func newBuilders(limits batch.Limits) *builders {
	return &builders{limits: limits, free: make(chan *batch.Builder, keepBuilders), encoded: make(chan []byte, keepBuilders)}
}

// buffer returns a buffer to encode into. It is never nil.
func (p *builders) buffer() []byte {
	select {
	case b := <-p.encoded:
		return b
	default:
		return []byte{}
	}
}

// recycle keeps for reuse the buffer of an acknowledged batch, which the transport no longer uses.
func (p *builders) recycle(b []byte) {
	if cap(b) == 0 || cap(b) > keepEncoded {
		return
	}
	select {
	case p.encoded <- b:
	default:
	}
}

func (p *builders) get() *batch.Builder {
	select {
	case b := <-p.free:
		return b
	default:
		return batch.NewBuilder(p.limits)
	}
}

func (p *builders) put(b *batch.Builder) {
	b.Reset()
	select {
	case p.free <- b:
	default:
	}
}
