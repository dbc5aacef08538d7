// SPDX-License-Identifier: Apache-2.0

package leader

import "testing"

func TestStallWatch(t *testing.T) {
	type round struct {
		now, pulse   int64
		mark, length uint64
		stalled      int64
	}
	for name, rounds := range map[string][]round{
		"idle without claims": {{now: 1000}, {now: 9000}, {now: 9010, pulse: 10}},
		"a round is late":     {{now: 10, pulse: 10}, {now: 30, pulse: 10}, {now: 130, pulse: 10, stalled: 90}, {now: 140, pulse: 10}},
		"commits keep coming": {
			{now: 15, pulse: 10, mark: 1, length: 3}, {now: 30, pulse: 10, mark: 2, length: 4}, {now: 45, pulse: 10, mark: 3, length: 5},
		},
		"nothing commits": {
			{now: 10, pulse: 10, length: 1},
			{now: 20, pulse: 10, length: 1},
			{now: 30, pulse: 10, length: 2},
			{now: 40, pulse: 10, length: 2, stalled: 30},
			{now: 50, pulse: 10, mark: 2, length: 2},
			{now: 60, pulse: 10, mark: 2, length: 2},
		},
	} {
		var w stallWatch
		for _, r := range rounds {
			if got := w.observe(r.now, r.pulse, r.mark, r.length); got != r.stalled {
				t.Errorf("%s: a stall of %d at %d, want %d", name, got, r.now, r.stalled)
			}
		}
	}
}
