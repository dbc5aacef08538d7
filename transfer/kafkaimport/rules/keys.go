// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"hash/maphash"
	"maps"

	"margay.dev/transfer/kafkaimport/records"
)

// Keys compares the last record of each key in a compacted partition. Its memory is bounded: if there are
// too many keys, it leaves some to later passes over the same records.
type Keys struct {
	seeds   [2]maphash.Seed
	maxKeys int
	part    keyPart   // the keys of this pass
	later   []keyPart // those of later passes
	last    map[keyHash]lastRecords
}

type keyHash [2]uint64

// keyPart selects the keys whose hash has the given bits under the mask.
type keyPart struct{ mask, bits uint64 }

func (p keyPart) has(h keyHash) bool { return h[0]&p.mask == p.bits }

type lastRecords struct {
	newest       int64 // the highest offset of the key on either side, also that of a tombstone
	source, copy int64 // the offset of the key's value, or -1 if it has none
}

// NewKeys returns a comparison that holds up to maxKeys keys at a time.
func NewKeys(maxKeys int) *Keys {
	return &Keys{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, maxKeys: maxKeys, last: map[keyHash]lastRecords{}}
}

// Add notes the records at one offset, of which one may be nil. Offsets must ascend within a pass. Whether
// two records at one offset are equal is left to [Scope.Compare].
func (k *Keys) Add(source, copied *records.Record) {
	if source != nil {
		k.add(source, func(l *lastRecords) *int64 { return &l.source })
	}
	if copied != nil {
		k.add(copied, func(l *lastRecords) *int64 { return &l.copy })
	}
}

func (k *Keys) add(r *records.Record, side func(*lastRecords) *int64) {
	if !r.HasKey() { // it replaces no record
		return
	}
	key, tombstone := r.Key()
	h := keyHash{maphash.Bytes(k.seeds[0], key), maphash.Bytes(k.seeds[1], key)}
	if !k.part.has(h) {
		return
	}
	l, known := k.last[h]
	if !known {
		l = lastRecords{source: -1, copy: -1}
	}
	l.newest, *side(&l) = r.Offset, r.Offset
	if tombstone {
		*side(&l) = -1
	}
	k.last[h] = l
	for len(k.last) > k.maxKeys {
		k.halve()
	}
}

func (k *Keys) halve() {
	bit := k.part.mask + 1
	k.part.mask |= bit
	k.later = append(k.later, keyPart{k.part.mask, k.part.bits | bit})
	maps.DeleteFunc(k.last, func(h keyHash, _ lastRecords) bool { return !k.part.has(h) })
}

// EndPass reports the keys that differ, by the offset of a value, and returns whether another pass is needed.
// The pass must have read each side to its latest end, because compaction there may have removed a record
// for a newer one. end is where the copy ended before the first pass.
func (k *Keys) EndPass(s Scope, end int64, differs func(offset int64, d Difference)) (again bool) {
	for _, l := range k.last {
		switch {
		case l.source == l.copy || l.newest >= end: // a newer record is yet to be copied
		case l.source > l.copy && !s.CopyCompacted: // [Scope.Compare] has found it
		case l.source > l.copy: // the copy's start is no excuse, because only compaction moves it
			differs(l.source, Missing)
		case l.copy > l.source && l.copy >= s.SourceStart: // as after a tombstone that expired unread
			differs(l.copy, Extra)
		}
	}
	clear(k.last)
	if len(k.later) == 0 {
		return false
	}
	k.part, k.later = k.later[0], k.later[1:]
	return true
}
