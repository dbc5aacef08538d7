// SPDX-License-Identifier: Apache-2.0

package idletimer

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimersOfManyLanesFireAtFewMomentsAndNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const period = 5 * time.Second
		moments := map[time.Time]bool{}
		for range 1000 {
			time.Sleep(time.Millisecond)
			d := Shorten(period)
			if d > period || d < period*9/10 {
				t.Fatalf("a period of %v became %v", period, d)
			}
			moments[time.Now().Add(d)] = true
		}
		if len(moments) > 5 {
			t.Errorf("the timers of one second fire at %d moments", len(moments))
		}
	})
}
