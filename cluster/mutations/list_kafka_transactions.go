// SPDX-License-Identifier: Apache-2.0

package main

// kafkaTransactionRules are the rules that make a Kafka transaction atomic, and keep aborted records from
// readers.
func kafkaTransactionRules() []mutation {
	const (
		slots, start            = "broker/shard/slots.go", "broker/shard/start.go"
		coordinator, groupSlots = "kafka/internal/txn/txn.go", "kafka/internal/txn/group_slots.go"
	)
	explorer := byLong("kafka/internal/explore", "TestEveryFaultAtEveryStep")
	walks := byLong("kafka/internal/explore", "TestManyFaultsAtRandom")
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
			why:  "A new owner would restore its store without its predecessor's committed records.",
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
			name: "kafka-transaction-new-coordinator-trusts-old-connections",
			why:  "A late abort or commit would end the next transaction after a failover.",
			file: coordinator, old: "floor: s.Floor, ", new: "",
			caught: walks,
		},
		{
			name: "kafka-transaction-shard-stages-late-batches",
			why:  "A batch of an aborted transaction would be committed with the next.",
			file: slots, old: "t.floors[ev.Producer] = max(t.floor(ev.Producer), ev.Floor)", new: "",
			caught: explorer,
		},
		{
			name: "kafka-transaction-new-leader-trusts-old-connections",
			why:  "A batch of an aborted transaction would be committed with the next after a failover.",
			file: slots, old: "return t.cfg.Floor", new: "return 0",
			caught: by("kafka/internal/explore", "TestAbortedBatchArrivesAtANewLeaderDuringTheNextTransaction"),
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
	}
}
