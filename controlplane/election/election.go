// SPDX-License-Identifier: Apache-2.0

// Package election decides which brokers hold a replicated shard and which of them leads it. The
// package is pure: it reads no clock, does no I/O and does not depend on who collects the votes.
//
// An election has three steps:
//
//  1. [View.Decide] opens it: the generation (leader epoch) rises and the shard has no leader.
//  2. Each replica durably promises to confirm nothing for earlier generations, and votes with the
//     position of its flushed log.
//  3. Decide names a voter whose position is at least that of a majority. An acknowledged record is
//     on a majority, and any two majorities overlap, so that voter holds every acknowledged record.
//
// The caller must store each decision on the condition that the assignment and the registered nodes
// have not changed. Otherwise two leaders could be named for one generation.
package election

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// Decision is the next state of a shard.
type Decision struct {
	// Assignment is the assignment to store. It equals the input unless Changed is set.
	Assignment control.Assignment
	Changed    bool
	// Reason explains the change.
	Reason string
	// Waiting reports that a live member has yet to vote and may be a better candidate. The
	// caller should decide again after a bounded time, with overdue set.
	Waiting bool
	// Blocked is what the shard's move waits for, if it has one.
	Blocked string
}

// Decide returns the next state of a shard. If overdue is set, an election no longer waits for a
// better candidate. A shard with one copy never changes.
func (v *View) Decide(a control.Assignment, overdue bool) Decision {
	if a.Replication == nil {
		return Decision{Assignment: a}
	}
	var reasons []string
	for _, l := range v.reports[a.Ref()].losses {
		if l.node != l.report.Node && l.node != a.Leader {
			continue
		}
		if next, changed := Lose(a, l.report.Node); changed {
			a = next
			if l.report.Diverged {
				a.Replication.Abandoned = with(a.Replication.Abandoned, l.report.Node)
			}
			reasons = append(reasons, fmt.Sprintf("%s lost its copy: %s", l.report.Node, l.report.Reason))
		}
	}
	waiting, blocked := false, "the shard has no leader"
	if used := v.highestWritten(a); a.Leader == "" && used >= a.Generation {
		a = Open(a, used)
		reasons = append(reasons, fmt.Sprintf("a replica already holds generation %d", used))
	} else if a.Leader == "" {
		if a, waiting = v.elect(a, overdue); a.Leader != "" {
			v.Leads[a.Leader]++
			reasons = append(reasons, a.Leader+" was elected")
		} else if r := a.Replication; v.OnlyCopyDamaged(a) {
			blocked = "the only copy, on " + r.Members[0] + ", is damaged; see `margay log repair`"
			if isUnmoved(r) { // the copy may be unable to vote, and a shard with one copy needs no vote
				a.Leader, a.Replication = r.Members[0], nil
				v.Leads[a.Leader]++
				reasons = append(reasons, "the damaged copy stays on "+a.Leader)
			}
		}
	} else if why := v.deposed(a); why != "" {
		v.Leads[a.Leader]--
		a = Open(a, a.Generation)
		reasons = append(reasons, why)
	} else {
		c := change{v: v, a: a, Replication: *a.Replication}
		if blocked = c.advance(); len(c.steps) > 0 {
			a, reasons = c.result(), append(reasons, c.steps...)
		}
	}
	return Decision{
		Assignment: a, Changed: len(reasons) > 0, Reason: strings.Join(reasons, "; "), Waiting: waiting, Blocked: blocked,
	}
}

// highestWritten returns the latest generation that a voter holds a batch of. It reaches the
// generation of an open election only if the catalog was restored from a backup.
func (v *View) highestWritten(a control.Assignment) (generation uint64) {
	for _, x := range v.reports[a.Ref()].votes {
		generation = max(generation, x.report.Position.Generation)
	}
	return generation
}

// Open starts an election for a replicated shard, above both its generation and the given one.
func Open(a control.Assignment, above uint64) control.Assignment {
	a.Leader, a.Generation = "", max(a.Generation, above)+1
	r := *a.Replication
	r.LeaderStart, r.Elected = "", control.Position{}
	a.Replication = &r
	return a
}

// Lose records that node no longer has its copy, and reports whether the assignment changed. A
// one-copy shard is left without a leader, so that it is never served empty.
//
// If a broker registers an incarnation that does not continue the stored one, the caller applies
// Lose to every shard in the same transaction.
func Lose(a control.Assignment, node string) (control.Assignment, bool) {
	if a.Replication == nil {
		if a.Leader != node || a.Generation == 0 {
			return a, false
		}
		a.Leader = ""
		return a, true
	}
	if !a.Replication.Holds(node) {
		return a, false
	}
	r := *a.Replication
	if node == r.Learner {
		retire(&r, node)
	} else {
		r.Lost = with(r.Lost, node)
	}
	a.Replication = &r
	return a, true
}

// deposed returns the reason to replace the leader, or "" if it stays.
func (v *View) deposed(a control.Assignment) string {
	r := a.Replication
	if !r.Counts(a.Leader) {
		return "leader " + a.Leader + " has no intact copy"
	}
	if v.registered[a.Leader].StartID != r.LeaderStart {
		return "leader " + a.Leader + " restarted"
	}
	for _, x := range v.reports[a.Ref()].resignations {
		if x.node == a.Leader && x.report.Generation == a.Generation {
			return "leader " + a.Leader + " resigned: " + x.report.Reason
		}
	}
	// A leader that is cut off from the control plane can neither learn of its election nor resign.
	if !v.Live(a.Leader) && majority(r, func(m string) bool {
		return slices.ContainsFunc(v.reports[a.Ref()].resignations, func(x from[control.Resignation]) bool {
			return x.node == m && x.report.Generation == a.Generation
		})
	}) {
		return "leader " + a.Leader + " is silent and does not replicate the shard"
	}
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

// elect names the best qualified voter, if there is one.
func (v *View) elect(a control.Assignment, overdue bool) (next control.Assignment, waiting bool) {
	r := *a.Replication
	votes, trusted, restarted := map[string]control.Position{}, map[string]bool{}, false
	for _, x := range v.reports[a.Ref()].votes {
		if x.report.Generation == a.Generation && r.Counts(x.node) {
			votes[x.node], trusted[x.node] = x.report.Position, !x.report.Restarted
			restarted = restarted || x.report.Restarted
		}
	}
	var qualified []string
	outstanding := false
	for _, m := range r.Members {
		own, voted := votes[m]
		if !voted {
			outstanding = outstanding || r.Counts(m) && v.Live(m)
			continue
		}
		covers := func(other string) bool {
			p, ok := votes[other]
			return ok && p.Compare(own) <= 0
		}
		if majority(&r, covers) && v.ReachesMajority(&r, m) {
			qualified = append(qualified, m)
		}
	}
	if restarted && outstanding && !overdue && len(qualified) > 0 {
		// A restarted voter may have lost batches unnoticed, so a bare majority that includes it proves
		// less. Another live member may hold them.
		return a, true
	}
	// proven reports whether voters that have not restarted show that m holds every committed batch.
	proven := func(m string) bool {
		return majority(&r, func(x string) bool { return trusted[x] && votes[x].Compare(votes[m]) <= 0 })
	}
	all := slices.Clone(qualified)
	qualified = slices.DeleteFunc(qualified, func(m string) bool {
		// Without that proof, position counts before fitness. A damaged copy may be unable to lead.
		return !proven(m) && slices.ContainsFunc(all, func(x string) bool { return votes[x].Compare(votes[m]) > 0 && !v.damaged(a.Ref(), x) })
	})
	unfit := func(m string) bool { return !v.fit(a.Ref(), m) }
	if _, voted := votes[r.Successor]; !voted && !overdue && r.Counts(r.Successor) && !unfit(r.Successor) && v.ReachesMajority(&r, r.Successor) {
		return a, len(qualified) > 0
	}
	switch fit := slices.DeleteFunc(slices.Clone(qualified), unfit); {
	case len(qualified) == 0:
		return a, false
	case len(fit) > 0:
		qualified = fit
	case outstanding && !overdue:
		return a, true
	}
	a.Leader = slices.MinFunc(qualified, func(x, y string) int {
		return cmp.Or(votes[y].Compare(votes[x]), v.compareLeaders(&r, x, y))
	})
	r.LeaderStart, r.Elected, r.Successor = v.registered[a.Leader].StartID, votes[a.Leader], ""
	if !proven(a.Leader) {
		r.CompleteSince = a.Generation
	} else if r.CompleteSince == 0 { // nothing is known about earlier elections
		r.CompleteSince = a.Generation - 1
	}
	a.Replication = &r
	return a, false
}

// compareLeaders orders equally qualified members, the best first.
func (v *View) compareLeaders(r *control.Replication, x, y string) int {
	rank := func(m string) int {
		switch {
		case m == r.Successor:
			return 0
		case r.Move != nil && m == r.Move.Leader:
			return 1
		case r.Move == nil || slices.Contains(r.Move.To, m):
			return 2
		}
		return 3
	}
	return cmp.Or(cmp.Compare(rank(x), rank(y)), cmp.Compare(v.Leads[x], v.Leads[y]))
}
