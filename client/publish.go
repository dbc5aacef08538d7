// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"unsafe"

	"margay.dev/wire/code"
)

// This file follows a record from the call that publishes it to its [lane]: first the calls, and then
// [Publisher.accept] and its steps, in their order.

// Publish stores a record and waits for its acknowledgement. If ctx ends while the record is in
// flight, Publish returns an error of class [Unknown] and the publish continues.
func (p *Publisher) Publish(ctx context.Context, rec Record, opts ...RecordOption) (Ack, error) {
	if len(opts) > 0 {
		rec = rec.With(opts...)
	}
	rec.options.awaited = true
	f, err := p.add(ctx, &rec)
	if err != nil {
		return Ack{}, inLog(err, p.name)
	}
	ack, err := f.Wait(ctx)
	return ack, inLog(err, p.name)
}

// PublishAsync queues a record and returns its [Future]. It blocks only for buffer space and the
// first lookup; ctx bounds only that wait. The caller may reuse the record's bytes afterwards.
//
// For a while after shards were added, it also waits until the shards that a record's key has left
// have been searched for its DedupID.
func (p *Publisher) PublishAsync(ctx context.Context, rec Record, opts ...RecordOption) Future {
	if len(opts) > 0 {
		rec = rec.With(opts...)
	}
	f, err := p.add(ctx, &rec)
	if err != nil {
		return p.future(f, code.From(err).InLog(p.name))
	}
	return p.future(f, nil)
}

// add queues one record. The writes of a [Cache] begin here too.
func (p *Publisher) add(ctx context.Context, rec *Record) (Future, error) {
	if err := p.namedErr.Load(); err != nil {
		return Future{}, err
	}
	rec.options.startDeadline()
	// A copy of the record would slow each publish down measurably.
	recs := unsafe.Slice(rec, 1)
	if a := rec.options.attempt; a != nil { // an external producer's sequence numbers a whole batch
		acks, flights, err := p.queueExternal(ctx, a, recs)
		if err != nil {
			return Future{}, err
		}
		return Future{f: flights[0]}, acks[0].Err
	}
	q, err := p.accept(ctx, recs, write{lone: true})
	if err != nil && p.cfg.producer != 0 && rec.options.sequenced {
		p.stopNamed(rec, err)
	}
	return q.future, err
}

// stopNamed stops a named publisher at the first record that it rejects, because no sequence may be
// skipped. Flush reports the error too.
func (p *Publisher) stopNamed(rec *Record, err error) {
	p.namedErr.CompareAndSwap(nil, code.New(code.Closed, "publish to %s: the publisher stopped because sequence %d was rejected and cannot be skipped: %s",
		p.name, rec.options.sequence, code.From(err).Message))
}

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
// to the same shard. A record with a DedupID must be the only one for its shard; use PublishAsync instead.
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

func (p *Publisher) publishBatch(ctx context.Context, recs []Record) ([]BatchAck, error) {
	if len(recs) == 0 {
		return nil, code.New(code.BadRequest, "publish batch: no records")
	}
	q, err := p.accept(ctx, recs, write{})
	if err != nil {
		return nil, err
	}
	return q.acks, awaitBatches(ctx, q.acks, q.flights)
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

// mayRepeatBatch reports whether a batch failed only because its log was recreated, and expects no
// version of the deleted log.
func (p *Publisher) mayRepeatBatch(ctx context.Context, cached *route, recs []Record, acks []BatchAck, err error) bool {
	return !slices.ContainsFunc(acks, func(a BatchAck) bool { return !logGone(code.From(a.Err)) }) &&
		!slices.ContainsFunc(recs, func(r Record) bool { return r.options.version != 0 }) && p.recreated(ctx, cached, err)
}

// write is the kind of a call that publishes records. The zero value stands for a batch, of
// [Publisher.PublishBatch] or of an [External].
type write struct {
	lone    bool            // the call has one record, in a copy that may be changed
	settles *settledMessage // set by [Message.AckAndPublish]
}

// queued is the pending result of a write.
type queued struct {
	future Future // set by [Publisher.queueOnLane]
	// [Publisher.queueOnShards] sets an element for each shard. If a flight is nil, its ack has the error.
	acks    []BatchAck
	flights []*flight
}

// accept is the path of every published record. It runs on the caller's goroutine, and recs must not be
// empty. If it returns an error, it has queued nothing. The steps are:
//
//  1. Resolve the log's name to a [route].
//  2. Check that the write is meant for that log and its number of shards.
//  3. Check the records, and apply a cache's rules.
//  4. Look for a dedup id in the shards that its key has left, charge the client's buffer, and add the
//     records to their lanes.
//
// If the route goes out of date meanwhile, accept starts over. For a lone record that joins an open batch,
// it allocates nothing, and locks only the buffer and the lane.
func (p *Publisher) accept(ctx context.Context, recs []Record, w write) (q queued, _ error) {
	givenTTL := recs[0].TTL
	for {
		r, err := p.resolve(ctx)
		if err != nil {
			return q, err
		}
		var checked []Record
		if err = p.checkRoute(ctx, r, recs, w.settles); err == nil {
			checked, err = p.checkRecords(ctx, r, recs, w)
		}
		switch {
		case err != nil:
		case w.lone || w.settles != nil:
			q.future, err = p.queueOnLane(ctx, r, checked, w.settles)
		default:
			q.acks, q.flights, err = p.queueOnShards(ctx, r, checked)
		}
		if err == nil || !errors.Is(err, errOutgrown) {
			return q, err
		}
		if w.lone {
			recs[0].TTL = givenTTL // step 3 may have set the default of a log that is gone
		}
	}
}

// checkRoute is step 2. It comes before the records' checks, which an outdated route may get wrong.
func (p *Publisher) checkRoute(ctx context.Context, r *route, recs []Record, settles *settledMessage) error {
	for i := range recs {
		if id := recs[i].options.log; id != nil && *id != r.info.Log {
			p.drop(r) // the route may be the older of the two
			return code.New(code.Deleted, "write to %s: the write is for log %s, but the name refers to log %s", p.name, *id, r.info.Log)
		}
	}
	switch {
	case recs[0].options.attempt != nil && p.cfg.external: // step 3 refuses any other attempt
		return p.checkShards(ctx, r, recs[0].options.attempt, recs)
	case settles == nil:
		return nil
	case settles.log != r.info.Log:
		return code.New(code.Deleted, "publish to %s: the message's queue was deleted", p.name)
	case int(settles.shard) >= len(r.lanes): // the consumer has noticed the added shard first
		p.outgrow(r)
		return errOutgrown
	}
	return nil
}

// checkRecords is step 3. It returns the records to queue.
func (p *Publisher) checkRecords(ctx context.Context, r *route, recs []Record, w write) ([]Record, error) {
	if needsCacheRules(r.info, &recs[0]) { // a Cache prepares only one record at a time
		if !w.lone {
			recs = slices.Clone(recs) // they belong to the application
		}
		ttl := p.defaultTTL(ctx, r)
		for i := range recs {
			if err := prepareForCache(p.name, r.info, &recs[i], ttl); err != nil {
				return nil, err
			}
		}
	}
	for i := range recs {
		if err := recs[i].check(&r.limits); err != nil {
			return nil, err
		}
		if err := p.checkOptions(&recs[i]); err != nil {
			return nil, err
		}
	}
	switch {
	case w.settles != nil:
		return recs, w.settles.checkRecords(r, recs)
	case w.lone && p.cfg.producer != 0: // a named publisher's batches are refused anyway
		return recs, orNil(p.checkNamedKey(r, &recs[0]))
	}
	return recs, nil
}

// checkOptions rejects invalid combinations of options before anything is sent.
func (p *Publisher) checkOptions(rec *Record) error {
	o := &rec.options
	switch {
	case (o.attempt != nil) != p.cfg.external, p.cfg.external && rec.DedupID != o.dedupID:
		return code.New(code.BadRequest, "publish record: exactly the writes of an External take an Attempt, and only those to a cache a dedup id")
	case o.conditional && rec.Key == nil:
		return code.New(code.BadRequest, "publish record: IfVersion requires a key")
	case o.sequenced != (p.cfg.producer != 0):
		if o.sequenced {
			return code.New(code.BadRequest, "publish record: Sequence requires a publisher with a ProducerName")
		}
		return code.New(code.BadRequest, "publish record: every record of producer %q needs a Sequence", p.cfg.producerName)
	case o.sequenced && o.sequence == 0:
		return code.New(code.BadRequest, "publish record: Sequence begins at 1")
	case o.sequenced && rec.DedupID != "":
		return code.New(code.BadRequest, "publish record: Sequence and DedupID cannot be combined")
	}
	return nil
}

// queueOnLane is step 4 for a lone record, and for records with a settlement. They need only one lane, so
// they are spared the lists and the lock of [Publisher.queueOnShards].
func (p *Publisher) queueOnLane(ctx context.Context, r *route, recs []Record, settles *settledMessage) (f Future, err error) {
	if recs[0].DedupID != "" {
		if original, err := p.findMoved(ctx, r, &recs[0]); original != nil || err != nil {
			return Future{f: original}, err
		}
	}
	var size int64
	for i := range recs {
		size += recs[i].size()
	}
	if err := p.charge(ctx, size); err != nil {
		return Future{}, err
	}
	if settles == nil {
		// The lane is chosen only now, because a shard may have become unavailable while the buffer was full.
		f, err = r.laneOf(&recs[0]).add(&recs[0], size)
	} else {
		all := make([]int, len(recs))
		for i := range all {
			all[i] = i
		}
		f.f, err = r.lanes[settles.shard].addBatch(recs, all, size, &settles.settlement)
	}
	if err == nil {
		return f, nil
	}
	p.c.budget.Release(size)
	if errors.Is(err, errLaneEnded) {
		p.drop(r)
		return Future{}, errOutgrown
	}
	return Future{}, err
}

// queueOnShards is step 4 for the other writes. It queues one atomic batch for each shard of the records.
func (p *Publisher) queueOnShards(ctx context.Context, r *route, recs []Record) ([]BatchAck, []*flight, error) {
	acks, sizes, err := r.divide(recs)
	if err != nil {
		return nil, nil, err
	}
	flights := make([]*flight, len(acks))
	var total int64
	for i := range acks { // a record with a dedup id is alone in its batch
		if flights[i], err = p.findMoved(ctx, r, &recs[acks[i].Records[0]]); err != nil {
			return nil, nil, err
		}
		if flights[i] == nil {
			total += sizes[i]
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
		if flights[i], err = r.lanes[acks[i].Shard].addBatch(recs, acks[i].Records, sizes[i], nil); err == nil {
			continue
		}
		p.c.budget.Release(sizes[i])
		if errors.Is(err, errLaneEnded) { // starting over could repeat the batches of other shards
			p.drop(r)
			err = code.New(code.Closed, "publish batch to %s: the publisher was closed or the log deleted", p.name)
		}
		acks[i].Err = err
	}
	return acks, flights, nil
}

// divide groups the records by shard, and returns the size of each shard's batch.
func (r *route) divide(recs []Record) (acks []BatchAck, sizes []int64, err error) {
	sticky := r.stickyLane().shard // chosen once, so that the records without a key stay together
	at := map[uint32]int{}
	for i := range recs {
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
	}
	for k := range acks {
		n := len(acks[k].Records)
		for _, i := range acks[k].Records {
			if recs[i].options.sequenced || (recs[i].DedupID != "" && n > 1) {
				return nil, nil, code.New(code.BadRequest, "publish batch: record %d has a DedupID or a Sequence and cannot share a batch: use Publish", i)
			}
		}
		if n > r.limits.Records {
			return nil, nil, code.New(code.TooLarge, "publish batch: %d records for shard %d exceed the limit of %d", n, acks[k].Shard, r.limits.Records).
				With(code.DetailLimit, uint64(r.limits.Records))
		}
	}
	return acks, sizes, nil
}

// laneOf chooses a record's shard.
func (r *route) laneOf(rec *Record) *lane {
	key, bound := rec.binding()
	switch {
	case rec.options.attempt != nil:
		return r.lanes[rec.options.attempt.shardOf(r.info, rec)]
	case rec.options.stray != nil && int(*rec.options.stray) < len(r.lanes): // a recreated cache may have fewer
		return r.lanes[*rec.options.stray]
	case bound:
		return r.lanes[shardOfKey(r.info, key)]
	case rec.options.sequenced:
		return r.lanes[rec.options.sequence%uint64(originalShards(r.info))]
	}
	return r.stickyLane()
}

// stickyLane returns the lane for records without a key. It skips unavailable shards, unless all are.
func (r *route) stickyLane() *lane {
	first := r.sticky.Load()
	if l := r.lanes[first]; !l.health.avoided.Load() {
		return l
	}
	for i := range r.lanes {
		if l := r.lanes[(int(first)+i)%len(r.lanes)]; !l.health.avoided.Load() {
			r.sticky.CompareAndSwap(first, l.shard)
			return l
		}
	}
	return r.lanes[first]
}
