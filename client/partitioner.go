// SPDX-License-Identifier: Apache-2.0

package client

import (
	"margay.dev/router/hash"
	"margay.dev/wire"
)

// shardOfKey returns the shard of a log that holds a key.
func shardOfKey(info *wire.LogInfo, key []byte) uint32 {
	if info.Partitioner == wire.PartitionerMurmur2 {
		return hash.Murmur2Shard(key, len(info.Shards))
	}
	return hash.Shard(key, len(info.Shards))
}
