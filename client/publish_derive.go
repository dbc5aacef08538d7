// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"
	"sort"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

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
	shift := uint32(0)
	for _, out := range f.out {
		switch {
		case out.index == index:
			return 0, out.err
		case out.index < index:
			shift++
		}
	}
	return index - shift, nil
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
			if d.Op == wire.OpAdd {
				adds++
			}
		}
	}
	if adds >= len(f.sums) {
		return 0, false
	}
	return f.sums[adds], true
}

// leaveOut removes the record that caused a refusal, so that the unrelated records in the batch can
// be resent. It returns false if the refusal applies to the whole batch.
func (f *flight) leaveOut(err *Error, pool *builders) bool {
	live := f.count - len(f.out)
	if f.alone || live < 2 || f.encoded == nil {
		return false
	}
	n, ok := culprit(f.encoded, err)
	if !ok || n >= uint64(live) {
		return false
	}
	b := pool.get()
	if refill(b, f.encoded, int(n)) != nil {
		pool.put(b)
		return false
	}
	f.builder, f.encoded = b, nil
	at := uint32(n)
	f.derives = slices.DeleteFunc(f.derives, func(d wire.Derive) bool { return d.Record == at })
	for i := range f.derives {
		if f.derives[i].Record > at {
			f.derives[i].Record--
		}
	}
	index := at
	for _, out := range f.out { // in order of their indexes
		if out.index <= index {
			index++
		}
	}
	i := sort.Search(len(f.out), func(i int) bool { return f.out[i].index > index })
	f.out = slices.Insert(f.out, i, left{index: index, err: err})
	return true
}

// refill copies a batch's settlement and records into a builder, except for the record at skip.
func refill(b *batch.Builder, from batch.Batch, skip int) error {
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
		if i == skip {
			continue
		}
		if err := b.Add(rec); err != nil {
			return err
		}
	}
}
