// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"testing"
)

// A key's backlog may have a million messages, so a retry that moved it would stall the shard.
func TestRetriesGoFirstWithoutMovingTheBacklog(t *testing.T) {
	var q keyQueue
	for offset := range uint64(1000) {
		q.add(item{offset: offset})
	}
	running := []item{q.pop(), q.pop(), q.pop()}
	next := q.first()

	for _, i := range []int{1, 2, 0} {
		q.add(running[i])
	}
	var retried []uint64
	for range running {
		retried = append(retried, q.pop().offset)
	}
	if want := []uint64{0, 1, 2}; !slices.Equal(retried, want) {
		t.Errorf("the retries came as %v, want %v", retried, want)
	}
	if q.first() != next || next.offset != 3 {
		t.Errorf("the backlog has moved: the slot of offset 3 now holds %d", next.offset)
	}
}
