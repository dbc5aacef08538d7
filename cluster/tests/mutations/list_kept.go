// SPDX-License-Identifier: Apache-2.0

package main

// keptProducerRules concern the producers that store processors' effects.
func keptProducerRules() []mutation {
	const (
		table = "broker/shard/kept.go"
		tests = "broker/shard"
	)
	return []mutation{
		{
			name: "ignore-the-predecessor-of-a-kept-batch",
			why:  "After a restore, missing effects would go unnoticed.",
			file: table,
			old:  "case p.Previous != last, known",
			new:  "case known",

			caught: by(tests, "TestKeptBatchMustFollowTheLastOne"),
		},
		{
			name: "let-a-freed-kept-producer-repeat-its-first-batch",
			why:  "A zombie would repeat a deleted processor's effects.",
			file: table,
			old:  "batch.Stored{Sequence: e.Last.Sequence, AppendTime",
			new:  "batch.Stored{AppendTime",

			caught: by(tests, "TestFreedKeptProducerRepeatsNoBatch"),
		},
		{
			name: "report-a-pending-sequence-of-a-kept-producer",
			why:  "A processor would skip effects that a rollback removes.",
			file: table,
			old:  "t.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)",
			new:  "t.replies.send(Answer{To: p.To, Err: err}, eff)",

			caught: by(tests, "TestKeptResponsesWaitForTheCommit"),
		},
		{
			name: "free-the-kept-producers-of-every-state",
			why:  "Deleting one processor would block the others.",
			file: table,
			old:  "if e.State == ev.State {",
			new:  "if true {",

			caught: by(tests, "TestFreedKeptProducerRepeatsNoBatch"),
		},
		{
			name: "take-a-last-will-for-a-kept-batch",
			why:  "Any publisher could lower a kept producer's sequence.",
			file: table,
			old:  "case id == 0, known && sequence <= e.Last.Sequence:",
			new:  "case id == 0:",

			caught: by(tests, "TestNoOtherProducerUsesAKeptID"),
		},
		{
			name: "keep-a-kept-batch-after-its-rollback",
			why:  "Its retry would be acknowledged, and not stored.",
			file: "broker/shard/commit.go",
			old:  "\tc.kept.cut(at)\n",
			new:  "",

			caught: by(tests, "TestRollbackRestoresKeptProducers"),
		},
		{
			name: "leave-kept-producers-out-of-checkpoints",
			why:  "The next leader would store a batch again.",
			file: "broker/shard/checkpoint.go",
			old:  "\tentries = append(entries, c.kept.entries()...)\n",
			new:  "",

			caught: by(tests, "TestKeptBatchMustFollowTheLastOne"),
		},
		{
			name: "do-not-log-a-new-kept-producer",
			why:  "The next leader would take it for an ordinary one.",
			file: table,
			old:  "\t\tt.log.control(now, eff, t.announced)\n",
			new:  "",

			caught: by(tests, "TestKeptBatchMustFollowTheLastOne"),
		},
		{
			name: "free-kept-producers-on-an-absence",
			why:  "S11: a broker with an old catalog would block a running processor.",
			file: "broker/host/reconcile.go",
			old:  "isCache && l.log.Deleted &&",
			new:  "isCache &&",

			caught: by("broker/ingress", "TestOnlyTheMarkOfADeletionFreesKeptProducers"),
		},
	}
}
