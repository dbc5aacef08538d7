// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// This file checks the throttles of the [contest] (Q25, Q26). It counts what the handlers really run and start.

const (
	// longJob outlasts some changes of leader, and no claim.
	longJob = contestAckWait / 2
	// rateSlack is how early Q26 lets a delivery be (us).
	rateSlack = 10_000
)

// throttleModel is the part of a [modelGroup] that concerns its throttle.
type throttleModel struct {
	throttle     *batch.Throttle // nil for none
	starts       []*heldJob      // empty without a throttle
	excusedUntil time.Duration   // until when an exception of Q25 applies
}

func drawThrottle(rng *rand.Rand) *batch.Throttle {
	draw := func(running uint32) batch.ThrottleLimits {
		l := batch.ThrottleLimits{MaxRunning: running}
		if rng.IntN(2) == 0 {
			l.Rate, l.Period, l.Burst = oneOf[uint32](rng, 20, 50), 1_000_000, oneOf[uint32](rng, 0, 3)
		}
		return l
	}
	return &batch.Throttle{Group: draw(oneOf[uint32](rng, 1, 2, 3)), Key: draw(oneOf[uint32](rng, 0, 0, 1))}
}

// checkRunning checks the jobs that are running when a worker has just started one.
func (c *contest) checkRunning(g *modelGroup, started *heldJob) error {
	if g.throttle == nil {
		return nil
	}
	g.starts = append(g.starts, started)
	var all, ofKey int
	for _, x := range c.workers {
		if x.ended {
			continue
		}
		for _, h := range x.running {
			if h.session.group != g {
				continue
			}
			if h.overslept || h.frozen { // its worker was cut off for longer than its claim
				continue
			}
			all++
			counts := h.session.shard == started.session.shard || c.d.w.now >= g.excusedUntil
			if h.job.key == started.job.key && counts {
				ofKey++
			}
		}
	}
	switch limits := g.throttle; {
	case all == int(limits.Group.MaxRunning):
		c.d.count("jobs that took the last slot")
	case all > int(limits.Group.MaxRunning) && c.d.w.now >= g.excusedUntil:
		return fmt.Errorf("Q25 %s runs %d jobs under a limit of %d; the last is %s", g.name, all, limits.Group.MaxRunning, started.job)
	}
	if most := int(g.throttle.Key.MaxRunning); most > 0 && ofKey > most && started.job.key != "" {
		return fmt.Errorf("Q25 %s runs %d jobs of a key under a limit of %d; the last is %s", g.name, ofKey, most, started.job)
	}
	return nil
}

// noteLateAck applies Q25's exception for a worker that was cut off, whose ack reaches another leader.
func (s *competitorSession) noteLateAck(h *heldJob) {
	if h.op == group.Ack && h.session.shard != s.shard && s.x.c.d.now()-h.sentAt > contestAckWait.Microseconds() {
		s.group.excusedUntil = s.x.w.now + contestAckWait
	}
}

// checkStarts checks every window of the jobs that one leader has delivered.
func (g *modelGroup) checkStarts() error {
	if g.throttle == nil {
		return nil
	}
	starts := slices.DeleteFunc(slices.Clone(g.starts), func(h *heldJob) bool { return h.op == group.Release })
	slices.SortStableFunc(starts, func(a, b *heldJob) int { return int(a.sentAt - b.sentAt) })
	for i, first := range starts {
		var all, ofKey int64
		for _, h := range starts[i:] {
			if h.session.shard != first.session.shard {
				continue
			}
			all++
			if h.job.key == first.job.key && h.job.key != "" {
				ofKey++
			}
			window := h.sentAt - first.sentAt
			if exceeds(g.throttle.Group, all, window) || exceeds(g.throttle.Key, ofKey, window) {
				return fmt.Errorf("Q26 %s starts %d jobs in %s, %d of them with the key %q, under the throttle %+v",
					g.name, all, time.Duration(window)*time.Microsecond, ofKey, first.job.key, *g.throttle)
			}
		}
	}
	return nil
}

// exceeds reports whether a rate forbids so many starts in a window (us). A slow write can delay one burst until
// the next is due.
func exceeds(l batch.ThrottleLimits, starts, window int64) bool {
	return l.Rate > 0 && starts > 2*int64(max(l.Burst, 1))+(window+rateSlack)*int64(l.Rate)/int64(l.Period)
}
