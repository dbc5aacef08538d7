// SPDX-License-Identifier: Apache-2.0

package election

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"margay.dev/wire/control"
)

// This file elects the leaders of shards that have not been through [View.Switch]: those of a cluster
// that is being upgraded.
//
//  1. The control plane opens an election: the generation rises and the shard has no leader.
//  2. Each replica durably promises to confirm nothing for earlier generations, and votes with the
//     position of its flushed log.
//  3. The control plane names a voter whose position is at least that of a majority. An acknowledged
//     record is on a majority, and any two majorities overlap, so that voter holds every such record.

// decideAppointed is [View.Decide] for a shard whose replicas do not elect its leader.
func (v *View) decideAppointed(a control.Assignment, overdue bool) Decision {
	if a.Replication == nil {
		return Decision{Assignment: a}
	}
	a, reasons := v.applyLosses(a)
	waiting, blocked := false, noLeader
	if used := v.highestWritten(a); a.Leader == "" && used >= a.Generation {
		a = Open(a, used)
		reasons = append(reasons, fmt.Sprintf("a replica already holds generation %d", used))
	} else if a.Leader == "" {
		if a, waiting = v.elect(a, overdue); a.Leader != "" {
			v.Leads[a.Leader]++
			reasons = append(reasons, a.Leader+" was elected")
		} else if r := a.Replication; v.OnlyCopyDamaged(a) {
			blocked = onlyCopyDamaged(r.Members[0])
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

// Open starts an election for a replicated shard, above both its generation and the given one.
func Open(a control.Assignment, above uint64) control.Assignment {
	a.Leader, a.Generation = "", max(a.Generation, above)+1
	r := *a.Replication
	r.LeaderStart, r.Elected = "", control.Position{}
	a.Replication = &r
	return a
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
	return v.cutOff(a)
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

// advance takes the steps that are possible now, and returns what the move then waits for. After the
// switch, [change.plan] takes its place.
func (c *change) advance() (blocked string) {
	c.confirmDeletions()
	if c.Changing && c.v.Progress(c.a).Adopted {
		c.Changing, c.Forced = false, false
		c.did("%s adopted the replica set", c.a.Leader)
	}
	c.dropBrokenLearner()
	c.excludeDamaged()
	if c.Move != nil {
		blocked = c.move()
	}
	c.chooseSuccessor()
	return blocked
}

// loseAppointed is [Lose] for a shard whose replicas do not elect its leader.
func loseAppointed(a control.Assignment, node string) (control.Assignment, bool) {
	switch r := a.Replication; {
	case r == nil && a.Generation == 0: // the shard has never been opened, so it had no records
		return a, false
	case r == nil || node != r.Learner || !r.Holds(node):
		return loseMember(a, node)
	}
	r := *a.Replication
	retire(&r, node)
	a.Replication = &r
	return a, true
}

// mergeAppointed is [Merge] for a shard whose replicas do not elect its leader. Losses accumulate only
// within one version of the set.
//
// If the broker saw an open election, the lost catalog may have named its winner, so the merge opens a
// new one. A broker votes in the restored catalog only after its assignments have been merged. A
// majority of votes at generation G therefore shows that the lost catalog named no leader at G.
func mergeAppointed(stored, seen control.Assignment) control.Assignment {
	a, other := stored, seen
	if compareAge(seen, stored) > 0 {
		a, other = seen, stored
	}
	if a.Replication == nil {
		return a
	}
	if a.Leader == "" && seen.Generation == a.Generation {
		a = Open(a, seen.Generation)
	}
	if r := other.Replication; r != nil && r.Version == a.Replication.Version && slices.Equal(r.Members, a.Replication.Members) {
		for _, node := range r.Lost {
			if slices.Contains(r.Abandoned, node) {
				a, _ = Wipe(a, node)
			} else {
				a, _ = Lose(a, node)
			}
		}
	}
	return a
}

// compareAge orders two assignments of a shard, the earlier first.
func compareAge(a, b control.Assignment) int {
	// Within a generation, a shard passes through these stages in order.
	stage := func(a control.Assignment) []uint64 {
		const electing, replicated, single, lost = 0, 1, 2, 3
		switch r := a.Replication; {
		case r != nil && a.Leader == "":
			return []uint64{a.Generation, electing, r.Version}
		case r != nil:
			return []uint64{a.Generation, replicated, r.Version}
		case a.Leader != "":
			return []uint64{a.Generation, single}
		}
		return []uint64{a.Generation, lost}
	}
	return slices.Compare(stage(a), stage(b))
}

// Exceed returns an assignment that cannot reuse a generation that a replica promised to a lost
// catalog, and reports whether it differs from a. Replicas that elect their leader do that themselves.
func Exceed(a control.Assignment, promised uint64) (control.Assignment, bool) {
	switch {
	case promised < a.Generation || a.Elects():
		return a, false
	case a.Replication == nil:
		changed := promised > a.Generation
		a.Generation = promised
		return a, changed
	case promised == a.Generation && a.Leader != "":
		return a, false
	}
	return Open(a, promised), true
}

// Switch returns the first assignment with which a shard's replicas elect its leader. It reports
// false if they already do, or if the shard has no leader or is in the middle of a change. Every
// broker must support such elections.
func (v *View) Switch(a control.Assignment) (control.Assignment, bool) {
	if a.Elects() || a.Leader == "" || v.Due(a) != "" {
		return a, false
	}
	r := control.Replication{Members: []string{a.Leader}}
	if a.Replication != nil {
		r = *a.Replication
	}
	if r.Changing || r.Move != nil || r.Learner+r.Successor != "" {
		return a, false
	}
	for _, m := range r.Members {
		disk := v.registered[m].Disk
		if disk == "" && r.Counts(m) { // an earlier release restored it, and it has yet to register
			return a, false
		}
		r.Copies = append(r.Copies, control.Copy{Node: m, Disk: disk, Generation: a.Generation, Version: r.Version})
	}
	slices.SortFunc(r.Copies, func(x, y control.Copy) int { return strings.Compare(x.Node, y.Node) })
	if a.Replication == nil {
		a.Single = control.SingleCopy{Copy: r.Copies[0]}
	} else {
		a.Replication = &r
	}
	return a, true
}
