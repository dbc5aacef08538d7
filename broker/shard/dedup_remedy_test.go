// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"strings"
	"testing"
	"time"
)

func TestFullDedupTableAdvisesOnlyWhatCanBeDone(t *testing.T) {
	const highest = 2_000_000 // as in the limits' reference
	ids := make([]dedup, highest)
	for _, limit := range []int{highest - 1, highest} {
		for _, window := range []time.Duration{time.Second, 2 * time.Second} {
			table := newDedups(env{cfg: &Config{MaxDedupIDs: limit, DedupWindow: window}})
			table.order, table.index = ids[:limit], newDedupIndex(nil)
			err := table.checkSpace(1, 0)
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
