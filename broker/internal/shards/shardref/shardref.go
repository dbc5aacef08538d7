// SPDX-License-Identifier: Apache-2.0

// Package shardref orders shards. Code that acts on a map of shards sorts it first, so that a
// simulation is repeatable.
package shardref

import (
	"bytes"
	"cmp"

	"margay.dev/wire/control"
)

// Compare orders shards by log id and then by number.
func Compare(a, b control.ShardRef) int {
	return cmp.Or(bytes.Compare(a.Log[:], b.Log[:]), cmp.Compare(a.Shard, b.Shard))
}
