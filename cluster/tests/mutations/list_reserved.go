// SPDX-License-Identifier: Apache-2.0

package main

// reservedKeyRules keep a commit whole, count a cache's keys, and protect a processor's reserved keys.
func reservedKeyRules() []mutation {
	return []mutation{
		{
			name: "keep-a-get-that-compaction-has-overtaken",
			why:  "A get of several keys must not mix the values from before and after a batch.",
			file: "broker/cache/values.go",
			old:  "if !ok || at.Offset != w.at.Offset {",
			new:  "if false {",

			caught: by("broker/cache", "TestGetSeesAllOfABatchOrNone"),
		},
		{
			name: "count-a-pending-overwrite-as-a-new-key",
			why:  "C5: a cache must not refuse a key that fits.",
			file: "broker/shard/keys_refused.go",
			old:  "if free-k.pending.maxGrowth() < wanted {",
			new:  "if wanted < 0 {",

			caught: by("broker/shard", "TestOnlyKeysBeyondTheLimitAreRefused"),
		},
		{
			name: "wait-forever-for-a-hidden-record",
			why:  "C6: a group must settle the records that it never delivers.",
			file: "broker/group/loader.go",
			old:  "\t\tg.skipHidden(m)\n",
			new:  "",

			caught: by("broker/shard", "TestGroupOfACacheOmitsReservedKeys"),
		},
		{
			name: "trim-a-checkpoint",
			why:  "A processor without its checkpoints would repeat its effects.",
			file: "broker/shard/trim_cache.go",
			old:  "c.keys.index.LenWithout(batch.ProcessorPrefix) < c.keys.index.Len()",
			new:  "false",

			caught: by("broker/shard", "TestTrimSparesACacheWithCheckpoints"),
		},
		{
			name: "replay-a-checkpoint",
			why:  "A replay puts each key alone, so it would part the states from their checkpoints.",
			file: "transfer/replay/keys.go",
			old:  "live[string(rec.Key)] = rec.Value != nil",
			new:  "live[string(rec.Key)] = false",

			caught: by("transfer/replay", "TestStateOfAProcessorIsNotReplayed"),
		},
	}
}
