// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"hash/maphash"
	"math/bits"
	"slices"

	"margay.dev/wire/batch"
)

// dedupRows lists the remembered ids in the order of their offsets.
type dedupRows = pagedList[batch.DedupHash]

// dedupIndex finds the newest row with a hash in [dedups.rows]. A row's number is its position plus
// first. Each bucket chains its rows' numbers from the newest to the oldest, and a number below first ends
// the chain. So an id expires without any write to its bucket, whereas deleting it from a map misses the
// processor's cache on the shard's loop.
//
// The index grows by one bucket at a time (linear hashing), so no append rehashes the table. A nil index
// ignores changes.
type dedupIndex struct {
	seed    maphash.Seed          // secret, so that no client can fill one bucket
	buckets pagedList[dedupChain] // at least one, and at least as many as there are rows
	older   pagedList[dedupChain] // for each row, its bucket before the row was added
	first   int64                 // number of the row at position 0; at least 1, so an empty bucket has no row
}

// dedupChain holds the number of a chain's newest row, above chainBits bits. Each row of the chain has
// set one of those, so the search for a new id seldom reads a row, which would miss the cache again.
type dedupChain int64

const chainBits = 16

func newDedupIndex(rows *dedupRows) *dedupIndex {
	x := &dedupIndex{seed: maphash.MakeSeed(), first: 1}
	for range max(rows.length, 1) {
		x.buckets.push(0)
	}
	for range rows.length {
		x.add(rows)
	}
	return x
}

// newest returns the position of a chain's newest row. It is negative if the chain has ended.
func (x *dedupIndex) newest(c dedupChain) int { return int(max(int64(c>>chainBits)-x.first, -1)) }

// bucket returns the bucket of a hash, and the bit that its row sets in the chain.
func (x *dedupIndex) bucket(hash batch.IDHash) (bucket *dedupChain, bit dedupChain) {
	secret := maphash.Comparable(x.seed, hash)
	mask := uint64(1)<<bits.Len(uint(x.buckets.length)) - 1
	i := secret & mask
	if i >= uint64(x.buckets.length) { // that bucket has not been split off yet
		i &= mask >> 1
	}
	return x.buckets.at(int(i)), 1 << (secret >> 56 % chainBits)
}

// find returns the position of the newest row with a hash.
func (x *dedupIndex) find(hash batch.IDHash, rows *dedupRows) (position int, ok bool) {
	bucket, bit := x.bucket(hash)
	for chain := *bucket; x.newest(chain) >= 0 && chain&bit != 0; chain = *x.older.at(position) {
		position = x.newest(chain)
		if rows.at(position).Hash == hash {
			return position, true
		}
	}
	return 0, false
}

// add indexes the first row that the index lacks.
func (x *dedupIndex) add(rows *dedupRows) {
	if x == nil {
		return
	}
	x.older.push(0)
	x.link(x.older.length-1, rows)
	if x.older.length > x.buckets.length {
		x.split(rows)
	}
}

// link makes a row the newest of its bucket.
func (x *dedupIndex) link(position int, rows *dedupRows) {
	bucket, bit := x.bucket(rows.at(position).Hash)
	chain := dedupChain((x.first+int64(position))<<chainBits) | bit
	if x.newest(*bucket) >= 0 { // otherwise its bits are those of expired rows
		chain |= *bucket & (1<<chainBits - 1)
	}
	*x.older.at(position), *bucket = *bucket, chain
}

// split adds a bucket. It takes some of the rows of the bucket whose index lacks only its highest bit.
func (x *dedupIndex) split(rows *dedupRows) {
	added := x.buckets.length
	source := x.buckets.at(added - 1<<(bits.Len(uint(added))-1))
	positions := make([]int, 0, 16)
	for i := x.newest(*source); i >= 0; i = x.newest(*x.older.at(i)) {
		positions = append(positions, i)
	}
	*source = 0
	x.buckets.push(0)
	for _, i := range slices.Backward(positions) {
		x.link(i, rows)
	}
}

// truncate forgets the rows from a position on. They must still be in rows.
func (x *dedupIndex) truncate(position int, rows *dedupRows) {
	if x == nil {
		return
	}
	for i := rows.length - 1; i >= position; i-- {
		bucket, _ := x.bucket(rows.at(i).Hash)
		*bucket = *x.older.at(i)
	}
	x.older.truncate(position)
}

// dropFirst follows the removal of the first n rows.
func (x *dedupIndex) dropFirst(n int) {
	if x != nil {
		x.first += int64(n)
		x.older.dropFirst(n)
	}
}

// isSparse reports whether a burst has left so many buckets that a new index would free most of the memory.
func (x *dedupIndex) isSparse() bool {
	return x != nil && x.buckets.length > max(8*x.older.length, 2*AssuredDedupIDs)
}
