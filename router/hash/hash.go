// SPDX-License-Identifier: Apache-2.0

// Package hash maps a key to a shard. Every client must use the same mapping, so that a key's
// records stay in order.
//
// This package is not an API: it changes freely between releases.
package hash

import "github.com/cespare/xxhash/v2"

// Shard returns the shard, below shards, that holds key: xxhash64(key) mod shards. Shards below 1 count as 1.
func Shard(key []byte, shards int) uint32 {
	if shards <= 1 {
		return 0
	}
	return uint32(xxhash.Sum64(key) % uint64(shards))
}
