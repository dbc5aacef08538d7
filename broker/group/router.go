// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire/batch"
)

// router finds the messages of the groups that have a filter. It records the result in each group's
// passed offsets, so that the rest of the package treats a message of another group as a settled one.
// It appends no entry.
//
//  1. A group that is created, moved or given a filter, or whose shard opens, has all offsets unrouted.
//  2. Once that change is committed, its filters enter the index, and it follows the log: it passes all
//     future offsets, and the router takes back each one that it selects as the message commits.
//  3. One scan at a time routes the earlier offsets, for all groups that need them. Relocated messages
//     are routed from their index.
//  4. A group whose messages form too many ranges stops following until it has settled or loaded them.
//
// Invariants:
//
//   - An unrouted offset counts as outstanding, so it is not deleted, but it is never delivered or expired.
//   - Only committed filters and messages make a group pass an offset, so no rollback must undo that.
type router struct {
	env    *env
	groups *registry

	index      *keyfilter.Index[*rule] // nil until a group has a filter
	everything []*rule                 // rules without parts, which the index cannot hold
	unfiltered []*Group                // the groups without a filter
	filtered   int                     // groups that have a filter
	waiting    []*Group                // filtered groups that await routing
	touched    []*Group                // groups with a message in the latest committed batch
	unmatched  unmatched
	changes    uint64 // see [Groups.Changes]

	scanner scanner
	resume  uint64 // offset at which the latest scan ended
}

// rule is one filter of a group, and the offsets to which it applies.
type rule struct {
	group   *Group
	offsets span
	filter  *batch.KeyFilter
}

// changed must be called after a group is created, deleted, moved or given a filter, and after a rollback
// of that. The group must not be following the log.
func (r *router) changed(g *Group) {
	r.changes++
	filtered := r.groups.byID[g.id] == g && g.filtered()
	switch {
	case filtered && !g.routes.counted:
		r.filtered++
	case !filtered && g.routes.counted:
		r.filtered--
	}
	g.routes.counted = filtered
	r.listUnfiltered(g, r.groups.byID[g.id] == g && !filtered)
	if len(g.routes.rules) > 0 || !r.keepsUnmatched() {
		r.unmatched.forget()
	}
	r.removeRules(g)
	r.enqueue(g)
	r.env.dirty = r.env.dirty || r.filtered > 0
}

func (r *router) listUnfiltered(g *Group, listed bool) {
	switch {
	case listed && !g.routes.unfiltered:
		r.unfiltered = append(r.unfiltered, g)
	case !listed && g.routes.unfiltered:
		r.unfiltered = slices.DeleteFunc(r.unfiltered, func(x *Group) bool { return x == g })
	}
	g.routes.unfiltered = listed
}

// selecting returns a group that would receive a new message, or nil, and whether there are more.
func (r *router) selecting(offset uint64, key []byte) (first *Group, several bool) {
	found := func(g *Group) {
		several = several || (first != nil && first != g)
		first = g
	}
	for _, g := range r.unfiltered[:min(len(r.unfiltered), 2)] {
		found(g)
	}
	r.matchNew(offset, key, found)
	return first, several
}

// matchNew is like match for a message that is about to be appended. It includes uncommitted filters.
func (r *router) matchNew(offset uint64, key []byte, selected func(*Group)) {
	r.match(offset, key, selected)
	for _, g := range r.waiting {
		if g.routes.counted && len(g.routes.rules) == 0 && g.selects(offset, key) {
			selected(g)
		}
	}
}

func (r *router) enqueue(g *Group) {
	if g.routes.counted && !g.routes.queued {
		g.routes.queued = true
		g.wake()
		r.waiting = append(r.waiting, g)
		r.env.dirty = true
	}
}

func (r *router) addRules(g *Group) {
	if r.index == nil {
		r.index = keyfilter.NewIndex[*rule]()
	}
	for offsets, filter := range g.periods() {
		x := &rule{group: g, offsets: offsets, filter: filter}
		g.routes.rules = append(g.routes.rules, x)
		if filter.Len() == 0 {
			r.everything = append(r.everything, x)
		} else {
			keyfilter.Add(r.index, x, keyfilter.List(filter))
		}
	}
	// The group's own scan corrects the later offsets.
	if r.unmatched.first(0) < g.unrouted.from {
		r.unmatched.forget()
	}
}

func (r *router) removeRules(g *Group) {
	for _, x := range g.routes.rules {
		if x.filter.Len() == 0 {
			r.everything = slices.DeleteFunc(r.everything, func(y *rule) bool { return y == x })
		} else {
			keyfilter.Remove(r.index, x, keyfilter.List(x.filter))
		}
	}
	g.routes.rules = nil
}

// match calls selected, perhaps repeatedly, for each group whose committed filters select a message. It
// reports whether there is one.
func (r *router) match(offset uint64, key []byte, selected func(*Group)) (matched bool) {
	hit := func(x *rule) {
		if x.offsets.has(offset) && !r.env.log.hides(x.filter, key) {
			matched = true
			selected(x.group)
		}
	}
	for _, x := range r.everything {
		hit(x)
	}
	if key != nil && r.index != nil {
		keyfilter.Match(r.index, key, hit)
	}
	return matched
}

// route is like match, and notes a message that no group selects as unmatched.
func (r *router) route(offset uint64, key []byte, expires int64, selected func(*Group)) {
	if r.env.dropped.has(offset) {
		return
	}
	matched := r.match(offset, key, selected)
	if r.keepsUnmatched() {
		expired := expires != 0 && expires <= r.env.asOf
		kept := !matched && !expired && r.env.log.holds(offset)
		r.unmatched.set(offset, kept)
		if kept { // the delay index skips what all groups have passed
			r.env.expiries.added(offset, expires)
		}
	}
}

// routeBatch routes the messages of a batch. selected also receives the offset, and whether the message is
// not yet due.
func (r *router) routeBatch(b batch.Batch, selected func(g *Group, offset uint64, delayed bool)) {
	var m batch.Meta
	for metas := b.Metas(); nextMeta(metas, &m); {
		offset := metas.Offset()
		due, expires := timesOf(&m, b.AppendTime())
		delayed := due > r.env.asOf
		r.route(offset, m.Key, expires, func(g *Group) { selected(g, offset, delayed) })
	}
}

// committed gives the messages of a new batch to the groups that follow the log. The log's end must
// already include it.
func (r *router) committed(b batch.Batch) {
	if r.filtered == 0 {
		return
	}
	r.routeBatch(b, r.add)
	for _, g := range r.touched {
		g.passed.remove(g.routes.selected.from, g.routes.selected.to)
		g.routes.selected = span{}
		if g.work != nil {
			g.wake()
			g.work.loader.loadRouted(b, nil)
		}
		g.routed()
		if g.scattered() {
			g.unfollow()
		}
	}
	clear(r.touched)
	r.touched = r.touched[:0]
}

// add makes a new message outstanding in a group. It collects consecutive ones, because each change of
// the passed offsets costs several searches.
func (r *router) add(g *Group, offset uint64, delayed bool) {
	run := &g.routes.selected
	switch {
	case g.unrouted.to == endless: // it does not follow the log; follows would also read its settings
		return
	case run.empty():
		r.touched = append(r.touched, g)
		run.from = offset
	case offset > run.to:
		g.passed.remove(run.from, run.to)
		run.from = offset
	}
	if delayed && run.to != offset+1 { // several parts of a filter may select it
		g.routes.delayed++
	}
	run.to = offset + 1
}

// turn lets groups begin to follow the log, and routes what needs no scan.
func (r *router) turn() {
	if r.scanner.retryAt <= r.env.asOf {
		r.scanner.retryAt = 0
	}
	r.admitWaiting()
	if r.keepsUnmatched() {
		r.unmatched.unknown.to = min(r.unmatched.unknown.to, r.env.log.end)
	}
	if advanced := r.routeRelocated(); advanced {
		r.admitWaiting()
	}
}

func (r *router) admitWaiting() {
	r.waiting = slices.DeleteFunc(r.waiting, func(g *Group) bool {
		if g.routes.counted {
			r.admit(g)
		}
		g.routes.queued = g.routes.counted && g.awaitsRouting()
		return !g.routes.queued
	})
}

// admit indexes a waiting group's filters once they are committed, and decides whether it follows the log.
func (r *router) admit(g *Group) {
	if g.env.mark < g.stableAt {
		return
	}
	end := r.env.log.end
	g.unrouted.from = max(g.unrouted.from, min(g.passed.gap(g.unrouted.from), g.unrouted.to, end))
	if len(g.routes.rules) == 0 {
		r.addRules(g)
	}
	switch {
	case g.scattered() && g.awaitsRouting():
		// The ranges of new messages cannot be settled before the unrouted ones, so they must go.
		g.unfollow()
	case !g.follows() && (g.unrouted.from >= end || g.loaderWaits() || g.readyRanges() < r.env.limits.Ranges/4):
		g.follow()
	}
}
