// SPDX-License-Identifier: Apache-2.0

package main

// manifestRules are the rules of quiet tiered streams, and of accepted losses.
func manifestRules() []mutation {
	const (
		core   = "broker/shard"
		host   = "broker/host"
		write  = "broker/internal/tiering/tierwrite"
		bubble = "cluster/tests/bubble"
		quiet  = core + "/tier_quiet.go"
		loss   = core + "/tier_loss.go"
		plan   = write + "/parts_plan.go"
	)
	return []mutation{
		{
			name: "manifest-segment-age-closes-every-segment", why: "T6: each object would repeat all rows.",
			file: quiet, old: "rows >= freeRows && ", new: "false && ",
			caught: by(host, "TestQuietStreamStoresBytesInProportionToItsRecords"),
		},
		{
			name: "manifest-backlog-counts-as-no-rows", why: "T6: an outage would add a row for each segment age.",
			file: quiet, old: "if s.BaseSequence >= uploaded {", new: "if false && s.BaseSequence >= uploaded {",
			caught: by(host, "TestOutageOfTheStoreAddsNoRowForEachSegmentAge"),
		},
		{
			name: "manifest-age-search-ignores-a-raised-limit", why: "S11: it would delete records within the limit.",
			file: quiet, old: "limited && a.Before <= before &&", new: "(limited || a.Before <= before) &&",
			caught: by(core, "TestAgeOutObeysTheCurrentLimit"),
		},
		{
			name: "manifest-stretched-segment-outlives-the-age-limit", why: "Its oldest records would stay readable for too long.",
			file: quiet, old: "if !limited || tick.StaleLimits", new: "if limited || tick.StaleLimits",
			caught: by(bubble, "TestRecordsOfAStretchedSegmentAgeOutOnTime"),
		},
		{
			name: "manifest-part-of-another-history-is-replaced", why: "S11: it may be the only copy of its records.",
			file: plan, old: "replaced := sameHistory && ", new: "replaced := ",
			caught: by(write, "TestOnlyPartsThatTheLogNoLongerNeedsAreDeleted"),
		},
		{
			name: "manifest-trim-breaks-a-chain-of-parts", why: "T6: the later parts would lack their checkpoint.",
			file: plan, old: "min(f.view.Start.Sequence, f.oldest.BaseSequence)", new: "f.view.Start.Sequence",
			caught: by(write, "TestOnlyPartsThatTheLogNoLongerNeedsAreDeleted"),
		},
		{
			name: "manifest-parts-go-without-their-object", why: "T6: the store would have no copy of their records.",
			file: write + "/parts.go", old: "s.SweepSoon()", new: "names = append(names, r.names...)",
			caught: by(host, "TestPartsStayWhileTheirSegmentsObjectIsMissing"),
		},
		{
			name: "manifest-loss-is-not-in-the-checkpoint", why: "T7: the next leader would stop at the object again.",
			file: core + "/tier.go", old: " && !seq.isLosing(row)", new: "",
			caught: by(core, "TestAcceptedLossRemovesOnlyItsRow"),
		},
		{
			name: "manifest-loss-of-a-local-segment", why: "T7: its records are not lost.",
			file: loss, old: "if row.ToSequence > c.log.localStart().Sequence {", new: "if false {",
			caught: by(core, "TestLossOfALocalSegmentIsRefused"),
		},
		{
			name: "manifest-loss-leaves-parked-messages", why: "T7: a group would keep retrying messages that are gone.",
			file: loss, old: "LoseSpans(offsetsOf(rows))", new: "LoseSpans(nil)",
			caught: by(bubble, "TestAcceptedLossEndsRetriesAndDeadLetters"),
		},
		{
			name: "manifest-loss-needs-no-proof", why: "T7: an intact object would be given up.",
			file: write + "/loss.go", old: "if !damaged && !errors.Is(err, tier.ErrNotFound) {", new: "if false {",
			caught: by(bubble, "TestLossIsAcceptedOnlyWithProof"),
		},
	}
}
