// SPDX-License-Identifier: Apache-2.0

// Package hash maps a key to a shard. Every client must use the same mapping, so that a key's
// records stay in order.
//
// This package is not an API: it changes freely between releases.
package hash

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// Shard returns the shard, below shards, that holds key: xxhash64(key) mod shards. Shards below 1 count as 1.
func Shard(key []byte, shards int) uint32 {
	if shards <= 1 {
		return 0
	}
	return uint32(xxhash.Sum64(key) % uint64(shards))
}

// Murmur2Shard is like [Shard] for a log with the murmur2 partitioner. It agrees with the default
// partitioner of Kafka's Java client.
func Murmur2Shard(key []byte, shards int) uint32 {
	if shards <= 1 {
		return 0
	}
	return murmur2(key) &^ (1 << 31) % uint32(shards)
}

func murmur2(b []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		h = h*m ^ (k^k>>24)*m
	}
	if len(b) > 0 {
		var tail [4]byte
		copy(tail[:], b)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
