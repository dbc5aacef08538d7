// SPDX-License-Identifier: Apache-2.0

package main

// postgresOutboxRules keep the relay from losing, repeating or reordering a committed row.
func postgresOutboxRules() []mutation {
	const tests, table, round = "cluster/tests/outbox", "client/outbox/table.go", "client/outbox/round.go"
	const send, transaction = "client/outbox/send.go", "client/outbox/transaction.go"
	return []mutation{
		{
			name: "relay-without-the-lock",
			why:  "Every relay would publish every row (X1).",
			file: round,
			old:  "	if !locked {\n",
			new:  "	if !locked && false {\n",

			caught: by(tests, "TestLockedLogIsLeftToItsRelay"),
		},
		{
			name: "relay-reads-a-snapshot-older-than-its-lock",
			why:  "A round would publish rows that the lock's previous holder has deleted (X1).",
			file: transaction,
			old:  "Isolation: sql.LevelReadCommitted",
			new:  "Isolation: sql.LevelRepeatableRead",

			caught: by(tests, "TestRoundSeesThePreviousHoldersDeletions"),
		},
		{
			name: "relay-deletes-unacknowledged-rows",
			why:  "A row would be lost while its log is missing, full or down (X1).",
			file: table,
			old:  "		case waiting:\n",
			new:  "		case waiting:\n			deleted = append(deleted, r)\n",

			caught: by(tests, "TestRowsOfAMissingOrForbiddenLogWait"),
		},
		{
			name: "relay-pipelines-a-keys-rows",
			why:  "A key's later row would overtake one that the shard has refused (X2).",
			file: send,
			old:  "seen && r.key != noKey {",
			new:  "seen && false {",

			caught: by(tests, "TestRefusedRowIsNotOvertakenByItsKey"),
		},
		{
			name: "relay-continues-a-key-after-a-refusal",
			why:  "A key's later row would overtake one that still waits (X2).",
			file: send,
			old:  "		if c[0].state == waiting { //",
			new:  "		if false { //",

			caught: by(tests, "TestRefusedRowIsNotOvertakenByItsKey"),
		},
		{
			name: "relay-passes-a-locked-row-of-a-key",
			why:  "A key's later row would overtake one that another transaction has locked (X2).",
			file: round,
			old:  "row.key != noKey && lockedKeys[row.key] {",
			new:  "false {",

			caught: by(tests, "TestLockedRowHoldsUpOnlyItsKey"),
		},
		{
			name: "relay-passes-a-held-row-of-a-key",
			why:  "A key's later row would overtake one that waits for its retry (X2).",
			file: "client/outbox/choose.go",
			old:  "				used[p.key] = maxRowsOfKey\n",
			new:  "",

			caught: by(tests, "TestLockedRowHoldsUpOnlyItsKey"),
		},
		{
			name: "relay-learns-of-a-constraint-in-its-commit",
			why:  "A row that cannot be deleted would be published by each new relay (X1).",
			file: table,
			old:  "SET CONSTRAINTS ALL IMMEDIATE; ",
			new:  "",

			caught: by(tests, "TestRelayWorksOrNamesWhatKeepsRowsInTheTable"),
		},
		{
			name: "relay-forgets-its-acknowledged-rows",
			why:  "A relay that loses Postgres for longer than the dedup window would store rows twice (X1).",
			file: round,
			old:  "r.undeleted[row.identity()] = true",
			new:  "r.undeleted[row.identity()] = false",

			caught: by(tests, "TestRelayThatLosesPostgresResumesAndRepeatsNothing"),
		},
		{
			name: "relay-stops-without-settling-late-rows",
			why:  "The next relay could repeat the stored rows after the dedup window (X1).",
			file: "client/outbox/stalls.go",
			old:  "	if len(finished) == 0 {\n",
			new:  "	if len(finished) == 0 || ctx.Err() != nil {\n",

			caught: by(tests, "TestStalledLogsHoldUpNoOtherAndAreSettledLater"),
		},
	}
}
