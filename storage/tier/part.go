// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/batch"
)

const partsDir = "open/"

// Part identifies an object with some consecutive batches of a segment that was still open. It has the
// layout of a segment's object, but no row. Only a recovery reads it.
type Part struct {
	// Name's Generation is that of the last batch. Together with To, it identifies the log's history.
	Name Name
	// Previous is the hash of the part that ends at Name.From, or zero if the segment begins there.
	Previous uint64
	ToOffset uint64 // offset after the last record
}

// PartsPrefix returns the prefix of all parts of a shard.
func PartsPrefix(log batch.LogID, shard uint32) string { return ShardPrefix(log, shard) + partsDir }

// String returns the name in the store.
func (p Part) String() string {
	prefix := ShardPrefix(p.Name.Log, p.Name.Shard)
	return fmt.Sprintf("%s%s%s_%016x-%d", prefix, partsDir, strings.TrimPrefix(p.Name.String(), prefix), p.Previous, p.ToOffset)
}

// ParsePart parses a result of [Part.String]. For any other name, ok is false.
func ParsePart(name string) (p Part, ok bool) {
	stem, rest, found := strings.Cut(name, "_")
	if !found {
		return Part{}, false
	}
	p.Name, ok = ParseName(strings.Replace(stem, partsDir, "", 1))
	_, err := fmt.Sscanf(rest, "%x-%d", &p.Previous, &p.ToOffset)
	if !ok || err != nil || p.String() != name {
		return Part{}, false
	}
	return p, true
}

// Chains links the parts of one shard. Each chain begins a segment, and ends with a part that no other
// continues. They are sorted by their ends, and may share their first parts.
func Chains(parts []Part) (chains [][]Part) {
	type link struct{ sequence, hash uint64 }
	ending, continued := map[link]Part{}, map[link]bool{}
	for _, p := range parts {
		ending[link{p.Name.To, p.Name.Hash}] = p
		continued[link{p.Name.From, p.Previous}] = true
	}
	byEnd := func(a, b Part) int { return cmp.Compare(a.Name.To, b.Name.To) }
	for _, last := range slices.SortedStableFunc(slices.Values(parts), byEnd) {
		if continued[link{last.Name.To, last.Name.Hash}] {
			continue
		}
		var chain []Part
		for p, found := last, true; found; p, found = ending[link{p.Name.From, p.Previous}] {
			chain = append(chain, p)
		}
		slices.Reverse(chain)
		if chain[0].Previous == 0 {
			chains = append(chains, chain)
		}
	}
	return chains
}
