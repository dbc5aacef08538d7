// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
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
	sharing
	// builder holds the records until the batch is first written, encoded its bytes from then on.
	builder *batch.Builder
	encoded batch.Batch
	count   int
	// charged is the batch's share of the client's memory budget.
	charged int64
	keyless bool // holds a keyless record, so the next such batch goes to another shard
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
	// record had a ShardKey. After a redirect, moved holds the future of each record, or the
	// zero value for a record that has stayed.
	bound, shardKeyed bool
	moved             []Future

	call     wire.CallSettings // zero unless its records are calls
	began    []time.Time       // when the publish of each record began, if their TTLs are deadlines
	external externalBatch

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

// bareLine is an [order.Line] without its methods. The compiler would generate those again in every package
// that uses a client.
type bareLine order.Line[*flight]

// lineOf returns a lane's line with its methods. It is no method, because its result would then be reachable.
func lineOf(l *lane) *order.Line[*flight] { return (*order.Line[*flight])(l.line) }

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
	f.ack = f.ackOf(new(order.First(p)))
	if f.call.KeepMs != 0 {
		f.ack.LogTag = tagOf(f.lane.Load().r.info.Log)
	}
	f.sums = slices.Clone(p.Sums)
}

// result returns the outcome of the record at index. It is valid once done is closed.
func (f *flight) result(index uint32) (Ack, error) {
	if f.hasMoved(index) {
		return f.moved[index].Wait(context.Background()) // it is done
	}
	at, err := f.place(index)
	switch {
	case err != nil:
		return Ack{}, err
	case f.err != nil:
		return Ack{}, f.err
	case f.outcomes != nil:
		return f.ackOf(&f.outcomes[index]), nil
	}
	a := f.ack
	a.Offset += uint64(at)
	return a, nil
}

func (f *flight) hasMoved(index uint32) bool { return f.moved != nil && f.moved[index] != Future{} }

// wait returns the outcome of the record at index, to a caller that reports for the whole batch.
func (f *flight) wait(ctx context.Context, index uint32) (Ack, error) {
	if err := f.await(ctx); err != nil {
		f.unwaited.addAll()
		return Ack{}, err
	}
	ack, err := f.result(index)
	if err != nil {
		f.heard.Store(true)
	}
	return ack, err
}

// waitForOne is like wait, for the caller of one record.
func (f *flight) waitForOne(ctx context.Context, index uint32) (Ack, error) {
	if err := f.await(ctx); err != nil {
		f.unwaited.add(index)
		return Ack{}, err
	}
	ack, err := f.result(index)
	if err != nil {
		f.hear(index)
	}
	return ack, err
}

// await waits until the flight is done. It returns an error only if ctx ends first.
func (f *flight) await(ctx context.Context) error {
	select {
	case <-f.done:
		return nil
	default:
	}
	select {
	case <-f.done:
		return nil
	case <-ctx.Done():
		f.unawaited.Store(true)
		f.abandoned.Store(true)
		l := f.lane.Load()
		err := ended(ctx, Unknown, "publish to shard %d: the record is still in flight", l.shard)
		if last := l.refusal.Load(); last != nil {
			cause := fmt.Errorf("%w; last error: %w", ctx.Err(), last)
			err = code.New(err.Code, "publish to shard %d: the record is still being retried: %w", l.shard, cause)
		}
		return l.p.c.explain(err, link.Publishing, l.r.info.Log, l.shard)
	}
}

// failure returns the error of the finished batch, or of the first record removed from it.
func (f *flight) failure() error {
	f.heard.Store(true)
	if err := f.firstUnreported(); err != nil {
		return err
	}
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
	ack, err := f.f.waitForOne(ctx, f.index)
	if err == nil {
		return ack, nil
	}
	if l := f.f.lane.Load(); l != nil { // a refusal before any lane has its name already
		err = inLog(err, l.p.name)
	}
	return ack, err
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
	// A wide window of small batches needs further builders, and further buffers (*[]byte).
	spare, spareEncoded sync.Pool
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
	}
	if b, ok := p.spareEncoded.Get().(*[]byte); ok {
		return *b
	}
	return []byte{}
}

// recycle keeps for reuse the buffer of an acknowledged batch, which the transport no longer uses.
func (p *builders) recycle(b []byte) {
	if cap(b) == 0 || cap(b) > keepEncoded {
		return
	}
	select {
	case p.encoded <- b:
	default:
		p.spareEncoded.Put(new(b))
	}
}

func (p *builders) get() *batch.Builder {
	select {
	case b := <-p.free:
		return b
	default:
	}
	if b, ok := p.spare.Get().(*batch.Builder); ok {
		return b
	}
	return batch.NewBuilder(p.limits)
}

func (p *builders) put(b *batch.Builder) {
	b.Reset()
	select {
	case p.free <- b:
	default:
		p.spare.Put(b)
	}
}

// This section protects an application that ignores its futures. Such a program may read a durable subscription and
// publish what it has read, so:
//
//  1. An automatic commit waits for the asynchronous publishes that precede it.
//  2. It does not happen while one has failed and no call has reported that. The inputs are then read again.
//  3. [Client.Close] waits for the remaining publishes, and logs the failures.

// closeFlushWait is how long closing waits for asynchronous publishes. It outlasts a failover.
const closeFlushWait = 5 * time.Second

// future returns the result of an asynchronous publish. It remembers a refusal, which no batch will report.
func (p *Publisher) future(f Future, refusal *Error) Future {
	if !p.async.Load() { // a store for each record would make concurrent callers contend
		p.async.Store(true)
	}
	if refusal == nil {
		return f
	}
	refused := &flight{count: 1, err: refusal, done: make(chan struct{})}
	close(refused.done)
	p.remember(refused)
	return Future{f: refused}
}

func (c *Client) asyncPublishers() []*Publisher {
	return slices.DeleteFunc(c.livePublishers(), func(p *Publisher) bool { return !p.async.Load() })
}

// awaitFlights waits for the pending batches, but reports nothing to the application. It returns the number of
// records that are still in flight when ctx ends.
func (p *Publisher) awaitFlights(ctx context.Context) (pending int64) {
	for _, f := range p.flights() {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
		select {
		case <-f.done:
		default:
			l := f.lane.Load()
			l.mu.Lock()
			pending += int64(f.count)
			l.mu.Unlock()
		}
	}
	return pending
}

// hasUnknownFailure reports whether a publish has failed, and the application has no reason to suspect it.
func (p *Publisher) hasUnknownFailure() bool {
	f := p.failed.Load()
	return f != nil && !f.suspected()
}

// mayCommit waits for the earlier asynchronous publishes, and reports whether an automatic commit may pass the
// records that were read before them.
func (c *Client) mayCommit(ctx context.Context) bool {
	if c.lostPublishes.Load() {
		return false
	}
	for _, p := range c.asyncPublishers() {
		if pending := p.awaitFlights(ctx); pending > 0 || p.hasUnknownFailure() {
			return false
		}
	}
	return !c.lostPublishes.Load()
}

// flushOnClose waits for the asynchronous publishes, and logs each publisher's failure.
func (c *Client) flushOnClose() {
	if c.ctx.Err() != nil {
		return // an earlier Close or Drain has reported the failures
	}
	ctx, cancel := context.WithTimeout(c.ctx, closeFlushWait)
	defer cancel()
	publishers := c.asyncPublishers()
	for _, p := range publishers {
		p.refuse()
	}
	for _, p := range publishers {
		pending := p.awaitFlights(ctx)
		failed := p.failedRecords.Load() // Flush resets it
		if err := p.Flush(ctx); err != nil {
			c.lostPublishes.Store(true)
			c.cfg.logger.Error("the client closed without storing all published records",
				"log", p.name, "records", failed+pending, "error", err)
		}
	}
}
