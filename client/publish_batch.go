// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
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
// involved. The error is the first shard error, or the reason that nothing was sent. Its class is
// [Unknown] if any record is or may be stored; the acks then tell which. Records without a key all go
// to the same shard.
func (p *Publisher) PublishBatch(ctx context.Context, recs ...Record) ([]BatchAck, error) {
	recs = withStartedDeadlines(recs)
	cached := p.route.Load()
	acks, err := p.publishBatch(ctx, recs)
	if err != nil && p.mayRepeatBatch(ctx, cached, recs, acks, err) {
		acks, err = p.publishBatch(ctx, recs)
	}
	for i := range acks {
		acks[i].Err = inLog(acks[i].Err, p.name)
	}
	return acks, inLog(err, p.name)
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

// awaitBatches fills in the outcomes of queued batches, and returns the error of the whole call.
func awaitBatches(ctx context.Context, acks []BatchAck, flights []*flight) error {
	errs := make([]*Error, len(acks))
	for i, f := range flights {
		if f != nil {
			acks[i].Ack, acks[i].Err = f.wait(ctx, 0)
			acks[i].Shard = f.lane.Load().shard
		}
		errs[i] = code.From(acks[i].Err)
	}
	return orNil(errorOfParts(errs))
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
			acks = append(acks, BatchAck{Shard: shard})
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

// left is a record that was refused and removed from its batch. The index is that of its future.
type left struct {
	index uint32
	err   *Error
}

// derived records that the leader must compute the value of the record at index.
func (f *flight) derived(rec *Record, index int) {
	if op := rec.options.derive; op != 0 {
		f.derives = append(f.derives, wire.Derive{Record: uint32(index), Op: op})
	}
}

// place maps a future's index to the record's index in the batch, or returns why the record was
// removed.
func (f *flight) place(index uint32) (uint32, *Error) {
	before, removed := slices.BinarySearchFunc(f.out, index, func(l left, index uint32) int { return cmp.Compare(l.index, index) })
	if removed {
		return 0, f.out[before].err
	}
	return index - uint32(before), nil
}

// sum returns the result of a stored increment. ok is false if the broker did not return it.
func (f *flight) sum(index uint32) (sum int64, ok bool) {
	at, err := f.place(index)
	i := sort.Search(len(f.derives), func(i int) bool { return f.derives[i].Record >= at })
	if err != nil || i == len(f.derives) || f.derives[i].Record != at {
		return 0, false
	}
	adds := i
	if len(f.sums) < len(f.derives) { // some derived records are not increments
		adds = 0
		for _, d := range f.derives[:i] {
			if d.Op.Adds() {
				adds++
			}
		}
	}
	if adds >= len(f.sums) {
		return 0, false
	}
	return f.sums[adds], true
}

// leaveOut removes the records that caused a refusal, so that the unrelated records in the batch can
// be resent. It returns false if the refusal applies to the whole batch.
func (f *flight) leaveOut(err *Error, pool *builders) bool {
	if f.alone || f.encoded == nil {
		return false
	}
	first, ok := culprit(f.encoded, err)
	if !ok || first >= uint64(f.encoded.Count()) {
		return false
	}
	refusals := refusedIn(f.encoded, err)
	refusals[first] = err
	return slices.Contains(refusals, nil) && f.remove(refusals, pool)
}

// leaveOutUnmatched handles a batch that is out of order and also has unmatched records, and reports whether it
// did. Otherwise each batch in flight would be refused in turn, and its successors resent each time. The caller
// holds mu.
func (l *lane) leaveOutUnmatched(ticket uint64, err *Error) bool {
	outOfOrder := err.Code == code.OutOfOrder || err.Code == code.ProducerUnknown
	if !outOfOrder || err.Details.Refused.Empty() {
		return false
	}
	var whole *Error // set if no record remains
	amended := l.line.Amend(ticket, func(f *flight) bool {
		if f.alone || f.encoded == nil { // it may be a duplicate by its dedup id, which the shard has not checked
			return false
		}
		refusals := refusedIn(f.encoded, err)
		if slices.Contains(refusals, nil) {
			return f.remove(refusals, l.r.builders)
		}
		f.forget(refusals)
		whole = refusals[0]
		return false
	})
	if whole != nil {
		l.line.Abandon(ticket, whole)
	}
	return amended || whole != nil
}

// refusedIn returns an element for each record of a batch: its error if err lists it, or nil.
func refusedIn(b batch.Batch, err *Error) []*Error {
	refusals := make([]*Error, b.Count())
	var m batch.Meta
	for metas, i := b.Metas(), 0; ; i++ {
		if more, _ := metas.Next(&m); !more { // this client encoded the batch
			return refusals
		}
		switch {
		case !err.Details.Refused.Has(i):
		case err.Code == code.TooMany: // its key does not fit
			own := *err
			refusals[i] = own.With(code.DetailIndex, uint64(i))
		default:
			refusals[i] = errUnmatched(m.Key, i)
		}
	}
}

// remove rebuilds the batch without the records that have a refusal, and reports whether it could.
func (f *flight) remove(refusals []*Error, pool *builders) bool {
	b := pool.get()
	if refill(b, f.encoded, refusals) != nil {
		pool.put(b)
		return false
	}
	f.builder, f.encoded = b, nil
	f.forget(refusals)
	return true
}

// forget removes the refused records from the flight's lists, and notes their errors. refusals has an element
// for each record that was still in the batch.
func (f *flight) forget(refusals []*Error) {
	var out []left
	var derives []wire.Derive
	var began []time.Time
	at, kept := 0, 0 // the record's index in the old and in the new batch
	for index := range uint32(f.count) {
		if len(f.out) > 0 && f.out[0].index == index { // an earlier refusal has removed it
			out, f.out = append(out, f.out[0]), f.out[1:]
			continue
		}
		var op wire.DeriveOp
		if len(f.derives) > 0 && f.derives[0].Record == uint32(at) {
			op, f.derives = f.derives[0].Op, f.derives[1:]
		}
		if err := refusals[at]; err != nil {
			out = append(out, left{index: index, err: err})
			at++
			continue
		}
		if op != 0 {
			derives = append(derives, wire.Derive{Record: uint32(kept), Op: op})
		}
		if len(f.began) > 0 {
			began = append(began, f.began[at])
		}
		at++
		kept++
	}
	f.out, f.derives, f.began = out, derives, began
}

// refill copies a batch's settlement and records into a builder, except for those that have a refusal.
func refill(b *batch.Builder, from batch.Batch, refusals []*Error) error {
	s, ok, err := from.Settlement()
	if err == nil && ok {
		err = b.SetSettlement(s)
	}
	if err != nil {
		return err
	}
	records := from.Records()
	for i := 0; ; i++ {
		var rec batch.Record
		ok, err := records.Next(&rec)
		if err != nil || !ok {
			return err
		}
		if i < len(refusals) && refusals[i] != nil {
			continue
		}
		if err := b.Add(rec); err != nil {
			return err
		}
	}
}
