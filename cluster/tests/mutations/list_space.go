// SPDX-License-Identifier: Apache-2.0

package main

// spaceRules returns the mutations of what a queue deletes.
func spaceRules() []mutation {
	return []mutation{
		{
			name: "delete-unsettled-messages-at-the-size-limit",
			why:  "Q7: a queue that refuses pushes deletes nothing by size.",
			file: "broker/shard/start.go",
			old:  "c.cfg.MaxBytes > 0 && !c.cfg.refusesAtLimit()",
			new:  "c.cfg.MaxBytes > 0",

			caught: by("broker/shard", "TestLimitedQueueFollowsItsModel"),
		},
		{
			name: "forget-earlier-segments-at-the-size-limit",
			why:  "Q7: each new leader would accept the whole limit again.",
			file: "broker/shard/shard.go",
			old:  "		c.queue.noteSegments(ev.Segments)\n",
			new:  "",

			caught: by("broker/shard", "TestFullQueueStaysFullUnderANewLeader"),
		},
		{
			name: "refuse-a-settlement-at-the-size-limit",
			why:  "Q7: workers that use AckAndPublish could never empty a full queue.",
			file: "broker/shard/publish.go",
			old:  "	if !p.Batch.HasSettlement() {\n",
			new:  "	if p.Batch != nil {\n",

			caught: by("cluster/tests/queues", "TestFullQueueRefusesPushesAndKeepsItsJobs"),
		},
		{
			name: "ack-after-a-lost-claim",
			why:  "Q1: a new leader accepts the ack of a handler that was told to stop.",
			file: "client/consume_handle.go",
			old:  "	if claimLost(ctx) {\n",
			new:  "	if claimLost(ctx) && failed != nil {\n",

			caught: by("cluster/tests/queues", "TestHandlerThatLostItsClaimAcksNothing"),
		},
		{
			name: "raise-the-horizon-past-a-needed-copy",
			why:  "S11: a relocated message that waits would be deleted.",
			file: "broker/shard/compact_queue.go",
			old:  "raise(min(lowest, max(to.Offset, c.log.start.Offset)), to)",
			new:  "raise(max(min(lowest, to.Offset), c.log.start.Offset), to)",

			caught: by("broker/shard", "TestRestartBringsBackNoSettledCopy"),
		},
		{
			name: "delete-a-segment-with-needed-copies",
			why:  "S11: its relocated messages and replies would be lost.",
			file: "broker/shard/compact_queue.go",
			old:  " || loads[i].most > 0 ||",
			new:  " || loads[i].most < 0 ||",

			caught: by("broker/shard", "TestReplyOutlastsCompactionAndStaysOutOfCheckpoints"),
		},
		{
			name: "give-a-new-group-copies-that-are-being-trimmed",
			why:  "R19: the group would wait for a deleted message.",
			file: "broker/shard/relocated.go",
			old:  "Ascend(p.floor(p.log.pendingHorizon()),",
			new:  "Ascend(0,",

			caught: by("broker/shard", "TestGroupThatIsCreatedDuringATrimGetsNoTrimmedCopy"),
		},
		{
			name: "ignore-settled-copies-without-recording-it",
			why:  "R19: the next leader would bring them back.",
			file: "broker/shard/relocated.go",
			old:  "		q.log.needsCheckpoint = true\n",
			new:  "",

			caught: by("broker/shard", "TestCopiesThatALeaderIgnoresStayDeleted"),
		},
	}
}
