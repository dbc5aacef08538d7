// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// Repairs is a range of sequences that has all the gaps that repairs have left in a shard's history. To is
// exclusive, and zero if there was no repair.
//
// A copy that is built after the log's start has passed a gap does not have that gap, but a standby that
// still holds those batches must learn of it. So every opening batch and checkpoint repeats the range.
type Repairs struct{ From, To uint64 }

// repairsProducer is the id under which the range is stored, in the way of [forkProducer].
const repairsProducer = 0xffffffff_67617073

// With returns the range that also has a gap.
func (r Repairs) With(from, to uint64) Repairs {
	if r.To == 0 {
		return Repairs{from, to}
	}
	return Repairs{min(r.From, from), max(r.To, to)}
}

// NoteGap adds one of the log's gaps to [View.Repairs]. Call it between the replay and the first append.
func (c *Core) NoteGap(from, to uint64) { c.log.repairs = c.log.repairs.With(from, to) }

// entries returns the entry of the range, unless that is empty.
func (r Repairs) entries() []batch.Entry {
	if r.To == 0 {
		return nil
	}
	return []batch.Entry{batch.Producer{
		ID: repairsProducer, LastSequence: r.To, LastAppend: placementTime,
		Window: []batch.Stored{{Sequence: r.To, BaseOffset: r.From, AppendTime: placementTime}},
	}}
}

// repairsIn returns the range that a producer's entry stands for, if it does.
func repairsIn(e batch.Producer) (_ Repairs, ok bool) {
	if e.ID != repairsProducer || len(e.Window) != 1 || e.Window[0].AppendTime != placementTime {
		return Repairs{}, false
	}
	return Repairs{From: e.Window[0].BaseOffset, To: e.Window[0].Sequence}, true
}
