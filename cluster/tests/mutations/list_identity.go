// SPDX-License-Identifier: Apache-2.0

package main

// lifecycleRules keep a segment on the disks while its object would expire.
func lifecycleRules() []mutation {
	return []mutation{
		{
			name: "s3-trust-the-header-alone",
			why:  "On a server that announces no expiry, segments would leave the disks while their objects expire (T1).",
			file: "node/internal/s3/lifecycle.go",
			old:  "r.rules.deleting(o.Name, o.Size); found != nil",
			new:  "r.rules.deleting(o.Name, o.Size); false",

			caught: by("node/internal/s3", "TestRulesThatDeleteObjectsAreRefused"),
		},
		{
			name: "s3-verify-without-the-rules",
			why:  "A segment would leave the disks although a rule that came after its upload deletes the object (T1).",
			file: "node/internal/s3/s3.go",
			old:  "err = s.checkExpiry(ctx, o, header)",
			new:  "err = nil",

			caught: by("node/internal/s3", "TestRulesThatDeleteObjectsAreRefused"),
		},
		{
			name: "s3-forget-rules-that-cannot-be-read",
			why:  "One failed request would let segments leave the disks under a known rule (T1).",
			file: "node/internal/s3/lifecycle.go",
			old:  "found = last.rules",
			new:  "found = rules{}",

			caught: by("node/internal/s3", "TestRulesAreReadAgain"),
		},
		{
			name: "s3-forget-a-removed-rule-at-a-restart",
			why:  "The status would have no warning, while SeaweedFS still deletes the objects (T1).",
			file: "node/internal/s3/past_rule.go",
			old:  "s.past.rule.Store(stored)",
			new:  "s.past.rule.Store(nil)",

			caught: by("node/internal/s3", "TestWarningOutlastsADeletingRuleUntilTheOperatorVouches"),
		},
		{
			name: "s3-refute-the-header-of-an-unknown-rule",
			why:  "A rule that is newer than the last reading would pass (T1).",
			file: "node/internal/s3/rules.go",
			old:  "known := false",
			new:  "known := true",

			caught: by("node/internal/s3", "TestExpirationHeaderIsRefutedOnlyByItsRule"),
		},
	}
}

// identityRules keep a command or a client with the cluster that it is meant for.
func identityRules() []mutation {
	return []mutation{
		{
			name: "cli-give-a-copy-the-originals-members",
			why:  "A command for a restored copy could delete a stream of the original.",
			file: "cmd/internal/cli/connect/recall.go",
			old:  "return own, slices.Contains(members, own)",
			new:  "return unknown, true",

			caught: by("cmd/internal/cli/connect", "TestContextOfACopyGetsNoMembersOfTheOriginal"),
		},
		{
			name: "cli-keep-a-copy-among-the-members",
			why:  "A command for the original could change a copy that has a member's address.",
			file: "cmd/internal/cli/connect/recall.go",
			old:  "case differ(r.replies[url], id):",
			new:  "case false:",

			caught: by("cmd/internal/cli/connect", "TestRecallChoosesByTheReplies"),
		},
		{
			name: "cli-merge-two-histories",
			why:  "A stored context would lead to a cluster or its copy at random.",
			file: "cmd/internal/cli/connect/learn.go",
			old:  "return id, all, ok && (id != unknown || recorded == unknown)",
			new:  "return id, all, true",

			caught: by("cmd/internal/cli/connect", "TestStoredContextMergesNoTwoHistories"),
		},
		{
			name: "cli-take-a-running-originals-context",
			why:  "Later commands would change the copy.",
			file: "cmd/internal/cli/connect/save.go",
			old:  "if reply != id {",
			new:  "if false && reply != id {",

			caught: by("cmd/internal/cli/connect", "TestCopyTakesTheLocalContextOnlyFromAStoppedOriginal"),
		},
		{
			name: "client-believe-a-stray-packet",
			why:  "A forged packet would end a connection during a partition, with its claims and last wills.",
			file: "client/internal/link/replaced.go",
			old:  "silent() && c.acceptsDials(ctx) && silent()",
			new:  "silent()",

			caught: by("cluster/tests/bubble", "TestStrayPacketsEndNoConnection"),
		},
	}
}
