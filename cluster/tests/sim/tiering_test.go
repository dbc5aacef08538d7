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
	runSeedsWhere(t, 20, func(p *plan) bool { return p.tiering.aimed && !p.has(majorityLost) },
		"uploads", "remote reads", "deleted objects", "rebuilds", "repeated uploads")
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

// pauseBeforeUpload pauses the first log's leader once it has a job and a segment to upload, until after the
// other faults.
func (w *world) pauseBeforeUpload() {
	if p, s := w.leading(&w.plan.logs[0]); s != nil && p.working && p.host.Host().TierStats().BacklogBytes > 0 {
		p.paused = w.plan.length
	} else if w.now < w.plan.length/4 {
		w.after(200*time.Microsecond, "poll", w.pauseBeforeUpload)
	}
}

// A paused leader stores an object after its successor's last sweep. That depends on the order of its job and
// the news of the election, so the test tries several seeds.
func TestLateUploadOfADeposedLeaderIsNoViolation(t *testing.T) {
	t.Parallel()
	for seed, runs := uint64(0), 0; runs < 30; seed++ {
		w := newWorld(seed, Options{Cluster: true})
		l := &w.plan.logs[0]
		passesObjects := l.tiered && l.MaxBytes == 16<<10 && l.pushers == 0
		if !passesObjects || w.plan.copies[0] == 1 || w.plan.tiering.at > 0 || w.plan.stall.ops != nil {
			continue
		}
		runs++
		w.plan.faults, w.plan.length = nil, 8*time.Second
		w.busyUntil = w.plan.length - time.Second
		w.after(time.Millisecond, "poll", w.pauseBeforeUpload)
		r := w.run()
		if len(r.Violations) > 0 {
			t.Fatalf("seed %d: %q", seed, r.Violations)
		}
		if r.Replication["unswept late uploads"] > 0 {
			return
		}
	}
	t.Error("no seed had a late upload that the log's start has passed")
}
