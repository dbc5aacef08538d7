// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	"margay.dev/cluster/internal/history/cache"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

// C1, S10: across kills of the node, each key's history is linearizable, and a watch that resumes
// automatically converges to the cache.
func TestCachesOverKills(t *testing.T) {
	t.Parallel()
	kills := 3
	if !testing.Short() {
		kills = 12
	}
	p := process.Start(t, process.Config{})
	cc := p.Context()
	spec := control.CacheSpec{Name: "k", SegmentBytes: new(int64(killSegmentBytes))}
	if _, err := p.Control().CreateCache(within(t), cc.Tenant, cc.Namespace, spec); err != nil {
		t.Fatal(err)
	}
	load, err := workload.StartCache(within(t), workload.Config{Log: "k", Connect: p.Connect}, 8)
	closeWithTest(t, load, err)
	for i := range kills {
		awaitProgress(t, load, "before a restart", 150)
		if i%3 == 2 {
			p.Stop()
		} else {
			p.Kill()
		}
		p.Start()
	}
	awaitProgress(t, load, "after the last restart", 150)
	checkHistory(t, load)
	if c := load.Counts(); c[cache.Put] == 0 || c[cache.Add] == 0 || c[cache.Get] == 0 {
		t.Errorf("the history lacks some kinds of operation: %v", c)
	}
}
