// SPDX-License-Identifier: Apache-2.0

package shard

import "hash/maphash"

// dedupIndex maps each dedup id to the position of its newest record in [dedups.order]. It holds hashes
// instead of the ids, so the garbage collector need not scan it, and growing it reads no id. The hashes have
// 128 bits and secret seeds, so two ids do not share one. A nil index ignores changes.
type dedupIndex struct {
	seeds   [2]maphash.Seed
	numbers map[[2]uint64]int64 // each is a position plus dropped
	dropped int64               // number of records that have left the front of the order
}

func newDedupIndex(order []dedup) *dedupIndex {
	x := &dedupIndex{
		seeds:   [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		numbers: make(map[[2]uint64]int64, len(order)),
	}
	for i, d := range order {
		x.add(d.id, i)
	}
	return x
}

func (x *dedupIndex) hash(id string) [2]uint64 {
	return [2]uint64{maphash.String(x.seeds[0], id), maphash.String(x.seeds[1], id)}
}

func (x *dedupIndex) find(id []byte) (position int, ok bool) {
	number, ok := x.numbers[[2]uint64{maphash.Bytes(x.seeds[0], id), maphash.Bytes(x.seeds[1], id)}]
	return int(number - x.dropped), ok
}

func (x *dedupIndex) add(id string, position int) {
	if x != nil {
		x.numbers[x.hash(id)] = x.dropped + int64(position)
	}
}

// remove forgets the record at a position, unless a newer one has its id.
func (x *dedupIndex) remove(id string, position int) {
	if x == nil {
		return
	}
	if hash := x.hash(id); x.numbers[hash] == x.dropped+int64(position) {
		delete(x.numbers, hash)
	}
}

// shift follows the removal of the first n records.
func (x *dedupIndex) shift(n int) {
	if x != nil {
		x.dropped += int64(n)
	}
}
