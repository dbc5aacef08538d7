// SPDX-License-Identifier: Apache-2.0

package main

// tierCheckRules are the rules for checking objects, uploading them again and pruning them.
func tierCheckRules() []mutation {
	const (
		core  = "broker/shard"
		host  = "broker/host"
		write = "broker/internal/tiering/tierwrite"
		plane = "controlplane/internal/coordinator"
	)
	return []mutation{
		{
			name: "store-file-is-deleted-without-a-check", why: "T1: a lost object would cost its records.",
			file: "broker/internal/shards/leader/round.go", old: "check.CheckObjects = true", new: "check.CheckObjects = false",
			caught: by(host, "TestFaultyObjectIsUploadedAgainBeforeItsSegmentLeaves"),
		},
		{
			name: "store-full-disk-skips-the-check", why: "T1: a full disk would delete the last copy.",
			file: core + "/tier.go", old: "if tick.CheckObjects &&", new: "if tick.CheckObjects && !tick.DiskFull &&",
			caught: by(core, "TestCheckPermitsTheDeletionOfOnlyItsFile"),
		},
		{
			name: "store-check-ignores-the-contents", why: "T1: damage of the right size would pass.",
			file: write + "/check.go", old: "return w.checkContents(ctx, name, size)", new: "return nil",
			caught: by(host, "TestFaultyObjectIsUploadedAgainBeforeItsSegmentLeaves"),
		},
		{
			name: "store-check-never-expires", why: "T1: a stalled leader would act on an old check.",
			file: write + "/check.go", old: "checkLife = 5 * time.Second", new: "checkLife = time.Hour",
			caught: by(host, "TestCheckExpiresWhileTheLeaderStalls"),
		},
		{
			name: "store-dropped-upload-gets-a-row", why: "T1: the status would count it as stored.",
			file: write + "/upload.go", old: "o.row.Size()); err != nil {", new: "o.row.Size()); false {",
			caught: by(write, "TestDroppedUploadGetsNoRow"),
		},
		{
			name: "store-sweep-heals-nothing", why: "T2: an emptied store would stay empty.",
			file: write + "/shard.go", old: "\ts.heal.add(plan.heal...)\n", new: "",
			caught: by(host, "TestNewLeaderFillsAnEmptiedStore"),
		},
		{
			name: "store-checkpoint-omits-a-replaced-row", why: "T2: the next leader would read the lost object.",
			file: core + "/tier.go", old: "add(t.replaced(row))", new: "add(row)",
			caught: by(host, "TestFaultyObjectIsUploadedAgainBeforeItsSegmentLeaves"),
		},
		{
			name: "store-replaced-row-survives-its-rollback", why: "T2: the leader would check an object that the log does not name.",
			file: core + "/tier.go", old: "\tt.cutReplacement(at)\n", new: "",
			caught: by(core, "TestReplacedRowTakesEffectWithItsCheckpoint"),
		},
		{
			name: "store-sweep-deletes-another-history", why: "T3: retention would delete what a restore has left out.",
			file: write + "/plan.go", old: "case kind == whole && !inHistory:", new: "case false && !inHistory:",
			caught: by(write, "TestSweepRemovesOnlyWhatTheStartHasPassed"),
		},
		{
			name: "store-prune-removes-an-upload-in-flight", why: "T4: its row would name no object.",
			file: write + "/plan.go", old: "case name.Generation < f.generation:", new: "default:",
			caught: by(write, "TestPruneSparesRowsUploadsAndBackups"),
		},
		{
			name: "store-prune-trusts-the-original", why: "T4: the duplicate may be the only intact copy.",
			file: write + "/prune.go", old: "led.checkOriginal(ctx, o); err != nil", new: "led.checkOriginal(ctx, o); false",
			caught: by(host, "TestPruneKeepsTheDuplicateOfADamagedObject"),
		},
		{
			name: "store-prune-ignores-a-broker-that-is-down", why: "T4: its files may have the rows.",
			file: plane + "/tier_prune.go", old: "if !slices.Contains(brokers, name) {", new: "if false {",
			caught: by(plane, "TestUnlistedObjectsNeedConsentTheCatalogAndEveryBroker"),
		},
		{
			name: "store-segments-wait-for-a-full-disk", why: "Writes would be refused during each upload and check.",
			file: "broker/internal/shards/leader/space.go", old: "spare >= tierHeadroom {", new: "true {",
			caught: by(host, "TestSegmentsLeaveASmallDiskBeforeItIsFull"),
		},
	}
}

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
