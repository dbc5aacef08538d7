// SPDX-License-Identifier: Apache-2.0

package main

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
