// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/order"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// A record is careful if it has a dedup id or a condition. From format version 10, careful records share the
// lane's open batch with each other and with plain records. The leader decides each record of such an
// independent batch by itself; see [order.Line.Note]. Every caller gets the result that its record would get
// in a batch of its own.

// sharing is the part of a [flight] that concerns careful records.
type sharing struct {
	careful bool // the open batch has taken a careful record
	// outcomes holds the result of each future of an independent batch. It stays nil if all records are stored.
	outcomes []order.Outcome
	// reported holds the futures that have returned their error, and unwaited those whose wait has ended early.
	reported, unwaited futureSet
}

// futureSet is a set of the futures of an independent batch. It is safe for concurrent use.
type futureSet [batch.MaxIndependent / 64]atomic.Uint64

// add ignores the higher indexes that a plain batch can have.
func (s *futureSet) add(index uint32) {
	if index < batch.MaxIndependent {
		s[index/64].Or(1 << (index % 64))
	}
}

func (s *futureSet) addAll() {
	for i := range s {
		s[i].Store(^uint64(0))
	}
}

func (s *futureSet) has(index uint32) bool { return s[index/64].Load()&(1<<(index%64)) != 0 }

// needsOwnBatch reports whether a record cannot join any open batch.
func (l *lane) needsOwnBatch(rec *Record) bool {
	switch o := &rec.options; {
	case o.sequenced, o.apart:
		return true
	case !rec.careful():
		return false
	default: // the leader computes derives and begins calls only for a whole batch
		return o.derive != 0 || o.call != wire.CallSettings{} || !l.p.c.router.Offers(wire.FeatureIndependent)
	}
}

// mayShare reports whether a record may join the open batch, if either of them is careful. The caller holds mu.
func (l *lane) mayShare(rec *Record) bool {
	f := l.open
	switch {
	case f.count >= batch.MaxIndependent, len(f.derives) > 0, rec.options.derive != 0:
		return false
	case len(l.r.lanes) > 1 && (f.keyless || rec.free()): // a careful record would pin it to an unavailable shard
		return false
	case l.p.cfg.compression != NoCompression && f.item.Elsewhere != (rec.DedupID != ""):
		return false // a batch with a dedup id is not compressed
	default: // each of these keeps a whole batch from a recreated log
		return f.bound == (rec.options.log != nil) && f.shardKeyed == (rec.ShardKey != nil)
	}
}

// noteCareful notes the dedup id and the condition of the record at index.
func (f *flight) noteCareful(rec *Record, index int) {
	f.item.Elsewhere = f.item.Elsewhere || rec.DedupID != ""
	if o := &rec.options; o.conditional {
		f.item.Conditions = append(f.item.Conditions, wire.Condition{Record: uint32(index), Version: o.version, Generation: o.generation})
	}
}

// sealCareful decides how a batch with a careful record travels. A single record needs no decision of its
// own, and so keeps the broker's error text, and its second chance if it is overtaken.
func (f *flight) sealCareful() {
	if f.count > 1 {
		f.item.Independent = f.count
		return
	}
	f.alone = true
	f.bound = f.bound || f.expectsVersion(0)
}

func (f *flight) independent() bool { return f.item.Independent > 0 }

// condition returns the condition of the record at an index in the batch, if it has one.
func (f *flight) condition(at uint32) (wire.Condition, bool) {
	i := slices.IndexFunc(f.item.Conditions, func(c wire.Condition) bool { return c.Record == at })
	if i < 0 {
		return wire.Condition{}, false
	}
	return f.item.Conditions[i], true
}

// expectsVersion reports whether the record at an index in the batch requires a version of this very log.
func (f *flight) expectsVersion(at uint32) bool {
	c, _ := f.condition(at)
	return c.Version != 0
}

// leaveOutIndependent notes the outcomes of the records that [flight.forget] is about to remove.
func (f *flight) leaveOutIndependent(refusals []*Error) {
	if f.outcomes == nil {
		f.outcomes = make([]order.Outcome, f.count)
	}
	removed := f.item.LeaveOut(refusals)
	for index := range uint32(f.count) {
		if at, earlier := f.place(index); earlier == nil && refusals[at] != nil {
			f.outcomes[index], removed = removed[0], removed[1:]
		}
	}
}

// decide gives each future of a finished independent batch its outcome. It needs the batch's encoding.
func (f *flight) decide(err *Error) {
	if err == nil && f.outcomes == nil && f.item.AllWon() {
		return
	}
	sent := f.item.Outcomes(err, f.encoded)
	if f.outcomes == nil {
		f.outcomes = sent
		return
	}
	for index := range uint32(f.count) {
		if at, removed := f.place(index); removed == nil {
			f.outcomes[index] = sent[at]
		}
	}
}

// listFailures makes out list exactly the futures that have failed, once their outcomes are final.
func (f *flight) listFailures() {
	f.err, f.out = nil, nil
	for index, o := range f.outcomes {
		if o.Err != nil {
			f.out = append(f.out, left{index: uint32(index), err: o.Err})
		}
	}
}

// ackOf returns the acknowledgement of a record, or of the first record of a batch.
func (f *flight) ackOf(o *order.Outcome) Ack {
	return Ack{
		Shard: f.lane.Load().shard, Offset: o.Offset, Generation: o.Generation, AppendTime: time.UnixMicro(o.AppendTime),
		Replicas: int(o.Replicas), Flushed: o.Reached.Has(wire.ReachedFlushed),
		Committed: o.Reached.Has(wire.ReachedCommitted), Duplicate: o.Reached.Has(wire.ReachedDuplicate),
	}
}

// hear notes that a future has returned its error. The records of an independent batch fail for their own
// reasons, so one caller's conflict must not hide another's from Flush.
func (f *flight) hear(index uint32) {
	if f.outcomes == nil {
		f.heard.Store(true)
		return
	}
	f.reported.add(index)
	if f.firstUnreported() == nil {
		f.heard.Store(true)
	}
}

// firstUnreported returns the first error of an independent batch that no future has returned, or nil.
func (f *flight) firstUnreported() *Error {
	for _, x := range f.out {
		if f.outcomes != nil && !f.reported.has(x.index) {
			return x.err
		}
	}
	return nil
}

// suspected reports whether the application has a reason to suspect each failure of a finished flight.
func (f *flight) suspected() bool {
	switch {
	case f.heard.Load():
		return true
	case f.outcomes == nil:
		return f.abandoned.Load()
	default:
		return !slices.ContainsFunc(f.out, func(x left) bool { return !f.reported.has(x.index) && !f.unwaited.has(x.index) })
	}
}
