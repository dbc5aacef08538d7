// SPDX-License-Identifier: Apache-2.0

package main

// joinRules are the rules for invitations and for the catalog of joined nodes.
func joinRules() []mutation {
	const raftdb, invite, peers = "controlplane/internal/raftdb", "controlplane/internal/invite", "controlplane/internal/peers"
	return []mutation{
		{
			name: "vote-for-a-wiped-member", why: "The earlier member's votes and entries are forgotten.",
			file: raftdb + "/forward.go", old: "r.Header.Get(toHeader) != db.o.Self.ID:", new: "false:",
			caught: by(raftdb, "TestWipedHostVotesOnlyAsANewMemberWithTheSnapshot"),
		},
		{
			name: "accept-a-removed-members-recovery", why: "Its old catalog would replace the live one.",
			file: raftdb + "/gate.go", old: "	if err == nil {\n		db.streams.accept(w, from, era)", new: "	if true {\n		db.streams.accept(w, trust.Peer{}, era)",
			caught: by(raftdb, "TestRemovedMemberCannotImposeARecoveredCatalog"),
		},
		{
			name: "forget-removals-at-a-start", why: "The last snapshot may be from before a removal.",
			file: raftdb + "/gate.go", old: "stored.version > latest.version", new: "false",
			caught: by(raftdb, "TestRemovedMemberCannotImposeARecoveredCatalog"),
		},
		{
			name: "accept-a-removed-sponsor", why: "A removed node could admit itself under a new id.",
			file: "controlplane/internal/trust/introduction.go", old: "!r.Removed[p.ID] && r.Members[p.ID].Key == p.Key", new: "true",
			caught: by("controlplane/internal/trust", "TestRollAdmitsOnlyChainsThatReachAPresentMember"),
		},
		{
			name: "confirm-a-read-by-an-earlier-heartbeat", why: "A leader that was frozen and deposed would serve an old catalog.",
			file: raftdb + "/followers.go", old: "if id == leader || (latest.term == since.term && latest.number > since.number) {", new: "if id == leader || latest.term == since.term {",
			caught: by(raftdb, "TestOnlyLaterRequestsOfTheTermConfirmARead"),
		},
		{
			name: "vote-only-for-known-voters", why: "A member that has missed a promotion would never learn of it.",
			file: raftdb + "/transport.go", old: "			t.admitCandidate(rpc)\n", new: "",
			caught: by(raftdb, "TestMemberVotesForAVoterThatItDoesNotKnow"),
		},
		{
			name: "send-an-uncommitted-demotion", why: "Its receiver could neither stand for election nor vote for another.",
			file: raftdb + "/voter_changes.go", old: "if len(req.Entries) == 0 {", new: "if true {",
			caught: by(raftdb, "TestLeaderIsReplacedDuringADemotion"),
		},
		{
			name: "send-uncommitted-entries-without-a-vote", why: "A later list of voters may need that member's vote.",
			file: raftdb + "/voter_changes.go", old: "if !votes {", new: "if !votes && false {",
			caught: by(raftdb, "TestMemberWithoutAVoteStoresOnlyCommittedEntries"),
		},
		{
			name: "call-a-repeated-commit-stale", why: "The store would apply the change a second time.",
			file: raftdb + "/forward.go", old: "if err != nil || done {", new: "if err != nil {",
			caught: by(raftdb, "TestRepeatedCommitAppliesOnce"),
		},
		{
			name: "send-the-secret-to-anyone-with-the-ca-certificate", why: "That certificate is public.",
			file: invite + "/join.go", old: "dial(ctx, address, t.verify)", new: "dial(ctx, address, nil)",
			caught: by(invite, "TestSecretIsSentOnlyToAMemberUnderTheCA"),
		},
		{
			name: "readmit-a-node-that-has-run", why: "It may only have started without its volume.",
			file: invite + "/redeem.go", old: " && !st.HasRun(a.Name)", new: "",
			caught: by(invite, "TestInterruptedJoinRepeatsButAWipedNodeNeedsANewInvitation"),
		},
		{
			name: "replace-a-member-with-a-last-copy", why: "Its volume may only be unmounted, and would be refused permanently.",
			file: invite + "/redeem.go", old: "return m.Name, s.checkReplacement(st, m.Name)", new: "return m.Name, nil",
			caught: by(invite, "TestMemberWhoseCopiesAreNeededIsNotReplaced"),
		},
		{
			name: "found-without-a-silent-peer", why: "It may be a member, so a node without its volume would found a second cluster.",
			file: peers + "/rule.go", old: "return r.err.Error()", new: `return ""`,
			caught: by(peers, "TestClusterIsFoundedOnceAndOnlyIfAllOthersAreEmpty"),
		},
		{
			name: "found-after-meeting-a-member", why: "Volumes that are lost one after another would end in an empty cluster.",
			file: peers + "/search.go", old: "s.metMember.Store(true)", new: "s.metMember.Store(false)",
			caught: by(peers, "TestNodeThatHasMetAMemberIsNoLongerEmpty"),
		},
		{
			name: "join-under-another-hosts-name", why: "It would replace that host's stopped member, whose directory is then refused.",
			file: peers + "/greet.go", old: "err == nil && g.Run == q.Run", new: "g.Run == q.Run || err != nil",
			caught: by("cluster/tests/e2e", "TestPeersFormOneClusterAndKeepItWithoutTheFirstVolume"),
		},
		{
			name: "trust-any-greeting", why: "Any server at a peer's address could claim to be empty, or hand out its own CA.",
			file: peers + "/greet.go", old: "responder, header); err != nil {", new: "responder, header); false {",
			caught: by(peers, "TestGreetingNeedsTheSecretOnBothEndsOfOneConnection"),
		},
	}
}
