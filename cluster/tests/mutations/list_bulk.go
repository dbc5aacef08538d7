// SPDX-License-Identifier: Apache-2.0

package main

// bulkRules are the rules by which reused buffers and shortcuts keep records intact.
func bulkRules() []mutation {
	return []mutation{
		{
			name: "kafka-request-is-recycled-before-its-resend",
			why:  "A batch that waits for a quota would be stored with the records of a later request.",
			file: "kafka/request.go",
			old:  "	pooled := raw.pooled\n",
			new:  "	clear(raw.body)\n	pooled := raw.pooled\n",

			caught: by("cluster/tests/kafka", "TestResentBatchesKeepTheirBytes"),
		},
		{
			name: "lane-writes-its-newest-buffer-first",
			why:  "The frames of a long queue would arrive out of order.",
			file: "wire/session/lane_write.go",
			old:  "	if len(o.filled) == 0 {\n",
			new:  "	if len(o.filled) == 0 || o.queued != nil {\n",

			caught: by("wire/session", "TestLongQueueKeepsItsFramesInOrder"),
		},
		{
			name: "later-write-leaves-a-remainder-unsent",
			why:  "TLS would lose a part of a record that it counts as sent.",
			file: "wire/session/tls_gather.go",
			old:  "	g.flushRemainder()\n	if g.n+len(p) > gatherBytes {\n",
			new:  "	if g.n+len(p) > gatherBytes {\n",

			caught: by("wire/session", "TestGathererWritesTheRemainderBeforeLaterRecords"),
		},
		{
			name: "large-batch-overtakes-joined-ones",
			why:  "A segment would hold its batches out of order.",
			file: "storage/append.go",
			old:  "(direct || len(*buf)+len(b) > joinBytes)",
			new:  "len(*buf)+len(b) > joinBytes",

			caught: by("storage/storagetest", "TestAppendOfLargeAndSmallBatchesSurvivesAPowerCutAtEveryStep"),
		},
		{
			name: "shortcut-accepts-a-padded-varint",
			why:  "A leader would store a batch that its readers refuse.",
			file: "wire/batch/simple.go",
			old:  "if x == 0 && i > 0 {",
			new:  "if x == 0 && i > 3 {",

			caught: by("wire/batch", "TestShortUvarintNeedsTheShortestForm"),
		},
	}
}
