// SPDX-License-Identifier: Apache-2.0

package main

// sharingRules covers the client's shared connection, and the move of publishes to the bulk connection.
func sharingRules() []mutation {
	return []mutation{
		{
			name: "move-with-responses-outstanding",
			why:  "A shard that changes lanes with batches in flight loses their outcomes, and later batches may overtake them.",
			file: "client/publish_lane.go",
			old:  "	case s.draining() && lineOf(l).Outstanding() == 0:\n",
			new:  "	case s.draining():\n",

			caught: by("cluster/tests/bubble", "TestMoveToTheBulkConnectionResendsNothing"),
		},
		{
			name: "follow-a-guessed-leader",
			why:  "Every third publisher would cost the brokers a third connection.",
			file: "client/internal/routing/assign.go",
			old:  "	case r.searching(address):\n		return 3\n	case r.needsLeader(address):\n		return 2\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestPublisherFollowsTheLeaderThatItUses"),
		},
		{
			name: "evacuate-before-following-widely",
			why:  "If both followed brokers are dead, a push without a key would wait seconds for a route.",
			file: "client/publish_failover.go",
			old:  "	if f.waited && m.p.c.router.Clustered() {",
			new:  "	if f.stalled >= shardPatience && m.p.c.router.Clustered() {",

			caught: by("cluster/tests/bubble", "TestWithheldBatchAddsTheThirdFollower"),
		},
		{
			name: "insist-on-a-further-connection",
			why:  "A broker at its limit on connections would stop the work of clients that it has admitted.",
			file: "client/internal/routing/pool.go",
			old:  "	shared.Tolerate(class)\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestSubscriptionsUseTheSharedConnectionOfAFullBroker"),
		},
		{
			name: "dial-spares-at-once",
			why:  "A returning crowd would cost the brokers several handshakes for each client.",
			file: "client/internal/routing/assign.go",
			old:  "		if pause > 0 {\n",
			new:  "		if false {\n",

			caught: by("cluster/tests/bubble", "TestReturningPublisherDialsOnlyItsLeaderBeforeItWorks"),
		},
		{
			name: "publish-on-a-superseded-stream",
			why:  "A busy shard would never be without outstanding responses, and so would never move.",
			file: "client/publish_lane.go",
			old:  "	if s == nil || s.draining() || l.fatal != nil {\n",
			new:  "	if s == nil || l.fatal != nil {\n",

			caught: by("cluster/tests/bubble", "TestMoveToTheBulkConnectionResendsNothing"),
		},
		{
			name: "fill-the-shared-connection-with-publishes",
			why:  "Unread publishes would use up the broker's connection window, and stall gets.",
			file: "client/internal/link/share.go",
			old:  "before >= maxSharedPublishes {\n",
			new:  "before >= 100*maxSharedPublishes {\n",

			caught: by("cluster/tests/bubble", "TestGetsContinueWhileThePublishBudgetIsExhausted"),
		},
		{
			name: "start-bulk-on-the-shared-connection",
			why:  "Two connections would compete for a thin link, and a small publish could wait for seconds.",
			file: "client/publish_path.go",
			old:  "	held := wantsBulk && s.awaitsBulk(now)\n",
			new:  "	held := false\n",

			caught: by("cluster/tests/bubble", "TestFarBulkTransferDelaysNoSmallPublishAndFinishes"),
		},
		{
			name: "keep-the-reservation-of-an-answered-batch",
			why:  "A shard that has no bulk connection would stop permanently.",
			file: "client/publish_path.go",
			old:  "		s.conn.ReleasePublish(m.reserved[i].size)\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestGetsContinueWhileThePublishBudgetIsExhausted"),
		},
		{
			name: "drop-the-shared-connection-for-a-detour",
			why:  "Its claims would end, and its last wills would be published.",
			file: "client/internal/routing/target.go",
			old:  "		shared.Evict(link.Publishing)\n",
			new:  "		shared.Drop(code.Unavailable, \"\")\n",

			caught: by("cluster/tests/bubble", "TestClaimsAndWillsSurviveADetourOfPublishes"),
		},
		{
			name: "stalled-publisher-follows-two-brokers",
			why:  "If both are silent, the publisher would learn of a new leader seconds late.",
			file: "client/publish_failover.go",
			old:  "		m.p.c.router.FollowWidely() //",
			new:  "		//",

			caught: by("cluster/tests/bubble", "TestFollowingTwoBrokersDelaysAFailoverOnlyIfBothAreSilent"),
		},
		{
			name: "close-a-narrowed-connection-with-claims",
			why:  "Claims and last wills need only small packets, and must outlast a fall of the path MTU.",
			file: "client/internal/link/conn.go",
			old:  "			wait.Signal(c.narrowed)\n			return true\n",
			new:  "			return false\n",

			caught: by("cluster/tests/bubble", "TestClaimsAndWillsSurviveAFallenMTU"),
		},
	}
}
