// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"flag"
	"slices"
	"strings"
	"testing"
)

var faultSeeds = flag.Int("fault-seeds", 0, "seeds for each test of one fault; 0 for its default")

// runSeedsWith runs the first n cluster seeds that have a fault of one of the given kinds, and returns
// their replication counts.
func runSeedsWith(t *testing.T, n int, kinds ...string) map[string]int {
	t.Helper()
	return runSeedsWhere(t, n, func(p *plan) bool { return slices.ContainsFunc(kinds, p.has) })
}

// runSeedsWhere is like runSeedsWith, for the seeds whose plan matches. If one of the wanted events has not
// occurred, it runs up to ten times as many, because any change of the product shifts the rare ones to other seeds.
func runSeedsWhere(t *testing.T, n int, matches func(*plan) bool, wanted ...string) map[string]int {
	t.Helper()
	return runSeedsOf(t, Options{Cluster: true}, n, matches, wanted...)
}

// runSeedsOf is like runSeedsWhere, for either simulator.
func runSeedsOf(t *testing.T, o Options, n int, matches func(*plan) bool, wanted ...string) map[string]int {
	t.Helper()
	t.Parallel()
	if *faultSeeds > 0 {
		n = *faultSeeds
	}
	counts := map[string]int{}
	missing := func() bool { return slices.ContainsFunc(wanted, func(kind string) bool { return counts[kind] == 0 }) }
	for seed, runs := uint64(0), 0; runs < n || (missing() && !t.Failed() && runs < 10*n); seed++ {
		if !matches(&newWorld(seed, o).plan) {
			continue
		}
		runs++
		r := Run(seed, o)
		for kind, count := range r.Replication {
			counts[kind] += count
		}
		if len(r.Violations) > 0 {
			t.Errorf("./task sim -- %s --seed %d:\n%s", o.Flags(), seed, strings.Join(r.Violations[:1], "\n"))
		}
	}
	t.Log(counts)
	wantCounts(t, counts, wanted...)
	return counts
}

func TestMissingSegmentsDeleteNothing(t *testing.T) {
	runSeedsWith(t, 30, removeSegments, truncateSegment)
}

// Only about one seed in forty needs the lineage, because a start count or a peer notices first.
func TestDirectoryOfAnEarlierRunIsNoticed(t *testing.T) { runSeedsWith(t, 80, earlierRun) }

func TestSilentRollbackKeepsCommittedBatches(t *testing.T) { runSeedsWith(t, 30, earlierMoment) }

func TestWrongClockExpiresNothing(t *testing.T) { runSeedsWith(t, 30, wrongClock) }

func TestNewClientsReachTheRecreatedLog(t *testing.T) { runSeedsWith(t, 30, recreate) }
