// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"math"
	"slices"

	"margay.dev/kafka/importapi"
	"margay.dev/wire/control"
)

// importRows defines an importer's notes. A chosen value has the syntax of its config among others.
func importRows(others []row) []row {
	rows := []row{{
		name: importapi.StartingConfig, kind: boolean(), refuse: refuseWithoutImport,
		doc: "Set by margay kafka-import until every partition has skipped to the source's start.",
	}, {
		name: importapi.FinishedSourceConfig, kind: source(), refuse: refuseDuringImport,
		doc: "Set by margay kafka-import finish: the Kafka topic that was imported into this one.",
	}, {
		name: importapi.FinishedOffsetsConfig, kind: long(math.MinInt64), refuse: refuseDuringImport,
		doc: "Set by margay kafka-import finish: the sum of the partitions' end offsets at that time.",
	}}
	for _, r := range others {
		if slices.Contains(importapi.CutOverConfigs(), r.name) {
			rows = append(rows, row{
				name: importapi.ChosenPrefix + r.name, kind: r.kind, refuse: refuseWithoutImport,
				doc: "The " + r.name + " that margay kafka-import finish sets instead of the source's.",
			})
		}
	}
	return rows
}

func refuseWithoutImport(_ string, l *control.Log, _ Policy) string {
	if !l.Importing() {
		return "it applies only with " + importSource + ", so delete them together, as `margay kafka-import finish` does"
	}
	return ""
}

func refuseDuringImport(_ string, l *control.Log, _ Policy) string {
	if l.Importing() {
		return "it records the end of an import, so it applies only without " + importSource
	}
	return ""
}
