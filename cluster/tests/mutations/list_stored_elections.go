// SPDX-License-Identifier: Apache-2.0

package main

// storedElectionRules break the readers of old promises and appointed sets, and the rules of their conversion.
func storedElectionRules() []mutation {
	return []mutation{
		{
			name: "stored-promises-are-dropped",
			why:  "F2: a broker would vote twice in one generation.",
			file: "broker/internal/replication/promise/stored_v1.go",
			old:  "Promised: le.Uint64(rest[20:])",
			new:  "Promised: 0",

			caught: by("broker/internal/replication/promise", "TestPromisesOfAnMGP1FileOutlastItsReplacement"),
		},
		{
			name: "stored-set-keeps-its-learner",
			why:  "A learner without a copy could never join.",
			file: "controlplane/election/stored_appointed.go",
			old:  "if r.Learner != \"\" {",
			new:  "if false {",

			caught: by("controlplane/election", "TestAppointedSetIsConverted"),
		},
		{
			name: "stored-set-forgets-its-losses",
			why:  "F2: a wiped member would vote with an empty log.",
			file: "controlplane/election/stored_appointed.go",
			old:  "\tr.Move = nil\n",
			new:  "\tr.Move, r.Lost = nil, nil\n",

			caught: by("cluster/tests/explore/replication", "TestConvertedShardKeepsItsCommits"),
		},
		{
			name: "stored-set-is-never-converted",
			why:  "The shard would stay closed.",
			file: "controlplane/election/election.go",
			old:  "return v.Convert(a)",
			new:  "return a, false",

			caught: by("controlplane/internal/coordinator", "TestAppointedSetIsConvertedAndMovesAgain"),
		},
		{
			name: "stored-set-of-a-broker-is-ignored",
			why:  "F2: a restored catalog would elect in a replaced set.",
			file: "controlplane/election/stored_appointed.go",
			old:  "return seen.Generation > stored.Generation",
			new:  "return false",

			caught: by("controlplane/internal/coordinator", "TestRecoveryPrefersALaterAppointedSetToAConvertedOne"),
		},
		{
			name: "stored-set-runs-on-a-broker",
			why:  "F2: two brokers with old snapshots could elect in a replaced set.",
			file: "broker/host/reconcile.go",
			old:  "case !a.Elects():",
			new:  "case false:",

			caught: by("broker/host", "TestAppointedSetWaitsForItsConversion"),
		},
		{
			name: "stored-set-deletes-a-copy",
			why:  "S11: a broker would delete its copy without a record, and could vote without its files.",
			file: "broker/host/retired.go",
			old:  "case allowed && a.Elects():",
			new:  "case allowed:",

			caught: by("broker/host", "TestAppointedSetWaitsForItsConversion"),
		},
		{
			name: "plan-a-move-before-the-switch",
			why:  "A founded cluster's first move would not begin.",
			file: "controlplane/internal/coordinator/planner.go",
			old:  "electing, _ := s.view.Switch(a.Assignment)",
			new:  "electing := a.Assignment",

			caught: by("controlplane/internal/coordinator", "TestShardThatMovesBeforeItsSwitchElects"),
		},
		{
			name: "new-copy-inherits-a-loss",
			why:  "A retired learner would report its next copy as damaged.",
			file: "broker/replica/assignment.go",
			old:  "c.lost = \"\" // a loss concerned",
			new:  "_ = c.lost // a loss concerned",

			caught: by("broker/replica", "TestBrokerThatDeletedAnUnrecordedCopyMayLearnAgain"),
		},
		{
			name: "accept-a-peer-without-every-frame",
			why:  "A broker that runs an earlier format would be sent batches that it cannot read.",
			file: "broker/internal/replication/peer/peer.go",
			old:  "case !peer.Stalls:",
			new:  "case false:",

			caught: by("broker/internal/replication/peer", "TestHelloAnnouncesEveryFrameAndRequiresThem"),
		},
	}
}
