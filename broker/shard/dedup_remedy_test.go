// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/batch"
)

// blankRows returns n rows that share the memory of one page.
func blankRows(n int) dedupRows {
	return dedupRows{pages: slices.Repeat([][]batch.DedupHash{make([]batch.DedupHash, listPage)}, n/listPage+1), length: n}
}

func TestDedupLimitsRiseWithTheFormat(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want int
	}{
		{Config{}, 600_000},
		{Config{MaxDedupIDs: 8_000_000}, 2_000_000},
		{Config{SharedIDs: true}, 2_000_000},
		{Config{SharedIDs: true, MaxDedupIDs: 8_000_000}, 8_000_000},
	} {
		table := &New(c.cfg).dedups
		table.rows = blankRows(c.want - 1)
		below := table.checkSpace(0)
		table.rows = blankRows(c.want)
		if full := table.checkSpace(0); below != nil || full == nil {
			t.Errorf("%+v: got %v below %d ids, and %v with as many", c.cfg, below, c.want, full)
		}
	}
}

func TestFullDedupTableAdvisesOnlyWhatCanBeDone(t *testing.T) {
	const highest = 8_000_000 // as in the limits' reference
	for _, limit := range []int{highest - 1, highest} {
		for _, window := range []time.Duration{time.Second, 2 * time.Second} {
			table := newDedups(env{cfg: &Config{SharedIDs: true, MaxDedupIDs: limit, DedupWindow: window}})
			table.rows = blankRows(limit)
			err := table.checkSpace(0)
			if err == nil {
				t.Fatal("a full table accepted an id")
			}
			for advice, possible := range map[string]bool{
				"raise": limit < highest, "shorten": window > time.Second, "add shards": false,
			} {
				if strings.Contains(err.Message, advice) != possible {
					t.Errorf("limit %d, window %v: %q is possible: %t, but the error is %q", limit, window, advice, possible, err)
				}
			}
		}
	}
}
