// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"hash/maphash"
	"math/bits"
)

// dedupIndex finds the newest record with an id in [dedups.order]. A record's number is its position plus
// first. Each bucket chains its records' numbers from the newest to the oldest, and a number below first ends
// the chain. So an id expires without any write to the index, whereas deleting it from a map misses the
// processor's cache on the shard's loop. A nil index ignores changes.
type dedupIndex struct {
	seed    maphash.Seed // secret, so that no client can fill one bucket
	buckets []dedupChain // the length is a power of two
	links   []dedupLink  // a ring, indexed by number; the length is a power of two
	first   int64        // number of the record at position 0; at least 1, so an empty bucket has no record
}

// dedupLink is a record's place in its bucket's chain.
type dedupLink struct {
	hash  uint64
	older dedupChain // the bucket before the record was added
}

// dedupChain holds the number of a chain's newest record, above chainBits bits. Each record of the chain has
// set one of those, so the search for a new id seldom reads a link, which would miss the cache again.
type dedupChain int64

const chainBits = 16

func (c dedupChain) newest() int64 { return int64(c >> chainBits) }

// chainBit returns a record's bit. It depends on the top of the hash, because the bottom selects the bucket.
func chainBit(hash uint64) dedupChain { return 1 << (hash >> 56 % chainBits) }

// newDedupIndex returns an index of order that has capacity for at least half as many records again.
func newDedupIndex(order []dedup) *dedupIndex {
	capacity := 1 << bits.Len(uint(len(order)+len(order)/2))
	x := &dedupIndex{
		seed: maphash.MakeSeed(), buckets: make([]dedupChain, capacity), links: make([]dedupLink, capacity), first: 1,
	}
	for i, d := range order {
		x.add(d.id, i)
	}
	return x
}

func (x *dedupIndex) bucket(hash uint64) *dedupChain {
	return &x.buckets[hash&uint64(len(x.buckets)-1)]
}

func (x *dedupIndex) link(number int64) *dedupLink { return &x.links[number&int64(len(x.links)-1)] }

// find returns the newest record of order that has an id, or nil.
func (x *dedupIndex) find(id []byte, order []dedup) *dedup {
	hash := maphash.Bytes(x.seed, id)
	for chain := *x.bucket(hash); chain.newest() >= x.first && chain&chainBit(hash) != 0; {
		d, link := &order[chain.newest()-x.first], x.link(chain.newest())
		if link.hash == hash && d.id == string(id) {
			return d
		}
		chain = link.older
	}
	return nil
}

// lacks reports whether the index has no capacity for a record at a position.
func (x *dedupIndex) lacks(position int) bool { return x != nil && position >= len(x.links) }

// add indexes a record that follows all others. The index must have capacity for it.
func (x *dedupIndex) add(id string, position int) {
	if x == nil {
		return
	}
	hash, number := maphash.String(x.seed, id), x.first+int64(position)
	older := *x.bucket(hash)
	chain := dedupChain(number<<chainBits) | chainBit(hash)
	if older.newest() >= x.first { // otherwise its bits are those of expired records
		chain |= older & (1<<chainBits - 1)
	}
	*x.link(number) = dedupLink{hash: hash, older: older}
	*x.bucket(hash) = chain
}

// removeLast undoes the latest add, whose record is at a position.
func (x *dedupIndex) removeLast(position int) {
	if x != nil {
		link := x.link(x.first + int64(position))
		*x.bucket(link.hash) = link.older
	}
}

// shift follows the removal of the first n records.
func (x *dedupIndex) shift(n int) {
	if x != nil {
		x.first += int64(n)
	}
}
