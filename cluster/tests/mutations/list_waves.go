// SPDX-License-Identifier: Apache-2.0

package main

// waveRules covers when a publisher sends the batches of one broker's shards.
func waveRules() []mutation {
	return []mutation{
		{
			name: "hold-a-light-load",
			why:  "A publisher with few records in flight would wait for responses, and merge almost nothing.",
			file: "client/internal/wave/wave.go",
			old:  "	case w.phase == over, g.records < fewRecords:\n",
			new:  "	case w.phase == over, g.records == 0:\n",

			caught: by("client/internal/wave", "TestLightLoadIsNeverHeld"),
		},
		{
			name: "send-a-wave-before-its-callers-return",
			why:  "The callers would split into several waves, with smaller batches.",
			file: "client/internal/wave/wave.go",
			old:  "(w.records + w.early) * 9 / 10",
			new:  "0",

			caught: by("client/internal/wave", "TestWaitingCallersShareOneWave"),
		},
		{
			name: "wait-for-callers-without-end",
			why:  "A record would wait for others that never come.",
			file: "client/internal/wave/wave.go",
			old:  "w.landed.Add(trip / 2)",
			new:  "w.landed.Add(time.Minute)",

			caught: by("client/internal/wave", "TestCallersThatNeverReturnAreAwaitedForHalfARoundTrip"),
		},
		{
			name: "count-the-batches-of-a-stalled-shard",
			why:  "A stalled shard would hold every wave of its broker.",
			file: "client/internal/wave/wave.go",
			old:  "		oldest.shard.responsive = false\n",
			new:  "",

			caught: by("client/internal/wave", "TestStalledShardHoldsOneWaveBriefly"),
		},
		{
			name: "hold-waves-on-a-long-path",
			why:  "A record would wait up to a round trip for its wave.",
			file: "client/internal/wave/wave.go",
			old:  " && !g.far() && g.spaced == 0 {",
			new:  " && g.spaced == 0 {",

			caught: by("client/internal/wave", "TestLongPathSpacesItsWaves"),
		},
		{
			name: "wait-for-callers-that-keep-their-own-pace",
			why:  "Records that arrive whatever the responses would wait most of a round trip.",
			file: "client/internal/wave/wave.go",
			old:  "g.vainWaits, g.spaced = 0, steadyWaves",
			new:  "g.vainWaits = 0",

			caught: by("client/internal/wave", "TestRecordsAtTheirOwnPaceWaitLittle"),
		},
		{
			name: "send-open-batches-outside-waves",
			why:  "Batches would stay small, and each costs the brokers about as much as a large one.",
			file: "client/publish_wave.go",
			old:  "l.open.count >= ampleRecords ||",
			new:  "l.open.count >= 1 ||",

			caught: by("cluster/tests/bubble", "TestWavesFillTheirBatches"),
		},
	}
}
