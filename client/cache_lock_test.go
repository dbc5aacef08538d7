// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"math"
	"testing"
)

func TestLockFencesSortAlikeAsText(t *testing.T) {
	ascending := []LockFence{{}, {1, 9}, {1, 10}, {1, math.MaxUint64}, {9, 1}, {10, 1}, {math.MaxUint64, 1}}
	for i, a := range ascending {
		for j, b := range ascending {
			want := cmp.Compare(i, j)
			if a.Compare(b) != want || cmp.Compare(a.String(), b.String()) != want || len(a.String()) != len(b.String()) {
				t.Errorf("%v and %v: Compare is %d, want %d, also for strings of one width", a, b, a.Compare(b), want)
			}
		}
	}
	// Users store this text, and compare it with that of later releases.
	if got, want := (LockFence{2, 41}).String(), "00000000000000000002-00000000000000000041"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
