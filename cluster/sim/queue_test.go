// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

func anyPlan(*plan) bool { return true }

func TestQueueFollowsItsModel(t *testing.T) {
	counts := runSeedsOf(t, Options{Queue: true}, 60, anyPlan)
	wantCounts(t, counts, "changed filters", "listings with relocated messages", "trims of relocated messages", "purges",
		"requests without a result", "outcomes replied", "outcomes cancelled")
}

func TestReplicatedQueueFollowsItsModel(t *testing.T) {
	counts := runSeedsOf(t, Options{Queue: true, Cluster: true}, 6, anyPlan)
	wantCounts(t, counts, "changed filters", "listings with relocated messages", "elections by replicas")
}
