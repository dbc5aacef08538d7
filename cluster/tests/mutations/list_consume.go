// SPDX-License-Identifier: Apache-2.0

package main

// consumeRules are the rules of consumer lanes.
func consumeRules() []mutation {
	return []mutation{
		{
			name: "consume-reserve-no-credit-for-other-shards",
			why:  "A shard that settles and delivers in one step would always take back the credit that it released.",
			file: "broker/internal/delivery/queue/pool.go",
			old:  "		if p.shares > 1 {",
			new:  "		if false {",

			caught: by("broker/internal/delivery/queue", "TestCreditIsSharedByAllShards"),
		},
		{
			name: "consume-wake-a-busy-shard-only-once",
			why:  "Its consumer would wait forever although it has credit.",
			file: "broker/internal/delivery/queue/pool.go",
			old:  "		s.waits, p.owed = true, true\n",
			new:  "		s.waits = true\n",

			caught: by("broker/internal/delivery/queue", "TestCreditReachesABusyShardLater"),
		},
		{
			name: "consume-deliver-to-a-consumer-that-does-not-read",
			why:  "The claims would expire in the queue while other consumers are idle.",
			file: "broker/internal/delivery/queue/pool.go",
			old:  "	return min(most-p.out-p.promised, capacity, p.withinQuota())\n",
			new:  "	return p.max - p.out - p.promised + 0*capacity\n",

			caught: by("broker/internal/delivery/queue", "TestDeliveryPausesWhenConsumerStopsReading"),
		},
		{
			name: "consume-keep-the-credit-of-a-closed-shard",
			why:  "The closed shard's messages would count forever, and the other shards would get less credit.",
			file: "broker/internal/delivery/queue/member.go",
			old:  "	m.credit.leave()\n	m.lane.cfg.Ended(m.id, why)\n",
			new:  "	m.lane.cfg.Ended(m.id, why)\n",

			caught: by("broker/internal/delivery/queue", "TestEndedShardDoesNotAffectOthers"),
		},
		{
			name: "consume-forget-the-last-delivery",
			why:  "A message that crashes its consumer would use no attempts and be redelivered forever.",
			file: "broker/internal/delivery/queue/slice.go",
			old:  "	h.m.delivered = max(h.m.delivered, h.Items[n-1].HandOut)\n",
			new:  "",

			caught: by("broker/internal/delivery/queue", "TestBrokenLaneReportsItsLastDelivery"),
		},
		{
			name: "consume-count-a-broker-stop-as-an-attempt",
			why:  "A restart of the broker must not use an attempt.",
			file: "broker/internal/delivery/queue/serve.go",
			old:  "		l.end(told)\n		end = &wire",
			new:  "		l.end(false)\n		end = &wire",

			caught: by("broker/internal/delivery/queue", "TestBrokenLaneReportsItsLastDelivery"),
		},
		{
			name: "consume-send-settlements-to-consumers",
			why:  "A batch's settlement names other consumers' claims, and only the leader may see it.",
			file: "broker/internal/delivery/queue/slice.go",
			old:  "	if n == x.Count() && !x.HasSettlement() {\n",
			new:  "	if n == x.Count() {\n",

			caught: by("broker/internal/delivery/queue", "TestBatchWithASettlementIsSliced"),
		},
	}
}
