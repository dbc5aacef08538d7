// SPDX-License-Identifier: Apache-2.0

package group

import (
	"maps"
	"math/rand/v2"
	"testing"
)

func TestDueRunsCountWhatASetLacks(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var runs dueRuns
	dues := map[uint64]int64{}
	var end uint64
	for now := range int64(60) {
		for range rng.IntN(3 * pageRuns) {
			end += rng.Uint64N(3)
			due := now + 1 + rng.Int64N(40)
			for range 1 + rng.IntN(3) {
				runs.add(end, due)
				dues[end] = due
				end++
			}
		}
		var passed ranges
		for range rng.IntN(1 << rng.IntN(12)) {
			from := rng.Uint64N(end + 1)
			passed.add(from, from+rng.Uint64N(20))
		}
		var want uint64
		for offset := range dues {
			if !passed.has(offset) {
				want++
			}
		}
		if got := runs.missingFrom(&passed); got != want {
			t.Fatalf("at %d, the set lacks %d messages, want %d", now, got, want)
		}
		runs.drop(now, 0)
		maps.DeleteFunc(dues, func(_ uint64, due int64) bool { return due <= now })
	}
	runs.drop(0, end)
	if len(runs.pages) != 0 || runs.bytes != 0 {
		t.Errorf("%d pages and %d bytes are left", len(runs.pages), runs.bytes)
	}
}
