// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math/rand/v2"
	"testing"
)

func TestLiveSetHasEachLiveMessageOnce(t *testing.T) {
	const end = 1000
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 1))
		s := randomGroups(rng, end)
		for range rng.IntN(4) { // long runs, which overlap the single messages of other groups
			from := rng.Uint64N(end - 200)
			s.groups.byID[0].passed.remove(from, from+rng.Uint64N(200))
		}
		var spans []Span
		for from := rng.Uint64N(50); from < end-200; from = spans[len(spans)-1].To + rng.Uint64N(3) {
			spans = append(spans, Span{from, from + 1 + rng.Uint64N(150)})
		}
		set := s.LiveSet(0, end)
		for i, tally := range s.LiveSet(spans[0].From, spans[len(spans)-1].To).Tallies(spans) {
			got := tally.Count
			var want uint64
			for o := spans[i].From; o < spans[i].To; o++ {
				if set.Has(o) != s.Live(o) {
					t.Fatalf("seed %d: the set is wrong about message %d", seed, o)
				}
				if s.Live(o) {
					want++
				}
			}
			if got != want {
				t.Fatalf("seed %d: %v has %d live messages, want %d", seed, spans[i], got, want)
			}
		}
	}
}

func TestTallyNoticesOtherMessagesOfTheSameNumber(t *testing.T) {
	for _, n := range []uint64{1, 100} {
		tally := func(from uint64) Tally {
			s := emptyGroups(1, 300)
			s.groups.byID[0].passed.add(0, 300)
			s.groups.byID[0].passed.remove(from, from+n)
			return s.LiveSet(0, 300).Tallies([]Span{{0, 300}})[0]
		}
		if a, b := tally(1), tally(65); a == b || a != tally(1) || a.Count != n || b.Count != n {
			t.Errorf("%d messages have the tallies %v and %v", n, a, b)
		}
	}
}
