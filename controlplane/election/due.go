// SPDX-License-Identifier: Apache-2.0

package election

import (
	"slices"

	"margay.dev/internal/brokerapi"
)

// Due returns why the shard's leader is about to be replaced, or "" if it is not.
func (v *View) Due(a brokerapi.Assignment) string {
	switch r := a.Replication; {
	case r == nil || a.Leader == "":
		return ""
	case !r.Counts(a.Leader):
		return "leader " + a.Leader + " has no intact copy"
	case v.Live(a.Leader) && v.registered[a.Leader].StartID != r.LeaderStart:
		return "leader " + a.Leader + " restarted"
	case v.Leaderless(a, a.Leader):
		return "leader " + a.Leader + " resigned"
	case majority(r, func(m string) bool { return v.Leaderless(a, m) }):
		return "leader " + a.Leader + " does not replicate the shard"
	}
	return v.cutOff(a)
}

// Leaderless reports whether node has voted, or has no live leader, in the shard's generation.
func (v *View) Leaderless(a brokerapi.Assignment, node string) bool {
	return slices.ContainsFunc(v.reports[a.Ref()].votes, func(x from[brokerapi.Vote]) bool {
		return x.node == node && x.report.Generation == a.Generation
	})
}

// cutOff returns a reason if another member reaches a majority and the leader does not, or "".
func (v *View) cutOff(a brokerapi.Assignment) string {
	r := a.Replication
	// Without heartbeats from a majority an election could not finish, and the links between the
	// silent brokers may well be up.
	if v.ReachesMajority(r, a.Leader) || !majority(r, v.Live) {
		return ""
	}
	for _, m := range r.Members {
		if r.Counts(m) && v.Live(m) && v.ReachesMajority(r, m) {
			return "leader " + a.Leader + " cannot reach a majority"
		}
	}
	return ""
}
