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

func TestPartitionThatGotOnlyARemainderGoesFirst(t *testing.T) {
	var order servingOrder
	var got [3]int
	for range 30 {
		f := &fetching{responseLimit: 201}
		for shard := range uint32(len(got)) {
			p := &fetchPart{partitionLimit: 100}
			p.ref.Shard = shard
			f.parts = append(f.parts, p)
		}
		order.sort(f.parts)
		for _, p := range f.parts {
			for f.fits(p, f.size, 1) {
				buf := p.records.Grow(1)
				*buf = append(*buf, 0)
			}
			f.size += p.size()
			got[p.ref.Shard] += p.size()
		}
		order.advance(f.parts)
	}
	if got != [3]int{2010, 2010, 2010} {
		t.Errorf("the partitions got %v bytes", got)
	}
}
