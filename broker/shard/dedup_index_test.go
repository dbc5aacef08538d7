// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"margay.dev/wire/batch"
)

// rowOf returns the row of an id without a key.
func rowOf(id string, offset uint64, appendTime int64) batch.DedupHash {
	return batch.DedupHash{Hash: batch.HashID([]byte(id), nil), Offset: offset, AppendTime: appendTime}
}

// R17: the table finds an id's newest record through any mix of appends, expiry and rollbacks.
func TestDedupTableAgreesWithAList(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		table := dedups{window: 1 + rng.Int64N(600)}
		anyID := func() string { return strconv.Itoa(rng.IntN(400)) }
		var list []batch.DedupHash
		for now := range int64(2000) {
			switch n := rng.IntN(1000); {
			case n == 0: // most rows expire at once
				at := now + table.window - 5
				table.pass(at)
				list = slices.DeleteFunc(list, func(d batch.DedupHash) bool { return at-d.AppendTime >= table.window })
			case n < 50:
				table.pass(now)
				list = slices.DeleteFunc(list, func(d batch.DedupHash) bool { return now-d.AppendTime >= table.window })
			case n < 100:
				from := uint64(max(now-rng.Int64N(10), 0))
				table.cut(from)
				list = slices.DeleteFunc(list, func(d batch.DedupHash) bool { return d.Offset >= from })
			default:
				row := rowOf(anyID(), uint64(now), now)
				table.store(row)
				list = append(list, row)
			}
			id := []byte(anyID())
			hash := batch.HashID(id, nil)
			var got, want batch.DedupHash
			for _, d := range list {
				if d.Hash == hash {
					want = d
				}
			}
			if position, ok := table.find(hash, id); ok {
				got = *table.rows.at(position)
			}
			if got != want {
				t.Fatalf("seed %d, step %d: id %s has the record %+v, want %+v", seed, now, id, got, want)
			}
		}
	}
}

func TestPagedListAgreesWithASlice(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	sizes := []int{0, 1, 7, listPage - 1, listPage, listPage + 1, 2 * listPage}
	var (
		list pagedList[int]
		want []int
	)
	for step := range 1000 {
		n := sizes[rng.IntN(len(sizes))]
		switch rng.IntN(3) {
		case 0:
			n = min(n, len(want))
			list.dropFirst(n)
			want = want[n:]
		case 1:
			n = max(len(want)-n, 0)
			list.truncate(n)
			want = want[:n]
		default:
			for range n {
				want = append(want, rng.Int())
				list.push(want[len(want)-1])
			}
		}
		from := rng.IntN(len(want) + 1)
		to := from + rng.IntN(len(want)-from+1)
		got := slices.Concat(slices.Collect(list.spans(from, to))...)
		if list.length != len(want) || !slices.Equal(got, want[from:to]) || (from < to && *list.at(from) != want[from]) {
			t.Fatalf("step %d: the list of %d differs from the slice of %d between %d and %d", step, list.length, len(want), from, to)
		}
	}
}
