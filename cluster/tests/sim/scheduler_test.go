// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"strings"
	"testing"
)

// Half of the seeds run a cluster.
func TestSchedulesPushEachTickOnce(t *testing.T) {
	t.Parallel()
	n, ticks := 60, 0
	if *faultSeeds > 0 {
		n = *faultSeeds
	}
	for seed := uint64(0); n > 0; seed++ {
		o := Options{Cluster: n%2 == 0}
		w := newWorld(seed, o)
		if !slices.ContainsFunc(w.plan.logs, func(l logPlan) bool { return w.hasSchedules(&l) }) {
			continue
		}
		n--
		r := Run(seed, o)
		ticks += r.Ticks
		if len(r.Violations) > 0 {
			t.Fatalf("./task sim -- --cluster=%t --seed %d:\n%s", o.Cluster, seed, strings.Join(r.Violations[:1], "\n"))
		}
	}
	if ticks == 0 {
		t.Error("no schedule has ticked")
	}
	t.Log(ticks, "ticks")
}
