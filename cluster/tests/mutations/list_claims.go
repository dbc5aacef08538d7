// SPDX-License-Identifier: Apache-2.0

package main

// claimRules are the rules by which stalls cost no attempts, and prefetched messages expire.
func claimRules() []mutation {
	return []mutation{
		{
			name: "claims-rank-again-for-each-expiry",
			why:  "Q2: each prefetched message would reach the front in its turn, and fail an attempt untried.",
			file: "broker/group/ranking.go",
			old:  "	if c.deliveryID > c.to.ranking.upTo {",
			new:  "	if true {",

			caught: by("broker/shard", "TestTimeoutCountsOnlyForMessagesThatMayHaveBegun"),
		},
		{
			name: "claims-of-a-lost-consumer-end-before-all-are-judged",
			why:  "Q2: a prefetched message would take the place of the job before it, and fail an attempt untried.",
			file: "broker/group/members.go",
			old:  "		started = append(started, h)\n",
			new:  "		claims.fail(h.offset, h.claim, g.env.asOf, batch.DeadAttempts, consumerLost)\n",

			caught: by("broker/shard", "TestDeathAfterATimeoutSparesPrefetchedMessages"),
		},
		{
			name: "claims-age-during-a-stall",
			why:  "Q1: a stall of the broker would fail the jobs that are running.",
			file: "broker/internal/shards/leader/round.go",
			old:  "	s.skipStall(r.Now)\n",
			new:  "",

			caught: by("cluster/tests/queues", "TestStalledDiskDoesNotAgeClaims"),
		},
		{
			name: "claims-trust-a-delayed-reading-of-the-time",
			why:  "Q3: a message that expired on its way would be started.",
			file: "client/internal/prefetch/expiry.go",
			old:  "	if reading >= c.time(now) {",
			new:  "	if true {",

			caught: by("cluster/tests/queues", "TestMessageThatExpiresOnItsWayDoesNotStart"),
		},
	}
}
