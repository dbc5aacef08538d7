// SPDX-License-Identifier: Apache-2.0

package main

// storedShardRules break the readers of a shard's old entries and records.
func storedShardRules() []mutation {
	return []mutation{
		{
			name: "stored-placement-is-a-producer",
			why:  "A scattered log would serve old values by key.",
			file: "broker/shard/stored_entries.go",
			old:  "case e.ID == placementProducer && ",
			new:  "case false && ",

			caught: by("broker/shard", "TestDisguisedEntriesOutlastANoteACheckpointAndACompaction"),
		},
		{
			name: "stored-kafka-epoch-is-a-removal",
			why:  "A fenced Kafka producer could write again.",
			file: "broker/shard/stored_entries.go",
			old:  "case len(e.Window) == 0 && e.LastSequence != 0:",
			new:  "case false:",

			caught: by("broker/shard", "TestDisguisedEntriesOutlastANoteACheckpointAndACompaction"),
		},
		{
			name: "stored-horizon-is-ignored",
			why:  "A replay of a cache would report a loss that has not happened.",
			file: "broker/shard/stored_entries.go",
			old:  "if len(starts) > 1 {",
			new:  "if false {",

			caught: by("broker/shard", "TestDisguisedEntriesOutlastANoteACheckpointAndACompaction"),
		},
		{
			name: "stored-verdict-is-a-cursor",
			why:  "A late copy of a refused write could succeed.",
			file: "broker/shard/stored_entries.go",
			old:  "if e.Name != verdictCursor || !e.Removed {",
			new:  "if true {",

			caught: by("broker/shard", "TestDisguisedVerdictOutlastsANoteAndACheckpoint"),
		},
		{
			name: "stored-repair-writes-the-newest-entries",
			why:  "The release that a directory's version admits could not open the repaired shard.",
			file: "broker/shard/salvage.go",
			old:  "disguised(entries)...",
			new:  "entries...",

			caught: by("broker/shard", "TestRepairWritesOnlyWhatEveryVersionPermits"),
		},
		{
			name: "stored-repair-drops-the-flags-of-a-placement",
			why:  "A repair would forget a review or a declaration.",
			file: "broker/shard/stored_salvage.go",
			old:  "if e != (batch.Placement{Level: e.Level}) {",
			new:  "if false {",

			caught: by("broker/shard", "TestRepairKeepsWhatNoDisguiseHolds"),
		},
		{
			name: "stored-producer-proves-no-origin",
			why:  "A topic's retention would spare the old records of idempotent producers.",
			file: "broker/shard/stored_origin.go",
			old:  "case origin != batch.OriginUnknown || !k.wrote(b):",
			new:  "case true:",

			caught: by("broker/stream", "TestAnnouncedProducerProvesTheOriginOfOldRecords"),
		},
		{
			name: "stored-strays-are-not-attributed",
			why:  "An undo would hide a Kafka producer's misplaced keys.",
			file: "broker/shard/stored_strays.go",
			old:  ", s.kafka.wrote(b):",
			new:  ":",

			caught: by("broker/shard", "TestSearchAttributesOnlyWhatTheLogStates"),
		},
		{
			name: "stored-native-mark-is-ignored",
			why:  "A topic's retention would delete old native records.",
			file: "wire/batch/stored_marks.go",
			old:  "case m.Delay != 0 || m.TTL != 0 || m.Priority != 0:",
			new:  "case m.TTL != 0 || m.Priority != 0:",

			caught: by("broker/stream", "TestMarksProveTheOriginOfOldRecords"),
		},
		{
			name: "stored-kafka-mark-is-ignored",
			why:  "A topic's retention would spare the old records of Kafka producers.",
			file: "wire/batch/stored_marks.go",
			old:  "case m.Delay == DelayKafka && m.LikeKafka():",
			new:  "case false:",

			caught: by("broker/stream", "TestMarksProveTheOriginOfOldRecords"),
		},
		{
			name: "stored-expiry-mark-is-ignored",
			why:  "An old relocated expiry would pass for a deletion.",
			file: "wire/batch/stored_marks.go",
			old:  "return m.Null && m.Delay == DelayExpired && m.HeadersSize == 0",
			new:  "return false",

			caught: by("wire/batch", "TestMarksCountOnlyWhereNoOriginIsStated"),
		},
		{
			name: "stored-failure-of-a-trimmed-message-stays",
			why:  "Its group would wait for the message for ever.",
			file: "broker/shard/stored_trim.go",
			old:  "if c.trimChecked || ",
			new:  "if true || ",

			caught: by("broker/shard", "TestGroupLosesATrimmedMessageWithAStoredFailure"),
		},
	}
}

// storedIngressRules are the rules of the search for keys that were stored outside their home shard.
func storedIngressRules() []mutation {
	return []mutation{
		{
			name: "stored-survey-overlook-misplaced-keys",
			why:  "A read by key would return an old value, or none.",
			file: "broker/ingress/stored_survey.go",
			old:  "strays, err := s.HoldsKafkaStrays(ctx, homeIn(info))",
			new:  "strays, err := false, error(nil)",

			caught: by("broker/ingress", "TestSurveyFindsKeysThatWereMisplacedWithoutAScatter"),
		},
	}
}
