// SPDX-License-Identifier: Apache-2.0

package main

// logReplayRules are the rules by which `margay log replay` selects records.
func logReplayRules() []mutation {
	return []mutation{
		{
			name: "replay-a-put-over-a-newer-deletion",
			why:  "A key that the new site has deleted would come back.",
			file: "transfer/replay/keys.go",
			old:  "case p.changed[string(rec.Key)], current.Version",
			new:  "case current.Version",

			caught: by("transfer/replay", "TestLostPutsNeverReplaceNewerOnes"),
		},
		{
			name: "replay-no-dead-letters",
			why:  "A job that never succeeded would count as settled, and stay lost.",
			file: "transfer/replay/groups.go",
			old:  "parked || g.dead[offset]",
			new:  "parked",

			caught: by("transfer/replay", "TestOnlyUnsettledJobsReturn"),
		},
		{
			name: "replay-a-site-into-itself",
			why:  "Every record since the promotion would be stored twice.",
			file: "transfer/replay/plan.go",
			old:  "target.restored <= source.restored",
			new:  "target.restored < source.restored",

			caught: by("transfer/replay", "TestASiteNeverGetsItsOwnRecords"),
		},
	}
}
