// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"
	"time"
)

func wantCounts(t *testing.T, counts map[string]int, kinds ...string) {
	t.Helper()
	for _, kind := range kinds {
		if counts[kind] == 0 {
			t.Errorf("the seeds had no %s", kind)
		}
	}
}

func TestTieredStreamsSurviveTheirLeaders(t *testing.T) {
	counts := runSeedsWhere(t, 20, func(p *plan) bool { return p.tiering.aimed && !p.has(majorityLost) })
	wantCounts(t, counts, "uploads", "remote reads", "deleted objects", "rebuilds", "repeated uploads")
}

func TestForcedPromotionKeepsTheArchive(t *testing.T) {
	wantCounts(t, runSeedsWith(t, 20, majorityLost), "forced promotions", "holes")
}

// Parts begin after 32 segments, and a segment closes at most every 100 ms. Hardly any drawn plan writes that
// steadily for so long, so this test lengthens the plans, and keeps their clients at full speed.
func TestOpenSegmentsReachTheStoreInParts(t *testing.T) {
	t.Parallel()
	for seed, runs := uint64(0), 0; runs < 3; seed++ {
		w := newWorld(seed, Options{Cluster: true})
		l := &w.plan.logs[0]
		if !l.hasSegmentAge() || l.trims || l.MaxBytes > 0 || l.pushers > 0 || w.plan.has(majorityLost) {
			continue
		}
		runs++
		w.plan.length += 6 * time.Second
		w.busyUntil = w.plan.length
		if r := w.run(); len(r.Violations) > 0 || r.Replication["parts"] == 0 {
			t.Errorf("seed %d has stored %d parts, with the violations %q", seed, r.Replication["parts"], r.Violations)
		}
	}
}

// In this seed, a stalled leader stores an object after its successor's last sweep.
func TestLateUploadOfADeposedLeaderIsNoViolation(t *testing.T) {
	r := Run(8026, Options{Cluster: true})
	if len(r.Violations) > 0 {
		t.Error(r.Violations)
	}
	wantCounts(t, r.Replication, "late uploads")
}
