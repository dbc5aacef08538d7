// SPDX-License-Identifier: Apache-2.0

package sim

import "testing"

func anyPlan(*plan) bool { return true }

func queueSeeds(short, long int) int {
	if testing.Short() {
		return short
	}
	return long
}

func TestQueueFollowsItsModel(t *testing.T) {
	counts := runSeedsOf(t, Options{Queue: true}, queueSeeds(90, 2000), anyPlan)
	wantCounts(t, counts, "changed filters", "listings with relocated messages", "trims of relocated messages", "purges",
		"requests without a result", "outcomes replied", "outcomes cancelled", "refused pushes", "deleted temporary groups",
		"claims that outlasted a stall", "attempts of lost workers", "floods of delayed messages")
	wantCounts(t, counts, "dead letters of a job that crashes", "dead letters of a job that panics", "crashes with unsent settlements",
		"frozen workers", "cancelled jobs that were prefetched", "jobs that expired at a worker", "filters changed under workers",
		"jobs that needed their last attempt", "jobs that took the last slot")
}

func TestReplicatedQueueFollowsItsModel(t *testing.T) {
	counts := runSeedsOf(t, Options{Queue: true, Cluster: true}, queueSeeds(4, 500), anyPlan)
	wantCounts(t, counts, "changed filters", "listings with relocated messages", "elections by replicas", "started jobs")
}
