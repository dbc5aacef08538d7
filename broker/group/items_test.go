// SPDX-License-Identifier: Apache-2.0

package group

import "testing"

func TestDroppedDelayedItemsFreeTheirMemory(t *testing.T) {
	var later delayed
	for offset := range uint64(10_000) {
		later.push(item{offset: offset, to: offset + 1, at: int64(offset)})
	}
	later.drop(func(offset uint64) bool { return offset < 9990 })
	if later.len() != 10 || cap(later.items) > 100 {
		t.Errorf("%d items have a capacity of %d", later.len(), cap(later.items))
	}
}

func TestReleasesDoNotCopyTheBacklogAgainAndAgain(t *testing.T) {
	var q fifo
	for offset := range uint64(100_000) {
		q.push(item{offset: offset, to: offset + 1, level: 1})
	}
	copies := testing.AllocsPerRun(1, func() {
		for range 1000 {
			q.pushFront(item{level: 1})
		}
	})
	if copies > 1 {
		t.Errorf("1,000 releases made %v copies", copies)
	}
}
