// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Group is one consumer group.
type Group struct {
	state
	env        *env
	deliveryID uint64 // latest delivery number in this generation
	delivered  ranges // offsets delivered in this generation
	revision   uint64 // counts the changes that make prefetched messages obsolete
	charged    usage
	freed      []freed
	ended      []ended // claims ended by the entry being appended
	parkedOld  bool    // an ack from an earlier generation settled a parked message
	work       *work   // nil while the group is inactive
	routes     routes
	lifetime   lifetime  // if it is temporary
	throttle   *throttle // nil if it has none
	takeover   takeover
	orphanWait orphanWait

	recent batch.GroupTotals // see [Info]

	// These outlive the loader that uses them, because consumers that were removed for damage rejoin.
	scanner    scanner
	scanDamage *code.Error // the latest scan's error, if it reports damage

	dueBeforeHold map[uint64]int64 // due times of the messages that were parked when the time was held
}

// work is the in-memory delivery state of an active group. Each loaded outstanding message is either
// in the backlog or claimed.
type work struct {
	loader     loader
	backlog    backlog
	claims     claimTable
	dispatcher dispatcher
	lookedAt   int64  // time of the last View.Look
	activation uint64 // position in the order in which the groups were activated
	awake      bool   // the group is in env.awake
}

// freed is a key to unlock when the batch at sequence commits.
type freed struct{ sequence, key uint64 }

// newWork returns delivery state whose backlog the caller must create with Group.reload.
func newWork(g *Group) *work {
	return &work{loader: loader{g: g}, claims: claimTable{g: g}, dispatcher: dispatcher{g: g}}
}

// apply applies an entry that is being appended or replayed. Checkpoint entries do not change the
// totals, which already include them.
func (g *Group) apply(e batch.Entry, checkpoint bool) {
	g.wake()
	switch e := e.(type) {
	case batch.Group:
		g.applyChange(e)
	case batch.Settled:
		if !checkpoint {
			g.env.calls.settled(g, e)
		}
		g.applySettled(e, checkpoint)
	case batch.Attempt:
		g.applyAttempt(e, checkpoint)
	case batch.Dead:
		g.applyDead(e, checkpoint)
		if !checkpoint {
			g.env.calls.died(g, e)
		}
	}
}

// add appends an entry and applies it.
func (g *Group) add(e batch.Entry) {
	g.env.record(e)
	g.apply(e, false)
}

// applyChange applies a reset or new settings.
func (g *Group) applyChange(e batch.Group) {
	if e.Resets != g.resets {
		g.env.calls.moved(g, e)
		g.unfollow()
		was := g.state // begin replaces the maps, so a shallow copy is enough
		g.undo.note(func() {
			g.state = was
			g.env.router.changed(g)
		})
		g.begin(e)
		g.suspend()
		g.env.router.changed(g)
		return
	}
	if !e.Settings.Filter.Equal(g.settings.Filter) {
		g.applyFilter(e)
		return
	}
	settings, totals, updated := g.settings, g.totals, g.updated
	g.undo.note(func() { g.settings, g.totals, g.updated = settings, totals, updated })
	g.describe(e)
}

// applyFilter applies new settings that include a new filter.
func (g *Group) applyFilter(e batch.Group) {
	from := e.FilterFrom
	if g.undo.on() { // it may follow uncommitted calls, which the router ignores until this entry commits
		from = min(from, g.env.log.end)
	}
	var skipped []span // without a filter, no router would pass these again after a rollback
	if !g.filtered() && g.undo.on() {
		skipped = g.passed.within(span{g.position, endless})
	}
	g.reroute(from)
	was, stableAt := g.entry(), g.stableAt
	g.undo.note(func() {
		g.describe(was)
		g.stableAt = stableAt
		if !g.filtered() {
			g.unrouted = span{}
		}
		for _, x := range skipped {
			g.passed.add(x.from, x.to)
		}
		g.env.router.changed(g)
	})
	g.describe(e)
	g.suspend()
	g.env.router.changed(g)
}

// suspend stops delivery until the entry being appended is committed.
func (g *Group) suspend() {
	if g.env.undo.on {
		g.stableAt = g.env.undo.sequence + 1
		g.env.awaited = max(g.env.awaited, g.stableAt)
	}
}

// suspended reports whether g waits for its creation, reset or deletion to commit, or for a stall
// or the read-only mode to end.
func (g *Group) suspended() bool {
	return g.env.mark < g.stableAt || g.env.mark < g.env.stalled || g.env.readOnly
}

// notKept appends the parts of gap that are not in relocated, which must be sorted.
func notKept(lost []batch.OffsetRange, gap span, relocated []uint64) []batch.OffsetRange {
	at := gap.from
	i, _ := slices.BinarySearch(relocated, gap.from)
	for ; i < len(relocated) && relocated[i] < gap.to; i++ {
		if relocated[i] > at {
			lost = append(lost, batch.OffsetRange{From: at, To: relocated[i]})
		}
		at = relocated[i] + 1
	}
	if at < gap.to {
		lost = append(lost, batch.OffsetRange{From: at, To: gap.to})
	}
	return lost
}

// serve loads and delivers the messages of an active group.
func (g *Group) serve() {
	if at := g.work.loader.reloadAt; at != 0 && at <= g.env.asOf {
		g.reload()
	}
	if g.throttle != nil || g.settings.Throttle != nil {
		g.updateThrottle()
	}
	g.work.loader.limitParked()
	g.work.dispatcher.notify()
	g.work.loader.wantScan()
	g.work.dispatcher.dispatch()
	g.work.loader.wantScan()
	g.work.dispatcher.reportDamage()
	g.charge(g.usage())
	g.work.claims.pruneDeadlines()
	if g.delivered.len() > maxDelivered {
		g.delivered.add(0, g.cursor())
	}
	// A delayed message can hold the cursor for days. Merging only refuses more acks of an earlier generation.
	if g.delivered.len() > maxDelivered {
		g.delivered.add(0, g.delivered.end())
	}
}

// relocations says what a move of the log's start does to the relocated messages.
type relocations struct {
	offsets       span     // below the previous start, where no other messages exist
	kept, deleted []uint64 // sorted
}

// appendLost appends the parts of a group's outstanding offsets that the move deletes. Its unrouted offsets include
// those that compaction has deleted earlier. Settling them now would count them as lost, and move the position
// from which a new filter applies (Q14).
func (r *relocations) appendLost(lost []batch.OffsetRange, gap, unrouted span) []batch.OffsetRange {
	sparse := gap.within(unrouted).within(r.offsets)
	if sparse.empty() {
		return notKept(lost, gap, r.kept)
	}
	lost = notKept(lost, span{gap.from, sparse.from}, r.kept)
	i, _ := slices.BinarySearch(r.deleted, sparse.from)
	for ; i < len(r.deleted) && r.deleted[i] < sparse.to; i++ {
		lost = appendOffset(lost, r.deleted[i])
	}
	return notKept(lost, span{sparse.to, gap.to}, r.kept)
}

// lose implements [Groups.Lose], [Groups.Trim] and [Groups.Supersede] for the offsets in [from, below).
func (g *Group) lose(from, below uint64, kept func(uint64) bool, relocated *relocations, why deletion) {
	var lost []batch.OffsetRange
	for gap := range g.passed.gaps(from, below) {
		lost = relocated.appendLost(lost, gap, g.unrouted)
	}
	// Compaction deletes dropped messages even if they are unrouted. The router passes those like other holes.
	lost = slices.DeleteFunc(lost, func(r batch.OffsetRange) bool {
		offsets := span{r.From, r.To}
		return offsets.within(g.unrouted) == offsets && g.env.dropped.count(offsets) == offsets.len()
	})
	for _, o := range sortedKeys(g.parked) {
		if from <= o && o < below && !kept(o) {
			lost = append(lost, batch.OffsetRange{From: o, To: o + 1})
			if a := g.parked[o]; a.Retry && !g.claimed(o) {
				g.freeLater(a.Key)
			}
		}
	}
	for _, o := range sortedKeys(g.dead) {
		if from <= o && o < below && !kept(o) {
			g.removeDead(g.dead[o], why.ofDeadLetter())
		}
	}
	if len(lost) == 0 {
		return
	}
	if why == asObsolete {
		g.addObsolete(joined(lost))
	} else {
		g.addLost(joined(lost))
	}
	if g.work == nil {
		return
	}
	for _, o := range g.work.claims.byOffset.offsets() {
		c, _ := g.work.claims.byOffset.get(o)
		switch {
		case o >= below || g.outstanding(o):
		case why == byTrim: // like a seek, it is an order to stop
			g.freeLater(c.key)
			g.work.claims.revoke(o, c)
			g.revision++
		case !c.orphan:
			g.work.claims.orphan(o)
		}
	}
	g.dropLater()
}

// freeCommitted unlocks the keys of messages whose settlement is below mark.
func (g *Group) freeCommitted(mark uint64) {
	n := 0
	for n < len(g.freed) && g.freed[n].sequence < mark {
		g.free(g.freed[n].key)
		n++
	}
	g.env.dirty = g.env.dirty || n > 0
	rest := g.freed[n:]
	g.freed = nil
	g.addFreed(rest...)
}

// freeLater unlocks a key once the entry being appended commits. If the next message were delivered
// earlier, a crash could redeliver its predecessor after it.
func (g *Group) freeLater(key uint64) {
	if key != 0 && g.settings.OrderByKey {
		g.addFreed(freed{g.env.undo.sequence, key})
	}
}

func (g *Group) addFreed(f ...freed) {
	if len(g.freed) == 0 && len(f) > 0 {
		g.env.freeing = append(g.env.freeing, g)
	}
	g.freed = append(g.freed, f...)
}

// forgetFreed drops the pending unlocks of a group that is reset. A rollback restores those that
// are still uncommitted.
func (g *Group) forgetFreed() {
	if len(g.freed) == 0 {
		return
	}
	was := g.freed
	g.freed = nil
	g.undo.note(func() {
		g.freed = nil
		g.addFreed(slices.DeleteFunc(was, func(f freed) bool { return f.sequence < g.env.mark })...)
	})
}

// reload discards the loaded messages and starts loading again. Claims are kept.
func (g *Group) reload() {
	w := g.work
	if w == nil {
		return
	}
	g.wake()
	w.backlog = backlog{g: g, keys: map[uint64]*keyed{}}
	w.loader.restart()
	w.claims.revalidate()
	for _, f := range g.freed {
		w.backlog.hold(f.key)
	}
	w.loader.load()
}
