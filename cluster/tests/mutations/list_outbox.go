// SPDX-License-Identifier: Apache-2.0

package main

// postgresOutboxRules keep the relay from losing, repeating or reordering a committed row.
func postgresOutboxRules() []mutation {
	const tests, table, round = "cluster/tests/outbox", "client/outbox/table.go", "client/outbox/round.go"
	return []mutation{
		{
			name: "relay-without-the-lock",
			why:  "Every relay would publish every row (X1).",
			file: round,
			old:  "		if !locked {\n",
			new:  "		if !locked && false {\n",

			caught: by(tests, "TestLockedLogIsLeftToItsRelay"),
		},
		{
			name: "relay-reads-a-snapshot-older-than-its-lock",
			why:  "A round would publish rows that the lock's previous holder has deleted (X1).",
			file: table,
			old:  "Isolation: sql.LevelReadCommitted",
			new:  "Isolation: sql.LevelRepeatableRead",

			caught: by(tests, "TestRoundSeesThePreviousHoldersDeletions"),
		},
		{
			name: "relay-deletes-unacknowledged-rows",
			why:  "A row would be lost while its log is missing, full or down (X1).",
			file: table,
			old:  "		case waiting:\n",
			new:  "		case waiting:\n			deleted = append(deleted, r.id)\n",

			caught: by(tests, "TestRowsOfAMissingOrForbiddenLogWait"),
		},
		{
			name: "relay-pipelines-a-keys-rows",
			why:  "A key's later row would overtake one that the shard has refused (X2).",
			file: round,
			old:  "seen && key != nil {",
			new:  "seen && false {",

			caught: by(tests, "TestRefusedRowIsNotOvertakenByItsKey"),
		},
		{
			name: "relay-continues-a-key-after-a-refusal",
			why:  "A key's later row would overtake one that still waits (X2).",
			file: round,
			old:  "		if row.state == waiting { //",
			new:  "		if false { //",

			caught: by(tests, "TestRefusedRowIsNotOvertakenByItsKey"),
		},
	}
}
