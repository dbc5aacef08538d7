// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Queue pushes messages and distributes them to groups of consumers. Any log on disk can be used as
// a queue; the kind it was created as only decides how long messages are kept. A Queue is safe for
// concurrent use and need not be closed.
//
//	emails := c.Queue("emails")
//	_, err := emails.Push(ctx, client.Record{Value: letter}, client.Delay(5*time.Minute))
//
//	workers, err := emails.Consume(ctx, "workers")
//	err = workers.Handle(ctx, 8, func(ctx context.Context, m *client.Message) error { return send(ctx, m.Value) })
//
// Delivery is at least once. Work is repeated if a consumer dies or loses its claim before
// settling, if a push with an unknown outcome is repeated, or if a failure beyond the queue's
// durability settings loses a settlement. Use [Message.AckAndPublish] or [Message.DedupID] to avoid
// duplicating the results.
type Queue struct {
	c    *Client
	name string
	pub  *Publisher
}

// Queue returns the named queue. Repeated calls return the same value. The name is not looked up
// until the first operation.
func (c *Client) Queue(name string) *Queue {
	c.mu.Lock()
	q, created := c.queues.get(name, func() (*Queue, *Publisher) {
		p := c.newPublisher(name, queueWrites{})
		return &Queue{c: c, name: name, pub: p}, p
	})
	c.mu.Unlock()
	if created {
		c.sweepPublishers()
	}
	return q
}

// queueWrites overrides the client's publisher defaults, because pushes and the settlements in
// their batches must be durable and idempotent.
type queueWrites struct{}

func (queueWrites) applyPublisher(p *publisherConfig) { p.ack, p.anonymous = AckDefault, false }

// Name returns the name passed to [Client.Queue].
func (q *Queue) Name() string { return q.name }

// Push stores a message and waits for its acknowledgement, like [Publisher.Publish]. See also
// [Delay], [At], [TTL] and [Priority].
func (q *Queue) Push(ctx context.Context, rec Record, opts ...RecordOption) (Ack, error) {
	if len(opts) > 0 {
		rec = rec.With(opts...)
	}
	return writeByName(ctx, q.pub, &rec.options, func() (Ack, error) { return q.publish(ctx, rec) })
}

// PushAsync is like [Queue.Push] but does not wait. See [Publisher.PublishAsync].
func (q *Queue) PushAsync(ctx context.Context, rec Record, opts ...RecordOption) Future {
	return q.pub.PublishAsync(ctx, rec, opts...)
}

// PushBatch stores messages atomically within each shard. See [Publisher.PublishBatch] and [BatchIDs].
func (q *Queue) PushBatch(ctx context.Context, recs ...Record) ([]BatchAck, error) {
	return q.pub.PublishBatch(ctx, recs...)
}

// BatchIDs returns the ids of a batch's messages, in the order in which they were passed to
// [Queue.PushBatch]. It takes all of that call's acks, and returns nil if any has an error.
func BatchIDs(acks []BatchAck) []MessageID {
	n := 0
	for i := range acks {
		if acks[i].Err != nil {
			return nil
		}
		n += len(acks[i].Records)
	}
	ids := make([]MessageID, n)
	for i := range acks {
		for j, record := range acks[i].Records {
			if record >= n { // an ack is missing
				return nil
			}
			ids[record] = MessageID{Shard: acks[i].Shard, Offset: acks[i].Offset + uint64(j)}
		}
	}
	return ids
}

// ShardOf returns the shard for a message with a key.
func (q *Queue) ShardOf(ctx context.Context, rec Record) (uint32, error) {
	return q.pub.ShardOf(ctx, rec)
}

// Flush waits for all earlier pushes to finish. See [Publisher.Flush] for the error it returns.
func (q *Queue) Flush(ctx context.Context) error { return q.pub.Flush(ctx) }

// resolve returns the queue's route.
func (q *Queue) resolve(ctx context.Context) (*route, *Error) {
	r, err := q.pub.resolve(ctx)
	if err != nil {
		return nil, code.From(err)
	}
	return r, nil
}

// gone drops the route if err may mean that the log was deleted. The next operation looks the name
// up again.
func (q *Queue) gone(r *route, err *Error) {
	if err.Code == code.Deleted || err.Code == code.NotFound {
		q.pub.drop(r)
	}
}

// Values of Claim.Op during and after AckAndPublish.
const (
	opPublishing wire.SettleOp = 254
	opPublished  wire.SettleOp = 255
)

// AckAndPublish atomically acks the message and stores records in the same shard of its queue. A
// record is rejected if its key belongs to another shard, or if it has a DedupID, which is
// unnecessary here. [ErrNoLongerOwner] means that the claim has ended and nothing was stored.
//
// After an error of class [Unknown], the operation may have succeeded or may still succeed. Leave
// the message unsettled, or nack it: a nack has no effect if the operation succeeded. Do not ack
// the message.
func (m *Message) AckAndPublish(ctx context.Context, recs ...Record) ([]Ack, error) {
	if len(recs) == 0 {
		return nil, m.Ack(ctx)
	}
	g := m.g
	g.mu.Lock()
	switch {
	case m.claim.Op != 0:
		g.mu.Unlock()
		return nil, code.New(code.NoLongerOwner, "settle message %s: the message is already settled", m.ID())
	case g.err != nil:
		g.mu.Unlock()
		return nil, g.err
	}
	m.claim.Op = opPublishing
	c, deliveryID := m.claim.Token()
	g.mu.Unlock()
	acks, err := g.q.pub.publishSettling(ctx, g.log, m.Shard, recs, &batch.Settlement{
		Group: c.Group, Resets: c.Resets, Generation: c.Generation,
		Tokens: []batch.SettledToken{{HandOut: deliveryID, Offset: m.Offset}},
	})
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		m.claim.Op = 0
		return nil, err
	}
	g.buffer.Settled(&m.claim, opPublished)
	g.returned()
	return acks, nil
}

// publishSettling atomically stores records and a settlement in one shard.
func (p *Publisher) publishSettling(ctx context.Context, log batch.LogID, shard uint32, recs []Record, s *batch.Settlement) ([]Ack, error) {
	for {
		acks, err := p.settleOnRoute(ctx, log, shard, recs, s)
		if !errors.Is(err, errOutgrown) {
			return acks, err
		}
	}
}

func (p *Publisher) settleOnRoute(ctx context.Context, log batch.LogID, shard uint32, recs []Record, s *batch.Settlement) ([]Ack, error) {
	r, err := p.resolve(ctx)
	if err != nil {
		return nil, err
	}
	if r.info.Log != log {
		return nil, code.New(code.Deleted, "publish to %s: the message's queue was deleted", p.name)
	}
	if int(shard) >= len(r.lanes) { // the consumer has noticed the added shard first
		p.outgrow(r)
		return nil, errOutgrown
	}
	recs, refused := p.withCacheRules(ctx, r, recs)
	if refused != nil {
		return nil, refused
	}
	var size int64
	pick := make([]int, len(recs))
	for i := range recs {
		pick[i] = i
		rec := &recs[i]
		if err := p.checkOptions(rec); err != nil {
			return nil, err
		}
		if err := rec.check(&r.limits); err != nil {
			return nil, err
		}
		if rec.DedupID != "" {
			return nil, code.New(code.BadRequest, "publish with a settlement: record %d has a DedupID", i)
		}
		if key, bound := rec.binding(); bound && !wasHome(r.info, key, shard) {
			return nil, code.New(code.BadRequest, "publish with a settlement: the key of record %d belongs to shard %d, but the message is in shard %d; set ShardKey or publish it separately",
				i, shardOfKey(r.info, key), shard)
		}
		size += rec.size()
	}
	if len(recs) > r.limits.Records {
		return nil, code.New(code.TooLarge, "publish with a settlement: %d records exceed the limit of %d", len(recs), r.limits.Records).
			With(code.DetailLimit, uint64(r.limits.Records))
	}
	if err := p.charge(ctx, size); err != nil {
		return nil, err
	}
	f, err := r.lanes[shard].addBatch(recs, pick, size, s)
	if err != nil {
		p.c.budget.Release(size)
		if errors.Is(err, errLaneEnded) && r.outgrown.Load() {
			p.drop(r)
			return nil, errOutgrown
		}
		return nil, code.From(err)
	}
	first, err := f.wait(ctx, 0)
	if err != nil {
		return nil, err
	}
	acks := make([]Ack, len(recs))
	for i := range acks {
		acks[i] = first
		acks[i].Offset += uint64(i)
	}
	return acks, nil
}
