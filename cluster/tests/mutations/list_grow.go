// SPDX-License-Identifier: Apache-2.0

package main

// moreShardsRules are the rules by which a queue may get more shards, and a cache is copied into one with more.
func moreShardsRules() []mutation {
	return []mutation{
		{
			name: "grow-a-queue-during-a-rise",
			why:  "A worker of the previous release could still be connected, and would never read the added shards.",
			file: "controlplane/internal/store/format.go",
			old:  "l.IsQueue() && st.Format <",
			new:  "l.IsQueue() && st.RequiredFormat() <",

			caught: by("controlplane/internal/coordinator", "TestQueueGrowsOnlyAtFormat10"),
		},
		{
			name: "replay-into-a-cache-without-a-skip",
			why:  "Versions would repeat, and a stale compare-and-set would succeed.",
			file: "transfer/replay/versions.go",
			old:  "if r.continued() || r.o.DryRun {",
			new:  "if !r.continued() || r.o.DryRun {",

			caught: by("transfer/replay", "TestCacheGetsMoreShardsAndRepeatsNoVersion"),
		},
		{
			name: "skip-only-past-the-copy",
			why:  "A cache would use the versions again that were written after its copy.",
			file: "controlplane/internal/logs/logs.go",
			old:  "offsets.After(version, now)",
			new:  "min(version+1, offsets.After(version, now))",

			caught: by("transfer/replay", "TestReplayPassesVersionsThatItsSourceLacks"),
		},
	}
}
