// SPDX-License-Identifier: Apache-2.0

package main

// spaceRules returns the mutations of what a queue deletes.
func spaceRules() []mutation {
	return []mutation{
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
			old:  "Ascend(p.log.pendingHorizon().offset,",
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
