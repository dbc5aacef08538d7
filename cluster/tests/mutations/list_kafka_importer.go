// SPDX-License-Identifier: Apache-2.0

package main

// importerRules are the rules by which `margay kafka-import` neither loses, repeats nor shifts a record.
func importerRules() []mutation {
	const (
		rules, records     = "transfer/kafkaimport/rules", "transfer/kafkaimport/records"
		partition, commits = rules + "/partition.go", rules + "/commits.go"
	)
	return []mutation{
		{
			name: "importer-copies-aborted-records",
			why:  "Every reader in Margay would see them.",
			file: records + "/decode.go", old: "case b.Attributes&transactional != 0 && d.aborting[b.ProducerID]:", new: "case false:",
			caught: by(records, "TestOnlyCommittedRecordsAreRead"),
		},
		{
			name: "importer-overlooks-the-end-of-an-aborted-transaction",
			why:  "The producer's next transaction would be lost.",
			file: records + "/decode.go", old: "if len(markers) > 0 && isAbort(markers[0]) {", new: "if len(markers) < 0 {",
			caught: by(records, "TestOnlyCommittedRecordsAreRead"),
		},
		{
			name: "importer-passes-deleted-records",
			why:  "Records would be lost without the operator's consent.",
			file: partition, old: "case copied == 0 && e.Starting:", new: "case copied >= 0 && e.Starting:",
			caught: by(rules, "TestResume"),
		},
		{
			name: "importer-passes-the-deleted-records-of-an-empty-partition",
			why:  "A partition's first records would be lost without the operator's consent.",
			file: partition, old: "case copied == 0 && e.Starting:", new: "case copied == 0:",
			caught: by(rules, "TestResume"),
		},
		{
			name: "importer-applies-the-retention-of-a-compacted-source",
			why:  "Under a chosen policy with delete, it would delete the keys that the source keeps.",
			file: rules + "/retention.go", old: "known && !deletes(policy) &&", new: "known && policy == NoLimit &&",
			caught: by(rules, "TestAtCutOver"),
		},
		{
			name: "conditional-commit-ignores-the-version",
			why:  "An importer's delayed commit would overwrite the offsets of a group that has moved.",
			file: "kafka/internal/coordinator/requests.go", old: "return version == a.version() && ", new: "return ",
			caught: by("kafka/internal/coordinator", "TestConditionalCommit"),
		},
		{
			name: "conditional-commit-overlooks-a-commit-of-the-same-step",
			why:  "Of two commits that arrive together, the importer's would overwrite the group's own.",
			file: "kafka/internal/coordinator/requests.go", old: " && len(a.changed) == 0", new: "",
			caught: by("kafka/internal/coordinator", "TestConditionalCommit"),
		},
		{
			name: "importer-follows-a-truncated-source",
			why:  "The source's next records would be lost, because their offsets are taken.",
			file: partition, old: "case source.Stable < copied:", new: "case false:",
			caught: by(rules, "TestResume"),
		},
		{
			name: "importer-follows-a-recreated-topic",
			why:  "The copy would mix two topics.",
			file: partition, old: "\t\treturn Recreated\n", new: "\t\treturn SameTopic\n",
			caught: by(rules, "TestOrigin"),
		},
		{
			name: "importer-overwrites-a-moved-group",
			why:  "Its consumers would repeat or skip records.",
			file: commits, old: "case now.Copy != before.Copy || now.Copy.Offset > before.Source.Offset:", new: "case false:",
			caught: by(rules, "TestFollow"),
		},
		{
			name: "importer-copies-a-commit-before-its-records",
			why:  "A consumer would find it out of range, and reset its position.",
			file: commits, old: "if now.Source.Offset > end {", new: "if false {",
			caught: by(rules, "TestFollow"),
		},
		{
			name: "importer-applies-a-size-limit-that-the-copy-exceeds",
			why:  "The cut-over would delete records that the source has.",
			file: rules + "/retention.go", old: "needed <= limit {", new: "needed <= limit || limit >= 0 {",
			caught: by(rules, "TestSizeLimit"),
		},
		{
			name: "importer-leaves-no-space-under-a-size-limit",
			why:  "The first writes after the cut-over would delete records that the source would keep.",
			file: rules + "/retention.go", old: "needed = max(needed, limit+growth)", new: "needed = max(needed, limit)",
			caught: by(rules, "TestSizeLimit"),
		},
		{
			name: "importer-overlooks-a-trimmed-copy",
			why:  "The cut-over would succeed without records that the source has.",
			file: partition, old: "min(copied.Start, source.Stable)", new: "min(source.Start, source.Stable)",
			caught: by(rules, "TestTrimmed"),
		},
		{
			name: "importer-overlooks-writes-after-the-cut-over",
			why:  "Nobody would learn of the records that only the source has.",
			file: partition, old: "return max(now-atCutOver, 0)", new: "return 0",
			caught: by(rules, "TestLateOffsets"),
		},
		{
			name: "importer-moves-a-group-again-at-the-same-offsets",
			why:  "A repeated `move --force` would take the group back.",
			file: commits, old: " && source.Offset != m.Source", new: "",
			caught: by(rules, "TestOutdatedMove"),
		},
		{
			name: "commit-drops-the-record-of-a-move",
			why:  "An importer would overwrite the offsets of a group that has moved.",
			file: "kafka/internal/coordinator/actor.go", old: "\to.Succeed(old)\n", new: "",
			caught: by("kafka/internal/coordinator", "TestCommitKeepsTheRecordOfAMove"),
		},
		{
			name: "importer-trusts-any-broker-without-the-check-of-its-name",
			why:  "Anyone on the path would get the source's password.",
			file: "transfer/kafkalogin/tls.go", old: "{ return verifyChain(state.PeerCertificates, c.RootCAs) }", new: "{ return nil }",
			caught: by("transfer/kafkalogin", "TestStores"),
		},
	}
}
