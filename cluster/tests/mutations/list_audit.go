// SPDX-License-Identifier: Apache-2.0

package main

// auditRules keep a destructive command from running without a trace.
func auditRules() []mutation {
	const folder = "node/internal/spool"
	const spool, file, format = folder + "/spool.go", folder + "/file.go", folder + "/format.go"
	powerCuts := by(folder, "TestPowerCutAtEachFileCall")
	failedCalls := by(folder, "TestPowerCutsAfterEachFailedCallAndKill")
	return []mutation{
		{
			name: "audit-act-before-the-entry-is-flushed",
			why:  "A power cut would leave a command that has run without an entry.",
			file: folder + "/writer.go",
			old:  "sp.write(records, len(fresh) > 0)",
			new:  "sp.write(records, false)",

			caught: powerCuts,
		},
		{
			name: "audit-do-not-wait-for-the-spool",
			why:  "The shard would act while the entry is only in memory.",
			file: spool,
			old:  "	if !e.awaitFlush(patience) {\n",
			new:  "	if !e.awaitFlush(0 * patience) {\n",

			caught: by("cluster/tests/bubble", "TestCommandsWaitForTheirAuditEntry"),
		},
		{
			name: "audit-rewrite-the-half-in-use",
			why:  "A power cut during the rewrite would destroy the only copy of the waiting entries.",
			file: format,
			old:  "epoch: newer.Epoch, spare: older.index}, nil",
			new:  "epoch: newer.Epoch, spare: newer.index}, nil",

			caught: failedCalls,
		},
		{
			name: "audit-trust-a-torn-rewrite",
			why:  "The entries that a rewrite has not reached are only in the older half.",
			file: format,
			old:  "	if !newer.whole && older.Epoch != 0 {\n",
			new:  "	if false {\n",

			caught: by(folder, "TestDamagedRewriteLosesNoOtherEntry"),
		},
		{
			name: "audit-append-after-a-failed-flush",
			why:  "The lines of a failed flush may never reach the disk, whatever later flushes report.",
			file: file,
			old:  "		f.salt = \"\"\n		return true, err\n",
			new:  "		return true, err\n",

			caught: by(folder, "TestFailedAppendIsWrittenAgain"),
		},
		{
			name: "audit-leave-the-spools-name-unflushed",
			why:  "A power cut would lose a new spool with all of its entries.",
			file: file,
			old:  "errors.Join(f.handle.Sync(), f.fs.SyncDir(path.Dir(f.name)))",
			new:  "f.handle.Sync()",

			caught: powerCuts,
		},
		{
			name: "audit-drop-entries-that-were-not-stored",
			why:  "An outage of the control plane would lose the entries.",
			file: folder + "/sender.go",
			old:  "		return true, err\n",
			new:  "		sp.remove(batch)\n		return true, err\n",

			caught: by(folder, "TestEntriesWaitThroughAnOutageAndRestarts"),
		},
		{
			name: "audit-seal-an-entry-while-a-shard-runs",
			why:  "The entry would be sent without that shard's result.",
			file: spool,
			old:  "due := e.running == 0 && e.state == open",
			new:  "due := e.state == open",

			caught: by(folder, "TestEntryWaitsForItsSlowestShard"),
		},
		{
			name: "audit-count-different-results-together",
			why:  "A command that took effect would be counted in the entry of a failure.",
			file: folder + "/repeats.go",
			old:  "result: e.stored.Result, partial: e.results.failed > 0}",
			new:  "}",

			caught: by(folder, "TestSummaryCountsOnlyOneResult"),
		},
		{
			name: "audit-drain-without-the-spool",
			why:  "A broker would be removed with entries that only it has.",
			file: "controlplane/internal/coordinator/handler.go",
			old:  "out.Draining = st.Nodes[from.node].Draining",
			new:  "out.Draining = false",

			caught: by("cluster/tests/bubble", "TestDrainForwardsCountedAuditEntries"),
		},
		{
			name: "audit-store-a-repeated-entry",
			why:  "A broker sends an entry again after a crash or a lost response.",
			file: "controlplane/internal/store/audit.go",
			old:  "		delete(missing, tx.audit[classBroker][i].Key)\n",
			new:  "		_ = i\n",

			caught: by("controlplane", "TestBrokersEntriesAreStoredOnceAndDisplaceNoChange"),
		},
	}
}
