// SPDX-License-Identifier: Apache-2.0

package process

import (
	"slices"
	"strconv"
	"strings"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

const (
	// DefinitionKey holds a cache's [Definition] as JSON.
	DefinitionKey = wire.ProcessorPrefix + "definition"
	// MaxPairs bounds the product of the input's and the state's shards. Each pair is a kept producer.
	MaxPairs = 1000
)

// Definition binds a state cache to one processor and one input.
type Definition struct {
	Name  string `json:"name"`
	Input string `json:"input"` // the full name
	// InputID and Starts are the input's id and each shard's earliest offset, at the first start or the last
	// reset. A shard that was added since starts at 0, so that retention cannot pass it unnoticed.
	InputID batch.LogID `json:"input_id"`
	Starts  []uint64    `json:"starts"`
	// Deletions counts the cache's earlier processors. It is all that remains of a deleted one.
	Deletions int `json:"deletions,omitempty"`
	// Deleting is set before a deletion removes anything. Without it, a missing checkpoint would look like a new one.
	Deleting bool `json:"deleting,omitempty"`
}

// Deleted returns the definition that replaces d when its processor is deleted.
func (d *Definition) Deleted() Definition { return Definition{Deletions: d.Deletions + 1} }

// producer names a checkpoint's kept producer. A shard remembers the last sequence of a forgotten
// producer, so a later processor needs other names.
func (d *Definition) producer(checkpoint string) string {
	if d.Deletions == 0 {
		return checkpoint
	}
	return checkpoint + "#" + strconv.Itoa(d.Deletions)
}

// First returns the checkpoint with which an input shard starts.
func (d *Definition) First(shard uint32) Checkpoint {
	c := Checkpoint{Input: d.InputID}
	if int(shard) < len(d.Starts) {
		c.Position.Offset = d.Starts[shard]
	}
	return c
}

// Keys names the reserved keys of the processor with this name.
type Keys string

// Prefix starts all of the processor's keys except its definition.
func (k Keys) Prefix() string { return wire.ProcessorPrefix + string(k) + "/" }

// Members starts the key of each member, which ends with the member's id.
func (k Keys) Members() string { return k.Prefix() + "member/" }

// Lock is the key of an input shard's lock.
func (k Keys) Lock(shard uint32) string { return k.ofShard("lock/", shard) }

// Blocked is the key of an input shard's [Block].
func (k Keys) Blocked(shard uint32) string { return k.ofShard("blocked/", shard) }

func (k Keys) ofShard(kind string, shard uint32) string {
	return k.Prefix() + kind + strconv.FormatUint(uint64(shard), 10)
}

// Checkpoints returns the keys of an input shard's checkpoints, by state shard. Each ends with the lowest
// number that places it there.
func (k Keys) Checkpoints(shard uint32, stateShards int, shardOf func([]byte) uint32) []string {
	keys := make([]string, stateShards)
	prefix := k.ofShard("at/", shard) + "/"
	for n, found := 0, 0; found < stateShards; n++ {
		key := prefix + strconv.Itoa(n)
		if s := shardOf([]byte(key)); keys[s] == "" {
			keys[s] = key
			found++
		}
	}
	return keys
}

// ShardOfCheckpoint returns the input shard that a key is a checkpoint of, if it is one.
func (k Keys) ShardOfCheckpoint(key string) (shard uint32, ok bool) {
	rest, ok := strings.CutPrefix(key, k.Prefix()+"at/")
	number, _, _ := strings.Cut(rest, "/")
	n, err := strconv.ParseUint(number, 10, 32)
	return uint32(n), ok && err == nil && n < wire.MaxPlacementShards
}

// IsReserved reports whether a key belongs to a processor.
func IsReserved(key []byte) bool {
	return len(key) >= len(wire.ProcessorPrefix) && string(key[:len(wire.ProcessorPrefix)]) == wire.ProcessorPrefix
}

// Assign returns the input shards of one member. The sorted members take shards in turn. The member counts
// even if the list lacks it, because a wrong assignment only wastes work.
func Assign(members []string, member string, shards int) []uint32 {
	all := slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(members), member))))
	var own []uint32
	for shard := slices.Index(all, member); shard < shards; shard += len(all) {
		own = append(own, uint32(shard))
	}
	return own
}
