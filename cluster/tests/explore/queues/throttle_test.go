// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"math/rand/v2"
	"testing"

	"margay.dev/cluster/tests/explore"
	"margay.dev/wire/batch"
)

// drawThrottle draws limits that the messages of [wide] reach.
func drawThrottle(rng *rand.Rand) *batch.Throttle {
	draw := func() (l batch.ThrottleLimits) {
		l.MaxRunning = uint32(rng.IntN(3))
		if rng.IntN(2) == 0 {
			l.Rate, l.Period, l.Burst = 1, 30_000, uint32(rng.IntN(3))
		}
		return l
	}
	t := &batch.Throttle{Group: draw(), Key: draw()}
	if t.IsZero() {
		t.Group.MaxRunning = 3
	}
	return t
}

// Q25, Q26
func TestThrottledWalks(t *testing.T) {
	walk(t, 100, func(rng *rand.Rand) *Setup {
		s := wide(rng)
		s.Settings.Throttle = drawThrottle(rng)
		return s
	})
}

// Q25: no interleaving of a crash with another fault runs too many jobs.
func TestMaxRunningHoldsThroughCrashes(t *testing.T) {
	for _, f := range []Fault{Die, Nack, Leave, Timeout, WriteFails} {
		s := &Setup{Messages: make([]Message, 4), Settings: settings(), Consumers: 1, Credit: 4, Ready: true, Faults: Only(1, f, Crash, Late)}
		s.Settings.Throttle = &batch.Throttle{Group: batch.ThrottleLimits{MaxRunning: 1}}
		t.Log(run(t, s, explore.Options{States: max(*states, 1200), Finish: 4}))
	}
}
