// SPDX-License-Identifier: Apache-2.0

package main

// logRules are the rules for assigning offsets, committing and responding.
func logRules() []mutation {
	return []mutation{
		{
			name: "acknowledge-before-the-flush",
			why:  "S2: an acknowledged record is durable.",
			file: "broker/shard/durability.go",
			old:  "= d.flushed, d.quorum.Length",
			new:  "= d.written, d.quorum.Length",

			caught: by("cluster/tests/bubble", "TestFailingFlushes"),
		},
		{
			name: "fan-out-before-the-commit",
			why:  "S4: a reader would see a record that a failure erases.",
			file: "broker/shard/commit.go",
			old:  "		eff.Committed = append(eff.Committed, Committed{Batch: e.batch, To: e.to})\n",
			new:  "",
			also: []edit{{
				"broker/shard/sequencer.go",
				"	eff.Append = append(eff.Append, b)\n",
				"	eff.Append = append(eff.Append, b)\n	eff.Committed = append(eff.Committed, Committed{Batch: b, To: e.to})\n",
			}},

			caught: by("cluster/tests/bubble", "TestNothingIsVisibleBeforeItIsFlushed"),
		},
		{
			name: "read-from-the-log-beyond-the-mark",
			why:  "S4: reads of history must stop at the high-water mark.",
			file: "broker/internal/shards/leader/reads.go",
			old:  "	batches, err := s.log.Read(buf, seq, s.hub.Sequence(), limit)\n",
			new:  "	batches, err := s.log.Read(buf, seq, s.log.Load().State().Length, limit)\n",
			also: []edit{{ // or the reader would wait for the hub to reach its position
				"broker/internal/delivery/fanout/fanout.go",
				"at != h.pos.Sequence {\n",
				"at < h.pos.Sequence {\n",
			}},

			caught: by("cluster/tests/bubble", "TestNothingIsVisibleBeforeItIsFlushed"),
		},
		{
			name: "acknowledge-a-retry-of-a-pending-batch",
			why:  "S2: the original may still be rolled back.",
			file: "broker/shard/responder.go",
			old:  "r.respondAfterOffsets(was.base+1,",
			new:  "r.respondAfterOffsets(0,",

			caught: by("broker/shard", "TestRetryIsStoredOnce"),
		},
		{
			name: "refuse-a-condition-by-a-pending-batch",
			why:  "R16: the conflict would reveal a record that a failed write rolls back.",
			file: "broker/shard/responder.go",
			old:  "	if dependsOn <= r.log.ceiling {\n",
			new:  "	if dependsOn <= r.log.nextOffset {\n",

			caught: by("broker/shard", "TestConflictWithARolledBackWriteIsNotReported"),
		},
		{
			name: "check-a-condition-against-committed-state",
			why:  "R16: a compare-and-set decided outside the ordered append lets two writers pass.",
			file: "broker/shard/conditions.go",
			old:  "	if known {\n",
			new:  "	if known && !n.pending {\n",

			caught: by("broker/shard", "TestExactlyOneWins"),
		},
		{
			name: "let-a-successor-pass-a-publish-that-failed",
			why:  "S5: a publish is stored only after its predecessor.",
			file: "broker/shard/producers.go",
			old:  "	if seq > last && (previous == last || t.followsPassed(publish)) {\n",
			new:  "	if seq > last {\n",

			caught: by("broker/shard", "TestProducerOrder"),
		},
		{
			name: "report-a-retry-older-than-the-window-as-not-stored",
			why:  "R5: fatal means certainly not stored, and the shard no longer knows.",
			file: "broker/shard/producers.go",
			old:  "	if seq < window[0].sequence {\n",
			new:  "	if seq < window[0].sequence && false {\n",

			caught: by("broker/shard", "TestSequenceOlderThanTheWindow"),
		},
		{
			name: "accept-an-unknown-producer-with-a-predecessor",
			why:  "S7: the shard has forgotten the producer, so the batch may be a retry.",
			file: "broker/shard/producers.go",
			old:  "		if previous != 0 && !t.followsPassed(publish) {\n",
			new:  "		if previous != 0 && false {\n",

			caught: by("broker/shard", "TestProducerOrder"),
		},
		{
			name: "forget-an-active-producer",
			why:  "S7: its next retry would be stored twice.",
			file: "broker/shard/producers.go",
			old:  "		if now-p.newest().appendTime > ProducerIdle.Microseconds() {\n",
			new:  "		if now >= p.newest().appendTime {\n",

			caught: by("broker/shard", "TestProducerTableIsBounded"),
		},
		{
			name: "accept-the-retry-of-a-forgotten-external-producer",
			why:  "S7: the retry would be stored twice.",
			file: "broker/shard/external.go",
			old:  "	if publish.Doubt > t.idle()-doubtMargin && len(t.byID) >= keptExternals/2 {\n",
			new:  "	if false {\n",

			caught: by("broker/shard", "TestExternalProducersHaveTheirOwnLimit"),
		},
		{
			name: "accept-an-external-sequence-below-the-window",
			why:  "S7: a late retry would be stored twice.",
			file: "broker/shard/external.go",
			old:  "		if p.highest-seq >= ExternalSpan {\n",
			new:  "		if false {\n",

			caught: by("broker/shard", "TestExternalSequenceIsStoredOnce"),
		},
		{
			name: "keep-the-external-producers-of-a-write-that-failed",
			why:  "S2: the retry of a batch that was rolled back would be acknowledged as a duplicate.",
			file: "broker/shard/commit.go",
			old:  "	c.externals.cut(c.log.nextOffset)\n",
			new:  "",

			caught: by("broker/shard", "TestExternalWriteThatFailedIsForgotten"),
		},
		{
			name: "keep-the-producers-of-a-write-that-failed",
			why:  "S2: the retry of a batch that was rolled back would be acknowledged as a duplicate.",
			file: "broker/shard/commit.go",
			old:  "	c.producers.cut(c.log.nextOffset)\n",
			new:  "",

			caught: by("broker/shard", "TestFailedWriteLeavesNoTrace"),
		},
		{
			name: "keep-the-dedup-ids-of-a-write-that-failed",
			why:  "S2: a record that was rolled back would be acknowledged as a duplicate.",
			file: "broker/shard/commit.go",
			old:  "	c.dedups.cut(c.log.nextOffset)\n",
			new:  "",

			caught: by("broker/shard", "TestDedupIDIsRolledBackWithItsRecord"),
		},
		{
			name: "keep-the-versions-of-a-write-that-failed",
			why:  "R16: a condition would be compared with a record that is not in the log.",
			file: "broker/shard/keys.go",
			old:  "	k.pending.cut(at)\n",
			new:  "",

			caught: by("broker/shard", "TestConflictWithARolledBackWriteIsNotReported"),
		},
		{
			name: "keep-the-cursors-of-a-write-that-failed",
			why:  "R13: a cursor would have a position that is not in the log.",
			file: "broker/shard/commit.go",
			old:  "	c.cursors.cut(at)\n",
			new:  "",

			caught: by("broker/shard", "TestCursorIsDurableBeforeItIsAcknowledged"),
		},
		{
			name: "leave-a-hole-where-a-write-failed",
			why:  "S3, S5: the next append takes the offsets of the one that failed.",
			file: "broker/shard/sequencer.go",
			old:  "	seq.length, seq.nextOffset, seq.segment = first.batch.Sequence(), first.batch.BaseOffset(), first.before\n",
			new:  "	seq.length, seq.segment = first.batch.Sequence(), first.before\n",

			caught: by("broker/shard", "TestFailedWriteLeavesNoTrace"),
		},
		{
			name: "keep-unflushed-batches-after-a-failed-flush",
			why:  "S6: after a failed flush, written but unflushed batches may be lost.",
			file: "broker/shard/shard.go",
			old:  "		c.cut(c.log.mark, ev.Err, eff)\n",
			new:  "		c.cut(c.log.durable.written, ev.Err, eff)\n",

			caught: by("broker/shard", "TestFailedFlushStopsTheCore"),
		},
		{
			name: "respond-twice-when-the-deadline-passes",
			why:  "R5: a request has one response.",
			file: "broker/shard/responder.go",
			old:  "			e.waiting = false\n			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: code.New(code.Timeout,",
			new:  "			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: code.New(code.Timeout,",

			caught: by("broker/shard", "TestDeadline"),
		},
		{
			name: "begin-a-generation-without-its-opening",
			why:  "S1: nothing of a generation precedes its opening.",
			file: "broker/shard/publish.go",
			old:  "	c.log.rollFor(now, int64(p.Batch.Size()), eff)\n	c.log.open(now, eff)\n",
			new:  "	c.log.rollFor(now, int64(p.Batch.Size()), eff)\n	if c.log.needsCheckpoint {\n		c.log.checkpoint(now, eff)\n	}\n",

			caught: by("broker/shard", "TestOpeningPrecedesEverything"),
		},
		{
			name: "lead-again-at-the-same-generation",
			why:  "S1: a broker never leads twice at one generation.",
			file: "controlplane/internal/store/feed.go",
			old:  "			a.Generation++\n",
			new:  "			a.Generation = max(a.Generation, 1)\n",

			caught: by("controlplane/internal/boltdb", "TestConformance"),
		},
		{
			name: "let-time-go-backwards",
			why:  "R12, R17: expiry and windows are measured by append times, which never decrease.",
			file: "broker/shard/sequencer.go",
			old:  "	seq.lastAppend = seq.at(now)\n",
			new:  "	seq.lastAppend = now\n",

			caught: by("broker/shard", "TestAppendTimesNeverDecrease"),
		},
		{
			name: "drop-segments-before-the-new-start-is-committed",
			why:  "S11: a crash in between would leave a log whose start no committed entry explains.",
			file: "broker/shard/start.go",
			old:  "	c.log.control(now, eff, append(entries, c.log.startEntries(to, h)...)...)\n",
			new:  "	c.log.control(now, eff, append(entries, c.log.startEntries(to, h)...)...)\n	eff.Drop = to.Sequence\n",

			caught: by("broker/shard", "TestTrimIsExactAndCommitted"),
		},
		{
			name: "move-the-start-without-a-flush",
			why:  "S11: files are deleted when it commits, whatever the fsync mode.",
			file: "broker/shard/start.go",
			old:  "	eff.Flush = eff.Flush || !c.cfg.Memory // files are deleted when it commits\n",
			new:  "",

			caught: by("broker/shard", "TestNewStartIsFlushed"),
		},
		{
			name: "commit-a-trim-before-its-flush",
			why:  "R19: an acknowledged trim is permanent.",
			file: "broker/shard/durability.go",
			old:  "m.sequence >= d.permanent()",
			new:  "m.sequence >= d.written",

			caught: by("broker/shard", "TestTrimIsFlushedInEveryMode"),
		},
		{
			name: "trim-uncommitted-records",
			why:  "R19: a record would be deleted before it is acknowledged.",
			file: "broker/shard/start.go",
			old:  "	case t.Offset > c.log.ceiling:\n",
			new:  "	case t.Offset > c.log.nextOffset:\n",

			caught: by("broker/shard", "TestTrimStopsAtTheCeiling"),
		},
		{
			name: "remove-more-than-retention-asks-for",
			why:  "R7: retention keeps at least the configured size.",
			file: "broker/shard/start.go",
			old:  "total-segments[i].Bytes < c.cfg.MaxBytes",
			new:  "total < c.cfg.MaxBytes",

			caught: by("broker/shard", "TestRetentionKeepsAtLeastTheSizeLimit"),
		},
		{
			name: "refuse-a-duplicate-on-a-full-disk",
			why:  "R5, S7: a retry of a stored batch needs no space.",
			file: "broker/shard/publish.go",
			old:  "	if id := p.Batch.ProducerID(); id != 0 && !p.External && !p.isKept() {\n",
			new: "	if c.log.full {\n		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: code.New(code.StorageFull, \"full\")})\n		return\n	}\n" +
				"	if id := p.Batch.ProducerID(); id != 0 && !p.External && !p.isKept() {\n",

			caught: by("broker/shard", "TestRetryOnAFullDiskIsAcknowledged"),
		},
	}
}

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
			old:  "	producerMaySet   = compressionMask | AttrScheduled | AttrDedup | AttrSettlement | AttrIDs\n",
			new:  "	producerMaySet   = compressionMask | AttrScheduled | AttrDedup | AttrSettlement | AttrIDs | AttrCarried\n",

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
