// SPDX-License-Identifier: Apache-2.0

package epoch

import (
	"math"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

func created() time.Time { return time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC) }

// after returns the generation of a restore or a forced promotion.
func after(d time.Duration) uint64 { return uint64(created().Add(d).UnixMicro()) }

func TestEpochsRiseWithEveryPossibleLoss(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		standalone  bool
		generations []uint64
	}{
		"elections":         {false, []uint64{0, 1, 2, 3, 5000, after(time.Hour)}},
		"an early restore":  {false, []uint64{1, after(0)}},
		"forced promotions": {false, []uint64{after(time.Minute), after(time.Minute) + 1<<20, after(30 * year)}},
		"restarts":          {true, []uint64{1, 1002, 2003, 2003 + uint64(year.Milliseconds()), after(year + time.Minute)}},
	} {
		s, last := NewScale(created(), c.standalone), Min
		for _, g := range c.generations {
			if s.Of(g) <= last {
				t.Errorf("%s: generation %d has the epoch %d, after %d", name, g, s.Of(g), last)
			}
			last = s.Of(g)
		}
		if successor := NewScale(created().Add(31*year), c.standalone).Of(1); successor <= last {
			t.Errorf("%s: a later log begins with the epoch %d, after %d", name, successor, last)
		}
	}
}

func TestEpochsStayInRange(t *testing.T) {
	if got := NewScale(created(), false).Of(math.MaxUint64); got != math.MaxInt32 {
		t.Errorf("the last generation has the epoch %d", got)
	}
	if got := NewScale(time.Time{}, false).Of(0); got != Min {
		t.Errorf("a log without a time begins with the epoch %d", got)
	}
}

func TestEndIsWhereAClientsViewDiverges(t *testing.T) {
	const earliest, latest = 5, 90
	s, forced := NewScale(created(), false), after(time.Hour)
	h := History{s, []batch.GenerationStart{
		{Generation: 2},
		{Generation: 4, Offset: 20},
		{Generation: 5, Offset: 20},
		{Generation: forced, Offset: 60, Lossy: true},
		{Generation: forced + 1, Offset: 80},
	}}
	for name, c := range map[string]struct {
		asked, found int32
		end          int64
	}{
		"before the log":              {s.Of(1), s.Of(1), 0},
		"ended":                       {s.Of(2), s.Of(2), 20},
		"never led":                   {s.Of(3), s.Of(2), 20},
		"without records":             {s.Of(4), s.Of(4), 20},
		"truncated by force":          {s.Of(5), s.Of(5), 60},
		"missed by the forced leader": {s.Of(6), s.Of(5), earliest},
		"current":                     {s.Of(forced), s.Of(forced), latest},
		"future":                      {s.Of(forced) + 1, None, -1},
		"unknown":                     {None, None, -1},
	} {
		if found, end := h.End(c.asked, earliest, latest); found != c.found || end != c.end {
			t.Errorf("%s: epoch %d ends at %d, want epoch %d and %d", name, found, end, c.found, c.end)
		}
	}
	for offset, generation := range map[uint64]uint64{0: 2, 19: 2, 20: 5, latest: forced} {
		if got := h.At(offset); got != s.Of(generation) {
			t.Errorf("offset %d has the epoch %d, want %d", offset, got, s.Of(generation))
		}
	}
}
