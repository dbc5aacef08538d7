// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// R17: the table finds an id's newest record through any mix of appends, expiry and rollbacks.
func TestDedupTableAgreesWithAList(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		table := dedups{window: 1 + rng.Int64N(300)}
		anyID := func() string { return strconv.Itoa(rng.IntN(200)) }
		var list []dedup
		for now := range int64(2000) {
			switch rng.IntN(20) {
			case 0:
				table.pass(now)
				list = slices.DeleteFunc(list, func(d dedup) bool { return now-d.appendTime >= table.window })
			case 1:
				from := uint64(max(now-rng.Int64N(10), 0))
				table.cut(from)
				list = slices.DeleteFunc(list, func(d dedup) bool { return d.offset >= from })
			default:
				d := dedup{id: anyID(), offset: uint64(now), appendTime: now}
				table.store(d)
				list = append(list, d)
			}
			id := anyID()
			var got, want dedup
			for _, d := range list {
				if d.id == id {
					want = d
				}
			}
			if found := table.find([]byte(id)); found != nil {
				got = *found
			}
			if got != want {
				t.Fatalf("seed %d, step %d: id %s has the record %+v, want %+v", seed, now, id, got, want)
			}
		}
	}
}
