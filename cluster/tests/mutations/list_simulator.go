// SPDX-License-Identifier: Apache-2.0

package main

// simulatorRules are the rules against one broker's false view of its files, the time or the
// catalog. Other tests protect them too. These entries show that the simulator's faults reach them.
func simulatorRules() []mutation {
	const (
		sim   = "cluster/tests/sim"
		names = "router/router.go"
	)
	return []mutation{
		{
			name: "simulated-missing-segment-moves-the-start", why: "S11: one removed file would delete records on every copy.",
			file: "storage/missing.go", old: "if first <= start.Sequence ||", new: "if true ||",
			caught: by(sim, "TestMissingSegmentsDeleteNothing"),
		},
		{
			name: "simulated-rollback-discards-batches", why: "S11: the intact broker would truncate acknowledged records.",
			file: "broker/replica/discard.go", old: "return env.Keep(from)", new: "return env.Keep(log.End.Length)",
			caught: by(sim, "TestSilentRollbackKeepsCommittedBatches"),
		},
		{
			name: "simulated-earlier-run-passes-as-current", why: "F5: a restored directory would vote.",
			file: "internal/brokerapi/replication.go", old: " && !i.forksFrom(earlier)", new: "",
			caught: by(sim, "TestDirectoryOfAnEarlierRunIsNoticed"),
		},
		{
			name: "simulated-wrong-clock-is-followed", why: "S11, C2, Q3: one clock would expire and deliver records early.",
			file: "broker/internal/clock/timekeeper/timekeeper.go",
			old:  "wall < t-slack || wall > t+slack {", new: "wall < t-slack && wall > t+slack {",
			caught: by(sim, "TestWrongClockExpiresNothing"),
		},
		{
			name: "simulated-deletion-is-not-watched", why: "F14: a leader that hangs while it deletes a segment would never be replaced.",
			file: "broker/internal/disk/logstore/drop_segments.go", old: "\tsegments := l.Segments()\n",
			new:    "\tsegments := l.Segments()\n\twatch.EndTurn(false)\n\tdefer watch.Progress()\n",
			caught: by(sim, "TestShardCommitsWhileADeletionHangs"),
		},
		{
			name: "simulated-stale-name-is-resolved", why: "S2: a deleted log would acknowledge a new client's records.",
			file: names, old: "return m.Version() >= deleted", new: "return true",
			caught: by(sim, "TestNewClientsReachTheRecreatedLog"),
		},
	}
}
