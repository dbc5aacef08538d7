// SPDX-License-Identifier: Apache-2.0

package main

// secondCopyRules are the rules for repeating an earlier leader's upload, and for pruning duplicates.
func secondCopyRules() []mutation {
	const (
		core  = "broker/shard"
		host  = "broker/host"
		write = "broker/internal/tiering/tierwrite"
	)
	return []mutation{
		{
			name: "store-upload-is-never-repeated", why: "A failover during an upload would leave a second copy.",
			file: write + "/inherited.go", old: "if name.To >= openingOf(v) {", new: "if true {",
			caught: by(host, "TestStoreOutageDuringAnUploadLeavesNoSecondCopy"),
		},
		{
			name: "store-repeated-upload-ignores-the-hash", why: "A leader would invent an object of another generation.",
			file: write + "/upload.go", old: "s.earlier != nil && o.row.Hash != s.name.Hash", new: "false",
			caught: by(host, "TestUnusableObjectOfAnEarlierLeaderStopsNoUpload"),
		},
		{
			name: "store-repeat-an-older-upload", why: "T4: a leader in between may have sent the object's deletion.",
			file: write + "/inherited.go", old: "o.Generation+1 == wanted.Generation", new: "o.Generation < wanted.Generation",
			caught: by(host, "TestLateDeletionOfAnInheritedObjectLosesNothing"),
		},
		{
			name: "store-repeat-after-a-fallback", why: "T4: the leader's own object would stay, and nothing would report it.",
			file: write + "/inherited.go", old: "case o.Generation == wanted.Generation:", new: "case false:",
			caught: by(host, "TestLeaderThatHasFallenBackKeepsToItsOwnObject"),
		},
		{
			name: "store-row-of-another-history", why: "S3: its object may have other batches.",
			file: core + "/tier.go", old: "return history.Covers(row.Generation, row.ToSequence)", new: "return row.Generation < history.Generation()",
			caught: by(core, "TestRowOfAnEarlierLeaderMustBeOfThisHistory"),
		},
		{
			name: "store-prune-ignores-an-uncommitted-row", why: "T4: after a forced promotion, the row would name no object.",
			file: write + "/plan.go", old: "replicas.flushed <= openingOf(v) || ", new: "",
			caught: by(host, "TestPruneKeepsTheObjectOfAnUncommittedRow"),
		},
		{
			name: "store-prune-ignores-a-replaced-row", why: "T4: after a forced promotion, the row would name no object.",
			file: write + "/plan.go", old: " || replicas.flushed < replicas.replaced", new: "",
			caught: by(host, "TestPruneKeepsAReplacedObjectUntilEveryReplicaKnows"),
		},
		{
			name: "store-prune-removes-a-repeated-upload", why: "T4: the object would count as its own original.",
			file: write + "/plan.go", old: "case tier.NameOf(duplicate.Log, duplicate.Shard, row) == duplicate:", new: "case false:",
			caught: by(write, "TestDuplicateNeedsAnotherRowOnEveryReplica"),
		},
	}
}
