// SPDX-License-Identifier: Apache-2.0

package client

import (
	"margay.dev/router/hash"
	"margay.dev/wire"
)

// shardOfKey returns the shard of a log that holds a key.
func shardOfKey(info *wire.LogInfo, key []byte) uint32 {
	return shardAmong(info.Partitioner, key, len(info.Shards))
}

func shardAmong(p wire.Partitioner, key []byte, shards int) uint32 {
	if p == wire.PartitionerMurmur2 {
		return hash.Murmur2Shard(key, shards)
	}
	return hash.Shard(key, shards)
}
