// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"math/rand/v2"
	"testing"

	"margay.dev/cluster/internal/history/cache"
)

// The mixes of operations on one key.
var asked = map[string][]cache.Op{
	"values":  {cache.Get, cache.Get, cache.Put, cache.Put, cache.Delete},
	"sums":    {cache.Get, cache.Get, cache.Add, cache.Add, cache.Add, cache.Delete},
	"touched": {cache.Get, cache.Get, cache.Put, cache.Touch, cache.Delete},
}

// On short histories, valid and corrupted, the search agrees with an exhaustive checker. It is
// stricter on a few corrupted ones, where expiry times would have to go backwards.
func TestSearchAgreesWithAnotherChecker(t *testing.T) {
	for name, ops := range asked {
		t.Run(name, func(t *testing.T) {
			var v cache.Verdicts
			for seed := range uint64(600) {
				s := newShop(seed, "")
				s.only, s.losing, s.width, s.steps = ops, 3+int(seed%8), 4+int(seed%5), 60
				s.run()
				for range seed % 3 {
					s.Spoil(rand.New(rand.NewPCG(seed, 2)))
				}
				stricter := v.Stricter
				if err := s.Compare(&v, 300_000); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				if v.Stricter > stricter && seed%3 == 0 {
					t.Fatalf("seed %d: the checker rejected a valid history", seed)
				}
			}
			t.Logf("%+v", v)
			if v.Good < 200 || v.Bad < 50 || v.Stricter > v.Bad/50 {
				t.Errorf("too few valid or invalid histories, or too many stricter verdicts: %+v", v)
			}
		})
	}
}

// Long histories with many overlapping and lost operations are decided in few steps.
func TestLongHistories(t *testing.T) {
	for name, ops := range asked {
		t.Run(name, func(t *testing.T) {
			caught, unjudged := 0, 0
			for seed := range uint64(60) {
				s := newShop(seed, "")
				s.only, s.losing, s.width, s.steps, s.Steps = ops, 60+int(seed%40), 10+int(seed%30), 1800, 500_000
				if found := s.run(); len(found) > 0 {
					t.Errorf("seed %d, %d attempts: %v", seed, s.count, found)
				}
				s.Spoil(rand.New(rand.NewPCG(seed, 2)))
				for _, v := range s.Check() {
					if v.Kind != cache.Undecided {
						caught++
						break
					}
					unjudged++
				}
			}
			t.Logf("%d corrupted histories were caught, %d undecided", caught, unjudged)
			if caught < 25 || unjudged > 10 {
				t.Errorf("%d corrupted histories were caught, %d undecided; want at least 25 and at most 10", caught, unjudged)
			}
		})
	}
}
