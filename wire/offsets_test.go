// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"testing"

	"margay.dev/wire/batch"
)

func TestOverlappingHolesCountOnce(t *testing.T) {
	holes := Holes{Ranges: []batch.OffsetRange{{From: 10, To: 30}, {From: 15, To: 20}, {From: 25, To: 40}}}
	for _, c := range []struct{ from, to, want uint64 }{{0, 50, 20}, {12, 35, 0}, {35, 45, 5}, {50, 0, 0}} {
		if got := holes.Outside(c.from, c.to); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
