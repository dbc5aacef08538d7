// SPDX-License-Identifier: Apache-2.0

package main

// leaderRules are the rules for the batches that only a leader creates.
func leaderRules() []mutation {
	return []mutation{
		{
			name: "give-relocated-records-offsets",
			why:  "A relocated value keeps its version, and readers see no holes in the offsets.",
			file: "wire/batch/header.go",
			old:  "	case b.HasOffsets():\n",
			new:  "	case !b.IsControl():\n",

			caught: by("broker/stream", "TestRelocatedRecordsAreNotDelivered"),
		},
		{
			name: "accept-any-origin-of-a-relocated-record",
			why:  "An offset beyond the log's end would win over every later write to its key.",
			file: "wire/batch/carried.go",
			old:  "	if m.c.err == nil && (offset >=",
			new:  "	if m.c.err == nil && false && (offset >=",

			caught: by("wire/batch", "TestVectors"),
		},
		{
			name: "let-producers-send-relocated-batches",
			why:  "A producer could choose a key's newest value regardless of the log's order.",
			file: "wire/batch/header.go",
			old:  "	producerMaySet   = compressionMask | AttrScheduled | AttrDedup | AttrSettlement\n",
			new:  "	producerMaySet   = compressionMask | AttrScheduled | AttrDedup | AttrSettlement | AttrCarried\n",

			caught: by("wire/batch", "TestOnlyLeadersCreateLeaderBatches"),
		},
		{
			name: "deliver-relocated-records-to-the-application",
			why:  "R1: each record is delivered once, even if a broker sends a batch that takes no offsets.",
			file: "client/subscribe_shards.go",
			old:  "	if !b.HasOffsets() {\n",
			new:  "	if b.IsControl() {\n",

			caught: by("client", "TestShardStateIgnoresBatchesWithoutOffsets"),
		},
		{
			name: "let-a-full-log-refuse-its-leader",
			why:  "Relocation and expiry free space, so without them a full cache stays full.",
			file: "storage/memory.go",
			old:  "		own := !b.HasOffsets() || b.IsExpired()\n",
			new:  "		own := b.IsControl()\n",

			caught: by("storage", "TestFullMemoryAcceptsLeaderBatches"),
		},
	}
}
