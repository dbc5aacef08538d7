// SPDX-License-Identifier: Apache-2.0

package group

import "iter"

// An orphan is a claim whose message compaction, a limit or damage has deleted. Its job may still be running:
//
//  1. The deletion settles the message as expired or lost, whether or not it is claimed. So the stored state never
//     depends on a claim, and no consumer can delay a deletion.
//  2. The claim keeps its key (Q4) and its slot (Q25), and can be extended and settled like any other.
//  3. However the claim ends, the message stays settled. An ack's entry changes nothing, and a failure appends none.
//  4. A new leader cannot redeliver the message, and does not know its key. It refuses to extend the claim, which
//     stops the job. Until then, a cache's ordered group must deliver nothing; see [Group.awaitsOrphans].

// orphan marks a claim whose message the entry being appended settles.
func (t *claimTable) orphan(offset uint64) {
	c := t.byOffset.find(offset)
	c.orphan = true
	// The claim may end before that entry commits. A crash could then redeliver the message after its successor.
	t.g.work.backlog.hold(c.key)
	t.g.freeLater(c.key)
}

// endOrphan ends an orphan without an ack. An attempt or a dead letter would make its message outstanding again.
func (t *claimTable) endOrphan(offset uint64, c claim) {
	t.end(offset, c)
	t.g.free(c.key)
}

// inFlight yields the claims except orphans, whose messages count as settled and cannot be read.
func (t *claimTable) inFlight() iter.Seq2[uint64, *claim] {
	return func(yield func(uint64, *claim) bool) {
		for offset, c := range t.byOffset.all() {
			if !c.orphan && !yield(offset, c) {
				return
			}
		}
	}
}

// possibleOrphans bounds the orphans that a cache's compaction has left with earlier leaders.
func (g *Group) possibleOrphans() uint64 {
	if !g.env.log.cache {
		return 0
	}
	return g.totals.Expired
}

// orphanWait is a new leader's wait for the orphans of earlier leaders. The zero value waits for nothing.
type orphanWait struct {
	until int64  // when their jobs must have stopped (us)
	end   uint64 // the log's end when the shard opened
}

// inheritOrphans starts the wait of a group that an earlier leader may have left with orphans.
func (g *Group) inheritOrphans() {
	if g.settings.OrderByKey && g.possibleOrphans() > 0 {
		g.orphanWait = orphanWait{until: g.inheritedJobsEnd(), end: g.env.log.end}
	}
}

// awaitsOrphans reports whether a delivery could overtake the job of an earlier leader's orphan (Q4). The record
// that replaced an orphan's was waiting for its key. So a group that had settled everything need not wait.
func (g *Group) awaitsOrphans() bool {
	if g.env.asOf >= g.orphanWait.until {
		return false
	}
	// This leader may have deleted the waiting record in favor of a newer one.
	deleted := g.recent.Expired + g.recent.Cancelled + g.recent.Lost
	return g.unsettled(g.orphanWait.end)+deleted > 0
}
