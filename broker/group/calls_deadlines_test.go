// SPDX-License-Identifier: Apache-2.0

package group

import (
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestDeadlinesAreBoundedAndNeverLate(t *testing.T) {
	const calls = 3 * maxDeadlineRuns
	g := &Group{name: "g"}
	for name, x := range map[string]struct {
		step      uint64 // distance between the calls' offsets
		wait      int64  // from a call to its deadline (us)
		maxRuns   int
		forgotten uint64 // the most calls that may lose their deadline
	}{
		"lapsed":      {step: 1, wait: 1, maxRuns: 8},
		"running":     {step: 1, wait: 1 << 50, maxRuns: maxDeadlineRuns},
		"interleaved": {step: 2, wait: 1, maxRuns: maxDeadlineRuns, forgotten: calls - maxDeadlineRuns/4*3},
	} {
		var d callDeadlines
		for i := range uint64(calls) {
			now := int64(i) * deadlinePeriod
			d.add(deadlineRun{span{i * x.step, i*x.step + 1}, xxhash.Sum64String("g"), now + x.wait}, now)
			if len(d.runs) > x.maxRuns {
				t.Fatalf("%s: %d runs after %d calls", name, len(d.runs), i)
			}
		}
		for i := x.forgotten; i < calls; i++ {
			if got, want := d.of(g, i*x.step), int64(i)*deadlinePeriod+x.wait; got == 0 || got > want {
				t.Fatalf("%s: call %d has the deadline %d, want at most %d", name, i, got, want)
			}
			if x.step > 1 && d.of(g, i*x.step+1) != 0 {
				t.Fatalf("%s: the message after call %d has a deadline", name, i)
			}
		}
		d.forgetDeleted(&logView{start: calls * x.step})
		if cap(d.runs) > 0 {
			t.Errorf("%s: %d runs outlive their messages", name, cap(d.runs))
		}
	}
}
