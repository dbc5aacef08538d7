// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/client/internal/settle"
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
//	err = emails.Work(ctx, "mailers", client.JSON(send), client.Concurrency(8))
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
		return nil, code.From(err).InLog(q.name)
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
		return nil, code.New(code.NoLongerOwner, "settle message %s: the message is already settled", m.ID()).InLog(g.q.name)
	case g.err != nil:
		g.mu.Unlock()
		return nil, g.err
	case g.detached != nil:
		m.claim.Op = opPublished
		*g.detached = detached{settle.Token{Op: wire.SettleAck}, slices.Clone(recs)}
		g.mu.Unlock()
		return make([]Ack, len(recs)), nil
	}
	m.claim.Op = opPublishing
	c, deliveryID := m.claim.Token()
	g.mu.Unlock()
	acks, err := g.q.pub.publishSettling(ctx, recs, &settledMessage{log: g.log, shard: m.Shard, settlement: batch.Settlement{
		Group: c.Group, Resets: c.Resets, Generation: c.Generation,
		Tokens: []batch.SettledToken{{HandOut: deliveryID, Offset: m.Offset}},
	}})
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		m.claim.Op = 0
		return nil, inLog(err, g.q.name)
	}
	g.buffer.Settled(&m.claim, opPublished)
	g.returned()
	return acks, nil
}

// publishSettling atomically stores records and a settlement in the shard of the settled message.
func (p *Publisher) publishSettling(ctx context.Context, recs []Record, m *settledMessage) ([]Ack, error) {
	q, err := p.accept(ctx, withStartedDeadlines(recs), write{settles: m})
	if err != nil {
		return nil, err
	}
	first, err := q.future.Wait(ctx)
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

// settledMessage is the message that [Message.AckAndPublish] acks.
type settledMessage struct {
	log        batch.LogID
	shard      uint32
	settlement batch.Settlement
}

// checkRecords refuses records that cannot share the settlement's batch.
func (m *settledMessage) checkRecords(r *route, recs []Record) error {
	for i := range recs {
		if recs[i].DedupID != "" {
			return code.New(code.BadRequest, "publish with a settlement: record %d has a DedupID", i)
		}
		if key, bound := recs[i].binding(); bound && !wasHome(r.info, key, m.shard) {
			return code.New(code.BadRequest, "publish with a settlement: the key of record %d belongs to shard %d, but the message is in shard %d; set ShardKey or publish it separately",
				i, shardOfKey(r.info, key), m.shard)
		}
	}
	if len(recs) > r.limits.Records {
		return code.New(code.TooLarge, "publish with a settlement: %d records exceed the limit of %d", len(recs), r.limits.Records).
			With(code.DetailLimit, uint64(r.limits.Records))
	}
	return nil
}

// Dropped returns the number of messages that the queue has ever dropped, because its setting unmatched was
// drop and no group selected them. The count is exact and durable. It requires the consume or the manage grant.
func (q *Queue) Dropped(ctx context.Context) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	return byName(ctx, q.pub, func() (uint64, error) {
		r, err := q.resolve(ctx)
		if err != nil {
			return 0, err
		}
		counts := make([]uint64, r.shardCount())
		err = together(len(counts), func(i int) *Error {
			var page wire.GroupInfos
			err := q.c.caller.call(ctx, &wire.GroupQuery{Log: r.info.Log, Shard: uint32(i), Limit: 1}, &page)
			counts[i] = page.Dropped
			return err
		})
		if err != nil {
			q.gone(r, err)
			return 0, err
		}
		return sum(counts), nil
	})
}

// IsUnmatched reports whether a push failed because no group selects the message, and the queue's setting
// unmatched is refuse. Such an error is an [ErrNotFound], like that for a missing queue.
func IsUnmatched(err error) bool {
	e := AsError(err)
	return e != nil && e.Code == code.NotFound && e.Details.Set.Has(code.DetailIndex)
}

// Purge permanently deletes every message that was pushed before the call, whether it is ready, delayed, in
// flight or a dead letter. Groups and schedules stay, and the groups count the messages in
// [GroupTotals.Lost]. It requires the manage grant. It fails with [code.BadRequest] unless the log has the
// setting keep: unsettled, which is a queue's default. Use [Client.Trim] to empty any other log.
//
// It returns [PurgePlan.Messages]. To learn whether that is exact, call [Queue.PreparePurge] and
// [PurgePlan.Run] instead. After an error, some shards may be purged.
func (q *Queue) Purge(ctx context.Context) (uint64, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	plan, err := q.PreparePurge(ctx)
	if err != nil {
		return 0, err
	}
	if err := plan.Run(ctx); err != nil {
		return 0, err
	}
	return plan.Messages, nil
}

// PurgePlan describes a purge that [Queue.PreparePurge] has prepared.
type PurgePlan struct {
	// Shards lists the shards, which the purge trims to their [Offsets.Latest].
	Shards []Offsets
	// Messages counts those that any group had yet to settle, the dead letters, and those that were kept
	// because no group selects them. A message counts once, however many groups have it.
	Messages uint64
	// Exact is false if Messages is an estimate. That is so while a broker is still comparing the messages with
	// the groups' filters, if the count may include skipped offsets, and if the token may consume only some keys.
	Exact bool

	q *Queue
}

// PreparePurge changes nothing. It counts the messages that [Queue.Purge] would delete now.
func (q *Queue) PreparePurge(ctx context.Context) (*PurgePlan, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	// Brokers let any log serve as a queue, so a mistaken name could empty a stream. They report no preset, and a
	// purge must not need the control plane.
	info, err := q.c.Info(ctx, q.name)
	if err != nil {
		return nil, err
	}
	if info.Keep != wire.KeepUnsettled {
		return nil, code.New(code.BadRequest, "purge %s: it is not a queue with keep unsettled: check the name; to empty a stream, trim it", q.name)
	}
	known := info.Shards
	// The ends are read once, so that a retry of a trim cannot delete later messages.
	shards, err := q.c.Offsets(ctx, q.name)
	if err != nil {
		return nil, err
	}
	pages, err := q.countBelow(ctx, shards)
	if err != nil {
		return nil, err
	}
	// The first lookup may have come from a broker that had yet to learn of added shards.
	if info, err = q.c.Info(ctx, q.name); err != nil {
		return nil, err
	}
	if info.Shards > known {
		return q.PreparePurge(ctx)
	}
	plan := &PurgePlan{Shards: shards, Exact: true, q: q}
	if slices.ContainsFunc(pages, func(page wire.GroupInfos) bool { return !page.Counted }) {
		plan.Exact = false
		plan.Messages, err = q.estimatePurge(ctx, shards, pages)
		if err != nil {
			return nil, err
		}
		return plan, nil
	}
	for _, page := range pages {
		plan.Messages += page.Messages
		plan.Exact = plan.Exact && page.Exact
	}
	return plan, nil
}

// Run deletes the messages that were pushed before the plan was prepared, so it is safe to repeat. After an
// error, some shards may be purged.
func (p *PurgePlan) Run(ctx context.Context) error {
	ends := map[uint32]uint64{}
	for _, s := range p.Shards {
		ends[s.Shard] = s.Latest
	}
	_, err := p.q.c.Trim(ctx, p.q.name, TrimBeforeOffsets(ends))
	return err
}

// countBelow asks each shard for the number of messages below its end.
func (q *Queue) countBelow(ctx context.Context, shards []Offsets) ([]wire.GroupInfos, error) {
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	pages := make([]wire.GroupInfos, len(shards))
	err = together(len(shards), func(i int) *Error {
		s := shards[i]
		if s.Latest == 0 { // which a query cannot express
			pages[i] = wire.GroupInfos{Counted: true, Exact: true}
			return nil
		}
		return q.c.caller.call(ctx, &wire.GroupQuery{Log: r.info.Log, Shard: s.Shard, Limit: 1, CountBelow: s.Latest}, &pages[i])
	})
	return pages, orNil(err)
}

// estimatePurge serves a token that gets no count. It returns the largest backlog of a group. If all
// groups have a filter, it adds up the backlogs of different filters and the messages that none selects.
func (q *Queue) estimatePurge(ctx context.Context, shards []Offsets, pages []wire.GroupInfos) (n uint64, _ error) {
	groups, err := q.Groups(ctx)
	switch {
	case err != nil:
		return 0, err
	case len(groups) == 0:
		return q.retained(ctx, shards)
	case slices.ContainsFunc(groups, func(g *GroupInfo) bool { return g.Config.Filter == nil }):
		return largestBacklog(groups), nil
	}
	for _, page := range pages {
		n += page.Unmatched
	}
	byFilter := map[string][]*GroupInfo{}
	for _, g := range groups {
		filter := g.Config.Filter.String()
		byFilter[filter] = append(byFilter[filter], g)
	}
	for _, alike := range byFilter {
		n += largestBacklog(alike)
	}
	return n, nil
}

// retained counts the messages in the shards' readable ranges.
func (q *Queue) retained(ctx context.Context, shards []Offsets) (n uint64, _ error) {
	holes, err := q.c.Holes(ctx, q.name, shards)
	if err != nil {
		return 0, err
	}
	for _, s := range shards {
		n += holes.Records(s, s.Earliest, s.Latest)
	}
	return n, nil
}

func largestBacklog(groups []*GroupInfo) (n uint64) {
	for _, g := range groups {
		n = max(n, g.Ready+g.Delayed+g.InFlight+g.Dead)
	}
	return n
}
