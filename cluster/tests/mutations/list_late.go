// SPDX-License-Identifier: Apache-2.0

package main

// lateRequestRules are the rules for requests that arrive after their retries.
func lateRequestRules() []mutation {
	return []mutation{
		{
			name: "pass-a-batch-that-is-not-passable",
			why:  "R18: a named producer's next process may give the sequence to another record.",
			file: "broker/shard/producers.go",
			old:  "!p.Passable || id == 0",
			new:  "id == 0",

			caught: by("broker/shard", "TestSuccessorsPassOnlyADuplicateOrAConflict"),
		},
		{
			name: "begin-a-producer-after-a-passed-batch",
			why:  "R26: a late attempt of that batch would be stored once the producer is evicted.",
			file: "broker/shard/producers.go",
			old:  "|| p.Previous == 0 {",
			new:  "|| true {",

			caught: by("broker/shard", "TestFirstStoredBatchPassesNone"),
		},
		{
			name: "pass-a-dedup-id-that-did-not-fit",
			why:  "S5: it may be sent again, and would follow its successors.",
			file: "broker/shard/dedup.go",
			old:  "			return true, false\n",
			new:  "			return true, true\n",

			caught: by("broker/shard", "TestSuccessorsPassOnlyADuplicateOrAConflict"),
		},
		{
			name: "pass-with-weak-acks",
			why:  "R26: a failover could lose the successor that keeps a late copy out.",
			file: "broker/shard/producers.go",
			old:  "t.cfg.replicated() && t.cfg.Rule < AckQuorum",
			new:  "false",

			caught: by("broker/shard", "TestSuccessorsPassOnlyADuplicateOrAConflict"),
		},
		{
			name: "pass-beyond-the-passed-batch",
			why:  "S5: the batches in between may be sent again.",
			file: "broker/shard/producers.go",
			old:  "ok && p.Previous <= passed",
			new:  "ok && passed > 0",

			caught: by("broker/shard", "TestSuccessorsPassOnlyADuplicateOrAConflict"),
		},
		{
			name: "keep-a-pass-that-was-rolled-back",
			why:  "S5: the batch is sent again, and may then be stored.",
			file: "broker/shard/producers.go",
			old:  "\tt.passed = nil //",
			new:  "\t//",

			caught: by("broker/shard", "TestRolledBackConflictLetsNoSuccessorPass"),
		},
		{
			name: "let-a-named-producer-be-passed",
			why:  "R18: its next process would skip a record.",
			file: "client/internal/order/overtaken.go",
			old:  " && l.cfg.Named == 0",
			new:  "",

			caught: by("client/internal/order", "TestNamedProducersBatchIsNotPassable"),
		},
		{
			name: "take-a-forgotten-batch-for-overtaken",
			why:  "S7: it may be stored, and would be stored again.",
			file: "client/internal/order/overtaken.go",
			old:  "|| l.first == 0 ||",
			new:  "|| true ||",

			caught: by("client/internal/order", "TestOvertakenBatchStartsAgainOnlyIfItIsCertainlyNotStored"),
		},
		{
			name: "let-an-inquiry-be-stored",
			why:  "S5: it would follow its successors.",
			file: "client/internal/order/overtaken.go",
			old:  "f.Conditions[last].Version = noVersion",
			new:  "",

			caught: by("client/internal/order", "TestOvertakenConditionGetsTheCurrentVersion"),
		},
		{
			name: "outrun-an-unanswered-batch",
			why:  "S7: the shard would forget it before its retry.",
			file: "client/internal/order/order.go",
			old:  "Sequence >= maxSpan {",
			new:  "Sequence >= 9*maxSpan {",

			caught: by("client/internal/order", "TestUnansweredBatchBoundsItsSuccessors"),
		},
		{
			name: "reopen-the-window-of-swept-dedup-ids",
			why:  "R17: a duplicate would be stored within the window.",
			file: "broker/shard/dedup_memory.go",
			old:  "t.log.notBefore = max(t.log.notBefore, now)",
			new:  "",

			caught: by("broker/shard", "TestIdleShardFreesExpiredDedupIDs"),
		},
		{
			name: "accept-a-fenced-attempt",
			why:  "R26: a late copy would be stored twice.",
			file: "broker/shard/verdicts_writes.go",
			old:  "case attempt < decided:",
			new:  "case false:",

			caught: by("broker/shard", "TestLateWriteIsIgnoredAfterItsProducerIsForgotten"),
		},
		{
			name: "report-a-fence-before-a-majority-has-it",
			why:  "R26: the next leader would accept the late copy.",
			file: "broker/shard/verdicts_writes.go",
			old:  "r.log.durable.strict = r.log.length",
			new:  "",

			caught: by("broker/shard", "TestFenceNeedsAMajorityWithWeakAcks"),
		},
		{
			name: "keep-a-fence-that-was-rolled-back",
			why:  "R26: a fence would be reported that is not in the log.",
			file: "broker/shard/commit.go",
			old:  "\tc.verdicts.cut(at)\n",
			new:  "",

			caught: by("broker/shard", "TestFencedRefusalIsFinal"),
		},
		{
			name: "leave-fences-out-of-a-checkpoint",
			why:  "R26: a restart would forget them.",
			file: "broker/shard/checkpoint.go",
			old:  "\tentries = append(entries, c.verdicts.entries()...)\n",
			new:  "",

			caught: by("broker/shard", "TestLateWriteIsIgnoredAfterItsProducerIsForgotten"),
		},
		{
			name: "fence-no-copy-of-a-refused-lock",
			why:  "R26: a proxy's copy would take the lock.",
			file: "broker/shard/verdicts_copies.go",
			old:  "if !p.External {",
			new:  "if true {",

			caught: by("gateway/internal/httpapi", "TestRefusedWriteCannotSucceedLater"),
		},
		{
			name: "fence-no-cursor-deletion",
			why:  "R27: a late copy would delete a cursor that was created again.",
			file: "broker/shard/cursors.go",
			old:  "if v := t.verdicts.ofCommand(ev.Request); v != nil {",
			new:  "if v := t.verdicts.ofCommand(ev.Request); false {",

			caught: by("gateway/internal/httpapi", "TestLateDeletionSparesACursorThatWasCreatedAgain"),
		},
		{
			name: "ask-for-no-fence-after-a-conflict",
			why:  "R26: the first attempt would take the lock.",
			file: "client/internal/order/response.go",
			old:  "case it.unfenced == nil && dependsOnState(err):",
			new:  "case false:",

			caught: by("cluster/tests/caches", "TestLateWriteDoesNotTakeARefusedLock"),
		},
		{
			name: "fence-no-refused-command",
			why:  "R27: a late cancel would remove a message after its caller was refused.",
			file: "broker/shard/verdicts_commands.go",
			old:  "if !dependsOnState ||",
			new:  "if true || !dependsOnState ||",

			caught: by("gateway/internal/httpapi", "TestRepeatedCommandReturnsItsFirstResult"),
		},
		{
			name: "fence-no-schedule-change",
			why:  "R27: a late change would undo a later one.",
			file: "broker/shard/schedules_commands.go",
			old:  "if t.repeated(now, ev, eff) {",
			new:  "if false {",

			caught: by("gateway/internal/httpapi", "TestRepeatedCommandReturnsItsFirstResult"),
		},
		{
			name: "accept-an-expired-request",
			why:  "R28: it could outlive its verdict.",
			file: "wire/control/client.go",
			old:  "age > requestLife {",
			new:  "false {",

			caught: by("gateway/internal/httpapi", "TestExpiredRequestIsRefused"),
		},
		{
			name: "trust-the-dedup-window-of-a-crowded-table",
			why:  "S7: the retry of an evicted producer would be stored twice.",
			file: "broker/shard/external.go",
			old:  "\tif len(t.byID) >= t.cfg.MaxExternals {\n",
			new:  "\tif false {\n",

			caught: by("broker/shard", "TestShortLivedExternalProducersLockNoOneOut"),
		},
	}
}
