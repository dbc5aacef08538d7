// SPDX-License-Identifier: Apache-2.0

package offsets

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

var today = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// A log is written, copied and restored from any of its copies, at intervals from microseconds to months.
func TestNoRestoreReturnsToAUsedOffset(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		now, end := today, random.Uint64N(1e15) // the log may have been imported
		highest, copies := end, []Copy{{end, now}}
		for range 300 {
			micros := 1 + random.Uint64N(1<<random.IntN(43))
			now = now.Add(time.Duration(micros) * time.Microsecond)
			switch random.IntN(3) {
			case 0:
				end += random.Uint64N(micros + 1)
			case 1:
				copies = append(copies, Copy{end, now})
			default:
				end = copies[random.IntN(len(copies))].SkipTo(now, 0)
				if end < highest || end != Floor(now) {
					t.Fatalf("seed %d: the log continues at %d after %d; the floor is %d", seed, end, highest, Floor(now))
				}
			}
			highest = max(highest, end)
		}
	}
}

func TestSkipWithAWrongClock(t *testing.T) {
	const hour, minute = 3_600_000_000, 60_000_000
	floor, ahead := Floor(today), Floor(today.AddDate(10, 0, 0))
	for name, c := range map[string]struct {
		copy  Copy
		now   time.Time
		extra uint64
		want  uint64
	}{
		"an earlier restore was fast":  {Copy{ahead, today}, today.Add(time.Hour), 0, ahead + hour},
		"the same copy, an hour later": {Copy{ahead, today}, today.Add(2 * time.Hour), 0, ahead + 2*hour},
		"this restore is slow":         {Copy{floor, today}, today.Add(-time.Second), 0, floor + minute},
		"the copy has no date":         {Copy{floor, time.Time{}}, today, 0, floor + 365*24*hour},
		"before 1970":                  {Copy{7, time.Unix(-7200, 0)}, time.Unix(-3600, 0), 0, 7 + hour},
		"after 2219":                   {Copy{7, today}, today.AddDate(500, 0, 0), 0, Limit},
		"a small extra":                {Copy{7, today}, today, 1000, floor},
		"a large extra":                {Copy{floor, today}, today, 1000, floor + 1000},
		"no overflow":                  {Copy{math.MaxUint64, today}, today.Add(time.Hour), math.MaxUint64, Limit},
	} {
		if got := c.copy.SkipTo(c.now, c.extra); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestRestoresNeverExhaustTheOffsets(t *testing.T) {
	var end uint64
	for range 1000 {
		end = Copy{End: end}.SkipTo(today, 1e15)
	}
	if end+1e15 > 1<<53 {
		t.Errorf("the log continues at %d", end)
	}
}

func TestAfterPassesTheEndAndGainsNoLead(t *testing.T) {
	now := today
	floor := Floor(now)
	if got := After(floor-1, now); got != floor {
		t.Errorf("a log behind the clock continues at %d, want %d", got, floor)
	}
	for _, end := range []uint64{floor, 2 * floor} {
		if got := After(end, now); got <= end {
			t.Errorf("a log that ends at %d continues at %d", end, got)
		}
	}
	if got := After(1<<64-1, now); got != Limit {
		t.Errorf("a log continues at %d", got)
	}
}
