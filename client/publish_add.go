// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file fills a [lane]'s batches.

// add appends a record to the open batch. The caller has charged its size, and must release it on
// error.
func (l *lane) add(rec *Record, size int64) (Future, error) {
	if l.needsOwnBatch(rec) {
		single := []Record{*rec}
		single[0].options.apart = true
		f, err := l.addBatch(single, []int{0}, size, nil)
		return Future{f: f}, err
	}
	now := time.Now()
	careful := rec.careful()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return Future{}, errLaneEnded
	}
	switch f := l.open; {
	case f == nil:
	case f.call != rec.options.call, f.count >= batchRecords, int64(f.builder.Size())+size > l.maxBatchBytes:
		l.seal()
	case (careful || f.careful) && !l.mayShare(rec):
		l.seal()
	}
	if l.open == nil {
		l.open = l.begin(now)
	}
	err := rec.addTo(l.open.builder, now)
	if errors.Is(err, batch.ErrFull) && l.open.count > 0 {
		l.seal()
		l.open = l.begin(now)
		err = rec.addTo(l.open.builder, now)
	}
	if err != nil {
		if l.open.count == 0 {
			l.r.builders.put(l.open.builder)
			l.open = nil
		}
		return Future{}, refusal(err)
	}
	f := Future{f: l.open, index: uint32(l.open.count)}
	l.open.derived(rec, l.open.count)
	l.open.noteDeadline(rec, now)
	if careful {
		l.open.careful = true
		l.open.noteCareful(rec, l.open.count)
	}
	l.open.count++
	l.open.call = rec.options.call
	l.open.shardKeyed = l.open.shardKeyed || rec.ShardKey != nil
	l.open.bound = l.open.bound || rec.options.log != nil
	l.open.charged += size
	free := rec.free()
	l.open.keyless = l.open.keyless || free
	l.added(l.open, free, rec.options.awaited)
	l.wakeWriter(now)
	return f, nil
}

// addBatch queues the picked records as one atomic batch, together with an optional settlement.
func (l *lane) addBatch(recs []Record, pick []int, size int64, settles *batch.Settlement) (*flight, error) {
	call := recs[pick[0]].options.call
	if slices.ContainsFunc(pick, func(i int) bool { return recs[i].options.call != call }) {
		return nil, code.New(code.BadRequest, "publish batch: the records of shard %d must have the same KeepReply and ReplyFrom", l.shard)
	}
	now := time.Now()
	f := l.begin(now)
	f.alone, f.call = true, call
	if settles != nil {
		if err := f.builder.SetSettlement(*settles); err != nil {
			l.r.builders.put(f.builder)
			return nil, refusal(err)
		}
	}
	for n, i := range pick {
		if err := recs[i].addTo(f.builder, now); err != nil {
			l.r.builders.put(f.builder)
			if errors.Is(err, batch.ErrFull) {
				return nil, code.New(code.TooLarge, "publish batch: the records of shard %d do not fit one batch", l.shard)
			}
			return nil, refusal(err)
		}
		f.derived(&recs[i], n)
		f.noteDeadline(&recs[i], now)
		f.count++
		f.keyless = f.keyless || recs[i].free()
		f.item.Sequence = recs[i].options.sequence
		f.noteCareful(&recs[i], n)
	}
	first := &recs[pick[0]]
	f.bound = !first.options.apart || first.options.sequenced || first.options.version != 0 || first.options.log != nil
	f.shardKeyed, f.charged = first.ShardKey != nil, size
	if a := first.options.attempt; a != nil {
		f.external = a.identify(l)
	}
	if first.options.probe {
		f.item.Probe = uint32(len(l.r.lanes))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		l.r.builders.put(f.builder)
		return nil, errLaneEnded
	}
	if err := lineOf(l).Broken(); err != nil {
		l.r.builders.put(f.builder)
		return nil, err
	}
	l.seal()
	// Deadlines must not decrease along the line, and another batch may have been queued since
	// begin.
	f.deadline = time.Now().Add(l.p.cfg.deliveryTimeout)
	l.open = f
	free := settles == nil && !slices.ContainsFunc(pick, func(i int) bool { return !recs[i].free() })
	l.added(f, free, !first.options.apart || first.options.awaited)
	l.seal()
	l.wakeWriter(now)
	l.signal()
	return f, nil
}

func (l *lane) begin(now time.Time) *flight {
	f := &flight{
		builder: l.r.builders.get(), done: make(chan struct{}),
		deadline: now.Add(l.p.cfg.deliveryTimeout),
	}
	f.number = l.r.batches.Add(1)
	f.lane.Store(l)
	return f
}

// seal closes the open batch and queues it. The caller holds mu.
func (l *lane) seal() {
	f := l.open
	if f == nil {
		return
	}
	l.open = nil
	if f.careful {
		f.sealCareful()
	}
	f.item.Value, f.item.Deadline = f, f.deadline
	lineOf(l).Push(&f.item)
	if f.keyless {
		l.sealedKeyless()
	}
}
