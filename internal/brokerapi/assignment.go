// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"cmp"
	"slices"
)

// This file defines the assignments of shards whose replicas elect their leader.
//
// The leader writes such an assignment, and everyone else keeps the newest one. The catalog writes
// only a shard's first assignment and forced ones. It owns the plan, which consists of the fields
// Move, Successor, Proposal, Retired and Abandoned of [Replication]. Anyone may add to Lost, and
// the catalog fills in the disk of a restored [Copy].

// Copy identifies one broker's copy of a shard. A broker that leaves a replica set and joins it again
// has another Copy. A Copy that is lost therefore stays lost.
type Copy struct {
	Node string `json:"node"`
	// Disk is the [Incarnation.Disk] that holds the copy. After `margay restore` it is empty until the
	// broker first registers.
	Disk string `json:"disk"`
	// Generation and Version are those of the assignment that added the copy.
	Generation uint64 `json:"generation,omitempty"`
	Version    uint64 `json:"version,omitempty"`
}

// SingleCopy is what an [Assignment] without Replication keeps of its set of one.
type SingleCopy struct {
	Copy    Copy   `json:"copy"`
	Version uint64 `json:"version,omitempty"`
	// LeaderStart is that of the replica set, until the broker starts a generation by itself.
	LeaderStart string `json:"leader_start,omitempty"`
}

// Proposal asks a leader to change its replica set. The leader applies it only to the assignment with
// this generation and version. It may add the learner to the members, or remove one follower.
type Proposal struct {
	Generation uint64   `json:"generation"`
	Version    uint64   `json:"version"`
	Members    []string `json:"members"`
	Learner    string   `json:"learner,omitempty"`
	Disk       string   `json:"disk,omitempty"` // disk of a new learner
}

// Copy returns the copy of a member or of the learner, or the zero value.
func (r *Replication) Copy(node string) Copy {
	if i := slices.IndexFunc(r.Copies, func(c Copy) bool { return c.Node == node }); i >= 0 {
		return r.Copies[i]
	}
	return Copy{}
}

// Elects reports whether the shard's replicas elect its leader. They do in a cluster. A single node
// takes its generations from its catalog, and a replica set without copies waits for its conversion.
func (a Assignment) Elects() bool {
	if a.Replication == nil {
		return a.Single != SingleCopy{}
	}
	return len(a.Replication.Copies) > 0
}

// Compare orders two assignments of a shard by generation, then by set version. One for which
// [Assignment.Elects] is true comes after any for which it is not.
func (a Assignment) Compare(b Assignment) int {
	switch {
	case a.Elects() == b.Elects():
		return cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.version(), b.version()))
	case a.Elects():
		return 1
	}
	return -1
}

func (a Assignment) version() uint64 {
	if a.Replication == nil {
		return a.Single.Version
	}
	return a.Replication.Version
}

// Expand returns the assignment of a shard with one copy as a replica set of one. If Leader is empty,
// that copy is lost. Expand returns other assignments unchanged.
func (a Assignment) Expand() Assignment {
	if a.Replication != nil || !a.Elects() {
		return a
	}
	only := a.Single.Copy
	r := Replication{Members: []string{only.Node}, Copies: []Copy{only}, Version: a.Single.Version, LeaderStart: a.Single.LeaderStart}
	if a.Leader == "" {
		r.Lost = r.Members
	}
	a.Replication, a.Single = &r, SingleCopy{}
	return a
}

// Collapse reverses [Assignment.Expand] for an adopted set of one that has no learner and no plan.
// It returns other assignments unchanged.
func (a Assignment) Collapse() Assignment {
	r := a.Replication
	if r == nil || len(r.Copies) != 1 || r.Changing || r.Move != nil || r.Proposal != nil || len(r.Retired) > 0 {
		return a
	}
	a.Leader, a.Replication, a.Single = r.Members[0], nil, SingleCopy{Copy: r.Copies[0], Version: r.Version, LeaderStart: r.LeaderStart}
	if len(r.Lost) > 0 {
		a.Leader = ""
	}
	return a
}

// WithoutPlan returns the assignment without the fields that only the catalog writes.
func (a Assignment) WithoutPlan() Assignment {
	if a.Replication != nil {
		r := *a.Replication
		r.Move, r.Successor, r.Proposal, r.Retired, r.Abandoned = nil, "", nil, nil, nil
		a.Replication = &r
	}
	return a
}

// Merge combines a with an assignment seen elsewhere, and reports whether the result differs from a.
// The result is the newer of the two, with the losses and disks of both and the plan of a. Brokers that
// the newer one drops become retired. If seen does not elect, Merge returns a.
func (a Assignment) Merge(seen Assignment) (merged Assignment, changed bool) {
	if !seen.Elects() {
		return a, false
	}
	newer := seen.Compare(a) > 0
	merged, other := a.Expand(), seen.Expand()
	if newer {
		merged, other = other, merged
	}
	r := *merged.Replication
	if other.Replication != nil {
		changed = r.takeDisks(other.Replication)
		for _, node := range other.Replication.Lost {
			if r.Counts(node) && r.Copy(node).sameAs(other.Replication.Copy(node)) {
				r.Lost, changed = withNode(r.Lost, node), true
			}
		}
	}
	if !newer && !changed {
		return a, false
	}
	if newer {
		r.takePlan(other, merged.Generation)
	}
	merged.Replication = &r
	if (a.Elects() && a.Replication == nil) || (newer && seen.Replication == nil) {
		merged = merged.Collapse()
	}
	return merged, true
}

// sameAs reports whether c and o are one copy, whose disk one of them may not name yet.
func (c Copy) sameAs(o Copy) bool {
	if c.Disk == "" || o.Disk == "" {
		c.Disk = o.Disk
	}
	return c == o
}

// takeDisks fills in the disks of restored copies from another set, and reports whether r changed.
func (r *Replication) takeDisks(other *Replication) (changed bool) {
	for i, own := range r.Copies {
		theirs := other.Copy(own.Node)
		addedTogether := theirs.Generation == own.Generation && theirs.Version == own.Version
		switch {
		case !addedTogether || theirs.Disk == "" || theirs.Disk == own.Disk:
		case own.Disk == "":
			r.Copies = slices.Clone(r.Copies) // assignments share their slices
			r.Copies[i].Disk = theirs.Disk
			changed = true
		case r.Counts(own.Node):
			// Two directories have passed for this copy, because the catalog forgot the first. The
			// second lacks the votes and the batches of the first.
			r.Lost = withNode(r.Lost, own.Node)
			changed = true
		}
	}
	return changed
}

// takePlan replaces the plan with what still applies of an older assignment's.
func (r *Replication) takePlan(older Assignment, generation uint64) {
	old := cmp.Or(older.Replication, &Replication{})
	present := func(node string) bool { return node == "" || node == r.Learner || slices.Contains(r.Members, node) }
	r.Move, r.Successor, r.Proposal = old.Move, "", nil
	if r.CompleteSince == 0 && len(r.Members) == 1 { // Collapse drops it, but retired copies need it
		r.CompleteSince = old.CompleteSince
	}
	if older.Generation == generation {
		r.Successor = old.Successor
	}
	r.Retired = slices.DeleteFunc(slices.Clone(old.Retired), present)
	r.Abandoned = slices.DeleteFunc(slices.Clone(old.Abandoned), func(node string) bool {
		return present(node) && !r.Copy(node).sameAs(old.Copy(node)) && older.Elects() // it has been rebuilt
	})
	proposed := cmp.Or(old.Proposal, &Proposal{Members: old.Members})
	for _, node := range slices.Concat(old.Members, []string{old.Learner, proposed.Learner}) {
		if present(node) {
			continue
		}
		r.Retired = withNode(r.Retired, node)
		// A member that left without a proposal may have been dropped by a forced promotion.
		if slices.Contains(old.Lost, node) || (slices.Contains(old.Members, node) && slices.Contains(proposed.Members, node)) {
			r.Abandoned = withNode(r.Abandoned, node)
		}
	}
}

func withNode(nodes []string, node string) []string {
	return slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(nodes), node))))
}
