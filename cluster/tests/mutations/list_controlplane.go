// SPDX-License-Identifier: Apache-2.0

package main

// controlPlaneRules are the rules of elections and of the catalog.
func controlPlaneRules() []mutation {
	const (
		view     = "controlplane/election/view.go"
		internal = "controlplane/internal/"
	)
	due := by("controlplane/election", "TestWhenALeaderIsAboutToBeReplaced")
	wiped := by("node/internal/agent", "TestWipedBrokerLosesItsCopies")
	return append(plannerRules(), []mutation{
		{
			name: "force-a-near-generation", why: "S2: the abandoned majority could elect past the forced generation.",
			file: "controlplane/election/request.go", old: "max(known+forcedSkip, ", new: "max(known+1, ",
			caught: by("controlplane/election", "TestForcedGenerationIsFarAhead"),
		},
		{
			name: "count-a-learner-that-was-wiped-as-it-joined", why: "S2: it has forgotten what it confirmed as a member.",
			file: "controlplane/election/follow.go", old: "if c.Counts(m) {", new: "if false {",
			caught: by("controlplane/election", "TestLearnerThatIsWipedAsItJoinsIsLost"),
		},
		{
			name: "promote-despite-a-reachable-majority", why: "S2: that majority elects a leader without the control plane.",
			file: internal + "coordinator/promote.go", old: " || s.reached(b.ID)", new: "",
			caught: by("controlplane/internal/coordinator", "TestPromotionIsRefusedWhileABrokerReachesAMajority"),
		},
		{
			name: "raise-a-format-before-every-broker-can", why: "O6: a running broker would be locked out.",
			file: internal + "coordinator/format_rules.go", old: "common = min(common, l.max)", new: "_ = l",
			caught: by("controlplane/internal/coordinator", "TestCatalogRisesToTheFormatOfADirectoryOnceEveryBrokerCan"),
		},
		{
			name: "use-a-format-that-is-not-recorded", why: "O6: a release without it would open a directory with batches that it takes for damage.",
			file: internal + "coordinator/format_rules.go", old: "v.live[n.ID].RecordedFormat < v.st.NextFormat", new: "false",
			caught: by("controlplane/internal/coordinator", "TestFormatIsUsedOnlyOnceEveryDirectoryHasRecordedIt"),
		},
		{
			name: "raise-a-format-without-an-operator", why: "O6: one start of a new release would close the way back.",
			file: internal + "coordinator/format_rules.go", old: "goal := control.FormatMinimum", new: "goal := v.own.Max",
			caught: by("controlplane/internal/coordinator", "TestFormatRisesOnlyWhenAnOperatorAsks"),
		},
		{
			name: "raise-a-format-that-is-held", why: "O6: the rise would lock out a process without it.",
			file: internal + "coordinator/format_raise.go", old: "return step, c.formatView(tx.State).checkRise(version, readers)", new: "return step, nil",
			caught: by("controlplane/internal/coordinator", "TestRefusedRiseNamesTheHolderAndLeavesNoTrace"),
		},
		{
			name: "elect-with-a-minority", why: "S2: only a majority is sure to overlap with the one that acknowledged.",
			file: view, old: "return n >= r.Majority()", new: "return n >= r.Majority()-1", caught: due,
		},
		{
			name: "count-an-unregistered-process", why: "S2: only registration checks that the disk is the same.",
			file: view, old: "ok && registered == h.Incarnation", new: "ok || registered == h.Incarnation", caught: due,
		},
		{
			name: "depose-a-silent-leader", why: "An outage of the control plane must not cause elections.",
			file: "controlplane/election/election.go", old: " || !majority(r, v.Live) {", new: " {", caught: due,
		},
		{
			name: "trust-a-wiped-broker", why: "S2: an empty disk is not a copy.",
			file: internal + "coordinator/register.go", old: "lost = loseAll(tx, from.node)", new: "lost = 0", caught: wiped,
		},
		{
			name: "store-a-stale-plan", why: "A plan holds only while no other move has started.",
			file: internal + "coordinator/planner.go", old: " || tx.Meta.PlanEpoch != p.epoch", new: "",
			caught: by(internal+"coordinator", "TestStalledPlanIsDropped"),
		},
		{
			name: "plan-over-a-later-assignment", why: "S1: a stalled planner must not bring back an old generation.",
			file: internal + "coordinator/planner.go", old: "max(s.Version, tx.Logs[s.Log].Version)", new: "tx.Logs[s.Log].Version",
			caught: by(internal+"coordinator", "TestStalledPlanIsDropped"),
		},
		{
			name: "promote-past-a-silent-majority", why: "S2: a broker without heartbeats may still be serving.",
			file: internal + "coordinator/promote.go", old: "return mayRun(b) || s.reached(b.ID)", new: "return isUp(b)",
			caught: by(internal+"coordinator", "TestForcedPromotionChoosesLongestLog"),
		},
		{
			name: "remove-a-needed-broker", why: "F4: a removal must leave a majority.",
			file: internal + "coordinator/nodes.go", old: "len(s.intact(a, isUp)) < r.Majority()", new: "false",
			caught: by(internal+"coordinator", "TestDrainAndRemove"),
		},
		{
			name: "trust-a-restarted-memory-copy", why: "S2: a restart empties a memory log.",
			file: internal + "coordinator/register.go", old: "loseCopies(tx, from.node, false)", new: "",
			caught: by(internal+"coordinator", "TestMemoryLogSurvivesRestarts"),
		},
		{
			name: "grant-a-replicated-generation", why: "S1: the leader of a replicated shard comes only from an election.",
			file: internal + "store/feed.go", old: " && a.Replication == nil", new: "", caught: wiped,
		},
		{
			name: "commit-over-another-instance", why: "S1: a decision is stored only if the state that it was based on is unchanged.",
			file: internal + "postgres/postgres.go", old: "WHERE version = $1 AND tag = $2", new: "WHERE version >= $1 OR tag = $2",
			caught: by("controlplane/internal/postgres", "TestPostgres"),
		},
		{
			name: "cancel-an-unreplicated-commit", why: "S1: a broker sees no generation that a Postgres failover can lose.",
			file: internal + "postgres/connect.go", old: "use == forStore && established.Load()", new: "use != forStore && established.Load()",
			caught: by("controlplane/internal/postgres", "TestAbandonedCommitStaysInvisibleUntilReplicated"),
		},
		{
			name: "reuse-a-generation-after-a-restore", why: "S1: clients detect lost records by generation.",
			file: "controlplane/rollback.go", old: "if !g.skipped {", new: "if false {",
			caught: by("controlplane", "TestRestoreNeverReusesGeneration"),
		},
		{
			name: "trust-a-damaged-catalog", why: "S11: a flipped bit must not change a retention limit.",
			file: internal + "boltdb/boltdb.go", old: "if digest != number(meta, keyDigest) {", new: "if digest == 1 {",
			caught: by("controlplane/internal/boltdb", "TestDamageIsReported"),
		},
	}...)
}

// providerRules are the rules for the tokens of providers.
func providerRules() []mutation {
	const (
		plane    = "controlplane"
		audience = plane + "/internal/sso/audience.go"
	)
	return []mutation{
		{
			name: "provider-ignores-the-audience", why: "A token for another service would log in.",
			file: audience, old: "case !c.has(claim, p.Audience):", new: "case false:",
			caught: by(plane, "TestTokensOfCommonProviders"),
		},
		{
			name: "provider-takes-every-token-for-an-access-token", why: "Another client could log in with its user's ID token.",
			file: audience, old: "case !c.isAccessToken(headerType):", new: "case false:",
			caught: by(plane, "TestTokensOfCommonProviders"),
		},
		{
			name: "provider-audience-claim-overrides-aud", why: "A client's token for another service would log in.",
			file: audience, old: "if len(c.values(claim)) == 0 {", new: `if len(c.values(claim)) == 0 || c.has(p.AudienceClaim, p.Audience) {`,
			caught: by(plane, "TestAudienceClaimAdmitsOnlyTokensWithoutAnAudience"),
		},
		{
			name: "provider-splits-every-claim", why: `The group "former admins" would get the role of "admins".`,
			file: plane + "/internal/sso/claims.go", old: "if (name != \"scope\" && name != \"scp\") || json.Unmarshal(c[name], &scopes) != nil {", new: "if json.Unmarshal(c[name], &scopes) != nil {",
			caught: by(plane, "TestOnlyScopesAreSplitAtSpaces"),
		},
		{
			name: "provider-is-guessed", why: "A client could land in the wrong tenant.",
			file: plane + "/internal/sso/sso.go", old: "case len(ofAudience) == 1:", new: "case len(ofAudience) > 0:",
			caught: by(plane, "TestIssuerSelectsItsOnlyProvider"),
		},
	}
}

// stuckRules decide which consumers are marked as stuck, and who sees a history or a listing.
func stuckRules() []mutation {
	return []mutation{
		{
			name: "stuck-while-only-delayed",
			why:  "A queue whose messages are not due would look like an incident.",
			file: "controlplane/internal/history/stuck_group.go",
			old:  "!counting && r.Lag > r.Delayed",
			new:  "!counting && r.Lag > 0",

			caught: by("controlplane/internal/history", "TestStuckGroupsAndSubscriptions"),
		},
		{
			name: "stuck-failures-count-as-progress",
			why:  "A group whose every attempt fails would look healthy.",
			file: "controlplane/internal/history/stuck_group.go",
			old:  "g.finished += r.Done + r.DeadTotal",
			new:  "g.finished += r.Done + r.DeadTotal + r.Failed",

			caught: by("controlplane/internal/history", "TestStuckGroupsAndSubscriptions"),
		},
		{
			name: "stuck-history-without-a-grant",
			why:  "A key that may only publish would see a log's sizes and rates.",
			file: "controlplane/api/overview.go",
			old:  "if in.History > 0 && l.Usage != nil {",
			new:  "if in.History > 0 {",

			caught: by("cluster/tests/tenants", "TestUsageFollowsGrants"),
		},
		{
			name: "listing-ignores-a-narrow-grant",
			why:  "A key for one log would see all logs of its namespace.",
			file: "controlplane/api/log_query.go",
			old:  ` || !f.granted(everyLog) {`,
			new:  ` || everyLog == "" {`,

			caught: by("controlplane", "TestLogSearchAgreesWithTheGrants"),
		},
		{
			name: "listing-shares-a-ranking-between-grants",
			why:  "A later page would show the logs of the caller that requested the first page.",
			file: "controlplane/api/rankings.go",
			old:  `claimsOf(ctx).Grants, query)`,
			new:  `"", query)`,

			caught: by("controlplane", "TestOnlyLaterPagesReuseARanking"),
		},
	}
}
