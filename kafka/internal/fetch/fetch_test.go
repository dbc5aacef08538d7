// SPDX-License-Identifier: Apache-2.0

package fetch

import "testing"

func TestOnlyAFirstBatchExceedsTheLimits(t *testing.T) {
	for name, c := range map[string]struct {
		others, own, size int
		want              bool
	}{
		"first of the response":     {0, 0, 5000, true},
		"first of the partition":    {10, 0, 500, true},
		"over the response's limit": {600, 0, 500, false},
		"over the partition's":      {0, 60, 50, false},
		"within both":               {10, 50, 50, true},
	} {
		p := &fetchPart{partitionLimit: 100}
		buf := p.records.Grow(c.own)
		*buf = (*buf)[:c.own]
		if got := (&fetching{responseLimit: 1000}).fits(p, c.others, c.size); got != c.want {
			t.Errorf("%s: fits is %v", name, got)
		}
	}
}
