// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"time"
)

func TestResponseLimitFollowsTheLink(t *testing.T) {
	for name, c := range map[string]struct {
		current uint32
		size    int
		took    time.Duration
		want    uint32
	}{
		"4 Mbit/s":                  {64 << 10, 7 << 20, 15 * time.Second, 64 << 10},
		"100 Mbit/s":                {64 << 10, 7 << 20, 600 * time.Millisecond, 1 << 20},
		"loopback":                  {64 << 10, 7 << 20, 10 * time.Millisecond, 16 << 20},
		"a buffered response":       {64 << 10, 100 << 10, 0, 256 << 10},
		"a smaller, quick response": {16 << 20, 100 << 10, 100 * time.Microsecond, 16 << 20},
		"a link that has slowed":    {16 << 20, 100 << 10, 200 * time.Millisecond, 64 << 10},
	} {
		if got := nextResponseLimit(c.current, c.size, c.took); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
