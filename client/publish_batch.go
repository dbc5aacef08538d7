// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"

	"margay.dev/wire/code"
)

// BatchAck is the outcome of [Publisher.PublishBatch] in one shard. Either all its records are
// stored, at consecutive offsets from Offset, or none are.
type BatchAck struct {
	Ack
	// Records holds the indexes of the shard's records in the call, in order.
	Records []int
	// Err is nil when they are stored.
	Err error
}

// PublishBatch stores records atomically within each shard, and returns one [BatchAck] per shard
// involved. The error is the first shard error, or the reason that nothing was sent. Records
// without a key all go to the same shard.
func (p *Publisher) PublishBatch(ctx context.Context, recs ...Record) ([]BatchAck, error) {
	recs = withStartedDeadlines(recs)
	cached := p.route.Load()
	acks, err := p.publishBatch(ctx, recs)
	if err == nil || !p.mayRepeatBatch(ctx, cached, recs, acks, err) {
		return acks, err
	}
	return p.publishBatch(ctx, recs)
}

// mayRepeatBatch reports whether a batch failed only because its log was recreated, and expects no
// version of the deleted log.
func (p *Publisher) mayRepeatBatch(ctx context.Context, cached *route, recs []Record, acks []BatchAck, err error) bool {
	return !slices.ContainsFunc(acks, func(a BatchAck) bool { return !logGone(code.From(a.Err)) }) &&
		!slices.ContainsFunc(recs, func(r Record) bool { return r.options.version != 0 }) && p.recreated(ctx, cached, err)
}

func (p *Publisher) publishBatch(ctx context.Context, recs []Record) ([]BatchAck, error) {
	if len(recs) == 0 {
		return nil, code.New(code.BadRequest, "publish batch: no records")
	}
	for {
		acks, err := p.publishOnRoute(ctx, recs)
		if !errors.Is(err, errOutgrown) {
			return acks, err
		}
	}
}

func (p *Publisher) publishOnRoute(ctx context.Context, recs []Record) ([]BatchAck, error) {
	r, err := p.resolve(ctx)
	if err != nil {
		return nil, err
	}
	acks, flights, err := p.queueBatches(ctx, r, recs)
	if err != nil {
		return nil, err
	}
	return acks, awaitBatches(ctx, acks, flights)
}

// queueBatches queues one batch for each shard of the records. If a shard's flight is nil, its ack has
// the error. If the result is an error, nothing was queued.
func (p *Publisher) queueBatches(ctx context.Context, r *route, recs []Record) ([]BatchAck, []*flight, error) {
	recs, refused := p.withCacheRules(ctx, r, recs)
	if refused != nil {
		return nil, nil, refused
	}
	for i := range recs {
		if err := p.checkOptions(&recs[i]); err != nil {
			return nil, nil, err
		}
	}
	acks, sizes, total, err := r.divide(recs)
	if err != nil {
		return nil, nil, err
	}
	flights := make([]*flight, len(acks))
	for i := range acks { // a record with a dedup id is alone in its batch
		if flights[i], err = p.findMoved(ctx, r, &recs[acks[i].Records[0]]); err != nil {
			return nil, nil, err
		}
		if flights[i] != nil {
			total -= sizes[i]
		}
	}
	// Charge all shards at once, because partial charges could deadlock.
	if err := p.charge(ctx, total); err != nil {
		return nil, nil, err
	}
	r.adding.RLock()
	defer r.adding.RUnlock()
	if r.outgrown.Load() {
		p.c.budget.Release(total)
		p.drop(r)
		return nil, nil, errOutgrown
	}
	for i := range acks {
		if flights[i] != nil {
			continue
		}
		f, err := r.lanes[acks[i].Shard].addBatch(recs, acks[i].Records, sizes[i], nil)
		if err != nil {
			p.c.budget.Release(sizes[i])
			if errors.Is(err, errLaneEnded) {
				p.drop(r)
				err = code.New(code.Closed, "publish batch to %s: the publisher was closed or the log deleted", p.name)
			}
			acks[i].Err = err
			continue
		}
		flights[i] = f
	}
	return acks, flights, nil
}

// awaitBatches fills in the outcomes of queued batches, and returns the first error.
func awaitBatches(ctx context.Context, acks []BatchAck, flights []*flight) error {
	var first error
	for i, f := range flights {
		if f != nil {
			acks[i].Ack, acks[i].Err = f.wait(ctx, 0)
			acks[i].Shard = f.lane.Load().shard
		}
		if first == nil {
			first = acks[i].Err
		}
	}
	return first
}

// divide validates the records and groups them by shard.
func (r *route) divide(recs []Record) (acks []BatchAck, sizes []int64, total int64, err error) {
	sticky := r.stickyLane().shard
	at := map[uint32]int{}
	for i := range recs {
		if err := recs[i].check(&r.limits); err != nil {
			return nil, nil, 0, err
		}
		shard := sticky
		if !recs[i].free() {
			shard = r.laneOf(&recs[i]).shard
		}
		k, ok := at[shard]
		if !ok {
			k = len(acks)
			at[shard] = k
			acks = append(acks, BatchAck{Ack: Ack{Shard: shard}})
			sizes = append(sizes, 0)
		}
		acks[k].Records = append(acks[k].Records, i)
		sizes[k] += recs[i].size()
		total += recs[i].size()
	}
	for k := range acks {
		if err := mayShare(recs, acks[k].Records); err != nil {
			return nil, nil, 0, err
		}
		if n := len(acks[k].Records); n > r.limits.Records {
			return nil, nil, 0, code.New(code.TooLarge, "publish batch: %d records for shard %d exceed the limit of %d", n, acks[k].Shard, r.limits.Records).
				With(code.DetailLimit, uint64(r.limits.Records))
		}
	}
	return acks, sizes, total, nil
}

// mayShare rejects records that need a batch of their own.
func mayShare(recs []Record, pick []int) error {
	for _, i := range pick {
		if recs[i].options.sequenced || recs[i].DedupID != "" && len(pick) > 1 {
			return code.New(code.BadRequest, "publish batch: record %d has a DedupID or a Sequence and cannot share a batch: use Publish", i)
		}
	}
	return nil
}
