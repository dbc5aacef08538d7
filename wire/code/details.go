// SPDX-License-Identifier: Apache-2.0

package code

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"strconv"
)

// Detail names one number that an error can carry. The values are frozen: they are the keys on the
// wire.
type Detail uint8

const (
	// DetailEarliest is the first offset that can be read.
	DetailEarliest Detail = 1
	// DetailLatest is the offset after the last one that can be read.
	DetailLatest Detail = 2
	// DetailLastSequence is the last producer sequence that was accepted, or that a refusal has fenced.
	DetailLastSequence Detail = 3
	// DetailResumeAt is the offset at which reading can resume.
	DetailResumeAt Detail = 4
	// DetailLimit is the limit that was exceeded.
	DetailLimit Detail = 5
	// DetailShard is the shard that the error is about.
	DetailShard Detail = 6
	// DetailIndex is the record, counted in its batch, or the item of a list that the error is
	// about.
	DetailIndex Detail = 7
	// DetailSubcode is the error's [Subcode].
	DetailSubcode Detail = 8

	// LastDetail is the last that this build knows; they are numbered without a gap.
	LastDetail = DetailSubcode
)

// String returns the name of the detail as documentation and logs write it.
func (d Detail) String() string {
	switch d {
	case DetailEarliest:
		return "earliest"
	case DetailLatest:
		return "latest"
	case DetailLastSequence:
		return "last_sequence"
	case DetailResumeAt:
		return "resume_at"
	case DetailLimit:
		return "limit"
	case DetailShard:
		return "shard"
	case DetailIndex:
		return "index"
	case DetailSubcode:
		return "subcode"
	}
	return "detail_" + strconv.Itoa(int(d))
}

// Details are the numbers an error carries; only those in Set mean anything.
type Details struct {
	Set                                                    DetailSet
	Earliest, Latest, LastSequence, ResumeAt, Limit, Index uint64
	Shard                                                  uint32
	Subcode                                                Subcode
	// Refused lists all records of a batch that the error applies to. If the batch is out of order, those
	// are the records that no group selects. It has no bit in Set.
	Refused Indexes
}

// DetailSet is a bit set of details: bit n for Detail n.
type DetailSet uint16

// Has reports whether d is in the set.
func (s DetailSet) Has(d Detail) bool { return d <= LastDetail && s&(1<<d) != 0 }

// Get returns the value of k and whether it is present.
func (d *Details) Get(k Detail) (uint64, bool) {
	if !d.Set.Has(k) {
		return 0, false
	}
	switch k {
	case DetailEarliest:
		return d.Earliest, true
	case DetailLatest:
		return d.Latest, true
	case DetailLastSequence:
		return d.LastSequence, true
	case DetailResumeAt:
		return d.ResumeAt, true
	case DetailLimit:
		return d.Limit, true
	case DetailShard:
		return uint64(d.Shard), true
	case DetailIndex:
		return d.Index, true
	case DetailSubcode:
		return uint64(d.Subcode), true
	}
	return 0, false
}

// Put sets k to v. Unknown details are ignored, so that a newer peer may send more.
func (d *Details) Put(k Detail, v uint64) {
	switch k {
	case DetailEarliest:
		d.Earliest = v
	case DetailLatest:
		d.Latest = v
	case DetailLastSequence:
		d.LastSequence = v
	case DetailResumeAt:
		d.ResumeAt = v
	case DetailLimit:
		d.Limit = v
	case DetailShard:
		d.Shard = uint32(v)
	case DetailIndex:
		d.Index = v
	case DetailSubcode:
		d.Subcode = Subcode(v)
	default:
		return
	}
	d.Set |= 1 << k
}

// Len returns how many details are present.
func (d *Details) Len() int { return bits.OnesCount16(uint16(d.Set)) }

// Indexes is an immutable set of the indexes of a batch's records. The zero value is empty.
type Indexes struct {
	bitmap string // little-endian words, the last of which is not zero; a string keeps [Details] comparable
}

const wordBytes = 8

// IndexesOf returns the set that has index 64*n+i if bit i of words[n] is set.
func IndexesOf(words []uint64) Indexes {
	for len(words) > 0 && words[len(words)-1] == 0 {
		words = words[:len(words)-1]
	}
	var bitmap []byte
	for _, word := range words {
		bitmap = binary.LittleEndian.AppendUint64(bitmap, word)
	}
	return Indexes{string(bitmap)}
}

// Empty reports whether the set has no index.
func (s Indexes) Empty() bool { return s.bitmap == "" }

// Has reports whether the set has an index.
func (s Indexes) Has(index int) bool {
	return index >= 0 && index/8 < len(s.bitmap) && s.bitmap[index/8]&(1<<(index%8)) != 0
}

// Words yields the words of [IndexesOf] that are not zero, with their numbers, in ascending order.
func (s Indexes) Words() iter.Seq2[int, uint64] {
	return func(yield func(int, uint64) bool) {
		for n := range len(s.bitmap) / wordBytes {
			word := binary.LittleEndian.Uint64([]byte(s.bitmap[n*wordBytes:][:wordBytes]))
			if word != 0 && !yield(n, word) {
				return
			}
		}
	}
}
