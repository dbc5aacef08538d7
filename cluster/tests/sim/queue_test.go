// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"testing"
)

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
		"claims that outlasted a stall", "attempts of lost workers", "floods of delayed messages", "temporary groups that skip messages")
	wantCounts(t, counts, "dead letters of a job that crashes", "dead letters of a job that panics", "crashes with unsent settlements",
		"frozen workers", "cancelled jobs that were prefetched", "jobs that expired at a worker", "filters changed under workers",
		"jobs that needed their last attempt", "jobs that took the last slot")
}

// Q7
func TestFullQueueLosesNothing(t *testing.T) {
	runSeedsOf(t, Options{}, queueSeeds(6, 200), func(p *plan) bool {
		return slices.ContainsFunc(p.logs, func(l logPlan) bool { return l.refusesWhenFull() })
	}, "pushes to a full queue")
}

func TestReplicatedFullQueueLosesNothing(t *testing.T) {
	runSeedsWhere(t, queueSeeds(2, 60), func(p *plan) bool { return p.logs[0].refusesWhenFull() }, "pushes to a full queue")
}

func TestReplicatedQueueFollowsItsModel(t *testing.T) {
	counts := runSeedsOf(t, Options{Queue: true, Cluster: true}, queueSeeds(4, 500), anyPlan)
	wantCounts(t, counts, "changed filters", "listings with relocated messages", "elections by replicas", "started jobs")
}

func TestShardedWorkersKeepTheirPromises(t *testing.T) {
	runSeedsOf(t, Options{Sharded: true}, queueSeeds(60, 1000), anyPlan,
		"stalled lanes", "slow lanes", "broken lanes", "lanes that were left", "shards that left a lane", "extended claims",
		"claims that a running handler took over", "batches of a loop", "deferred starts", "withdrawn extensions", "declined suspects",
		"damaged frames", "undecodable records", "consumers that failed")
}

func TestShardedWorkersOfAClusterKeepTheirPromises(t *testing.T) {
	runSeedsOf(t, Options{Sharded: true, Cluster: true}, queueSeeds(1, 300), anyPlan, "started jobs")
}
