// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"margay.dev/client/internal/order"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file removes the records that a broker has refused from a shared batch, so that the others can be
// resent. A future keeps its index, which [flight.place] maps to the record's new position.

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
	refusals := refusedIn(f.encoded, err)
	switch first, named := culprit(f.encoded, err); {
	case tooManyIDs(f.encoded, err):
		for r := range f.encoded.DedupIDs() {
			refusals[r.Index] = err
		}
	case named && first < uint64(len(refusals)):
		refusals[first] = err
	default:
		return false
	}
	return slices.Contains(refusals, nil) && f.remove(refusals, pool)
}

// tooManyIDs reports whether a refusal may be that of a full table of dedup ids, which does not concern the
// batch's records without an id. If it has another cause, those are refused again.
func tooManyIDs(b batch.Batch, err *Error) bool {
	return b.HasIDs() && err.Code == code.TooMany && !err.Details.Set.Has(code.DetailIndex)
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
	amended := lineOf(l).Amend(ticket, func(f *flight) bool {
		if f.alone || f.independent() || f.encoded == nil { // it may be a duplicate by its dedup id, which the shard has not checked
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
		lineOf(l).Abandon(ticket, whole)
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
			refusals[i] = order.Unmatched(m.Key, i)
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
	if f.independent() {
		f.leaveOutIndependent(refusals)
	}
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
	if from.HasIDs() {
		b.ShareIDs()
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
