// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"testing"
	"time"
)

func TestWorthTwiceFollowsTheLoadAndTheDisk(t *testing.T) {
	for _, c := range []struct {
		logs     int
		quickest time.Duration
		want     int64
	}{
		{1, 200 * time.Microsecond, 64 << 10},
		{4, 200 * time.Microsecond, 32 << 10},
		{2000, 200 * time.Microsecond, 16 << 10},
		{2000, time.Second / 1024, 32 << 10},
		{2000, 10 * time.Millisecond, 64 << 10},
		{4, -time.Hour, 32 << 10}, // the clock has been set back
	} {
		if got := worthTwice(c.logs, c.quickest); got < c.want-1 || got > c.want {
			t.Errorf("with %d logs and flushes of %v, %d bytes are written twice, want %d", c.logs, c.quickest, got, c.want)
		}
	}
}
