// SPDX-License-Identifier: Apache-2.0

package main

// kafkaTransactionRules are the rules that make a Kafka transaction atomic, and keep aborted records from
// readers.
func kafkaTransactionRules() []mutation {
	const (
		slots, start            = "broker/shard/slots.go", "broker/shard/start.go"
		coordinator, groupSlots = "kafka/internal/txn/txn.go", "kafka/internal/txn/group_slots.go"
		readers, system         = "kafka/internal/txn/readers.go", "cluster/tests/kafka"
	)
	explorer := byLong("kafka/internal/explore", "TestEveryFaultAtEveryStep")
	partitionDown := by(system, "TestCommitsSucceedWhileAPartitionIsDownAndKeepTheirOrder")
	return []mutation{
		{
			name: "kafka-transaction-retention-passes-staged-batches",
			why:  "A commit would find its records deleted.",
			file: start, old: "if c.slots.holdsBelow(segments[i+1].BaseSequence) {", new: "if false {",
			caught: explorer,
		},
		{
			name: "kafka-transaction-trim-passes-staged-batches",
			why:  "A commit would find its records deleted.",
			file: start, old: "to.Sequence = c.slots.firstNeeded(to.Sequence)", new: "_ = to",
			caught: explorer,
		},
		{
			name: "kafka-transaction-compaction-passes-staged-batches",
			why:  "A commit would find its records deleted.",
			file: start, old: " && !c.slots.holdsBelow(sequence)", new: "",
			caught: by("broker/shard", "TestCompactionAndFullDiskWaitForStagedBatches"),
		},
		{
			name: "kafka-transaction-replay-forgets-released-batches",
			why:  "A new leader would release records a second time.",
			file: "broker/shard/checkpoint.go", old: " && !c.slots.releasedBy(b)", new: "",
			caught: explorer,
		},
		{
			name: "kafka-transaction-commits-on-the-leader-alone",
			why:  "A failover would lose one partition's part of a committed transaction.",
			file: slots, old: "{ t.log.durable.strict = t.log.length }", new: "{}",
			caught: by("broker/shard", "TestTransactionsWaitForAMajorityWhateverTheAckSetting"),
		},
		{
			name: "kafka-transaction-ends-groups-with-the-shards",
			why:  "Offsets would be visible before the records that stem from their input.",
			file: coordinator, old: "if c.undone > 0 { // the groups wait for the shards", new: "if false {",
			caught: explorer,
		},
		{
			name: "kafka-transaction-assigns-despite-pending-offsets",
			why:  "During an upgrade, a new owner would restore its store without its predecessor's committed records.",
			file: groupSlots, old: "return s != nil && s.Change == c", new: "return s != nil && false",
			caught: explorer,
		},
		{
			name: "kafka-transaction-coordinator-applies-late-requests",
			why:  "A late abort or commit would end the next transaction.",
			file: coordinator, old: "case r.Connection < c.floor:", new: "case false:",
			caught: explorer,
		},
		{
			name: "kafka-transaction-shard-stages-late-batches",
			why:  "A batch of an aborted transaction would be committed with the next.",
			file: slots, old: "case p.Connection < t.floors[s.Producer]:", new: "case false:",
			caught: by(system, "TestLateRequestsDoNotReachTheNextTransaction"),
		},
		{
			name: "kafka-transaction-group-takes-late-offsets",
			why:  "The offsets of an aborted transaction would be committed with the next.",
			file: groupSlots, old: "case r.Connection < s.floor:", new: "case false:",
			caught: explorer,
		},
		{
			name: "kafka-transaction-takes-a-new-batch-for-an-aborted-ones-retry",
			why:  "An acknowledged record would be missing from a committed transaction.",
			file: slots, old: "	s.Window = nil\n", new: "",
			caught: explorer,
		},
		{
			name: "kafka-transaction-late-opening-reopens-a-slot",
			why:  "A slot would stay open forever, or lose the batches of a later transaction.",
			file: slots, old: "later := !known || ev.Number > s.Number", new: "later := !known || ev.Number != s.Number",
			caught: explorer,
		},
		{
			name: "kafka-transaction-end-offset-ignores-decided-commits",
			why:  "An end offset would miss a commit that has been reported.",
			file: readers, old: "case s.Commits():", new: "case false:",
			caught: by("kafka/internal/txn", "TestEndOffsetWaitsOnlyForWhatItsRuleIncludes"),
		},
		{
			name: "kafka-transaction-commit-overtakes-an-earlier-one",
			why:  "A key's older value would be released last.",
			file: "kafka/internal/txnservice/order.go", old: "open[:max(position, 0)]", new: "open[:0*position]",
			caught: partitionDown,
		},
		{
			name: "kafka-transaction-open-one-blocks-end-offsets",
			why:  "A consumer that starts at the end would skip what others write meanwhile.",
			file: "kafka/internal/fetch/offsets_end.go", old: "return txn.ForCommits", new: "return txn.ForAll",
			caught: by(system, "TestConsumerThatStartsAtTheEndDuringATransactionSkipsNothing"),
		},
		{
			name: "kafka-transaction-assignment-ignores-pending-offsets",
			why:  "A new owner would restore its store without its predecessor's committed records.",
			file: "kafka/internal/coordinator/transactions.go", old: "return a.transactions.bytes > 0", new: "return false",
			caught: by("kafka/internal/coordinator", "TestAssignmentWaitsForAnExpelledMembersPendingOffsets"),
		},
		{
			name: "kafka-transaction-forgotten-records-join-the-next",
			why:  "aiokafka would commit the records that it has aborted.",
			file: "kafka/internal/txn/txn.go", old: "if r.Forgot {", new: "if false {",
			caught: by("kafka/internal/txn", "TestRefusedTransactionIsAbortedOnlyIfItsClientForgetsIt"),
		},
		{
			name: "kafka-transaction-put-overtakes-a-reported-commit",
			why:  "A key's new value would be overwritten by an older one.",
			file: "kafka/internal/txnservice/order.go", old: "case t.clear.has(shard):", new: "case true:",
			caught: partitionDown,
		},
		{
			name: "kafka-transaction-offsets-lag-behind-a-reported-commit",
			why:  "A consumer would process the input of a committed transaction again.",
			file: "kafka/internal/groupapi/offsets.go", old: "!stable && len(pending) > 0 {", new: "false {",
			caught: partitionDown,
		},
		{
			name: "kafka-transaction-new-leader-releases-by-producer",
			why:  "A key's older value would be released last after a failover.",
			file: slots, old: "max(at, t.releases.latest+1)", new: "at",
			caught: by("broker/shard", "TestTransactionsAreReleasedWholeInTheOrderOfTheirCommits"),
		},
		{
			name: "kafka-transaction-unfinished-id-makes-room",
			why:  "A committed transaction would lose its decision.",
			file: "kafka/internal/txncoordinator/tenant_ids.go", old: "t.Record.Transaction.Unfinished() || ", new: "",
			caught: by("kafka/internal/txncoordinator", "TestOldestFinishedIDsMakeRoomForNewOnes"),
		},
	}
}
