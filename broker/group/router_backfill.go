// SPDX-License-Identifier: Apache-2.0

package group

import "margay.dev/wire/batch"

// This file routes the messages that were committed while a group did not follow the log.

// requestScan asks for the next part of the log that is needed. It moves through the log like an elevator,
// so that a series of new groups at its start cannot starve those near its end.
func (r *router) requestScan() {
	if r.scanner.running() || r.scanner.retryAt != 0 {
		return
	}
	lowest, ahead := uint64(endless), uint64(endless)
	want := func(offset uint64) {
		lowest = min(lowest, offset)
		if offset >= r.resume {
			ahead = min(ahead, offset)
		}
	}
	calls := false // for [Group.loadAhead]
	for _, g := range r.waiting {
		if g.wantsRouting() {
			want(g.unrouted.from)
		}
		calls = calls || g.mayRepeatCalls()
	}
	if unknown := r.unmatched.unknown; r.keepsUnmatched() && !unknown.empty() && unknown.from >= r.env.log.start {
		want(unknown.from)
	}
	from := ahead
	if from == endless {
		from = lowest
	}
	if from != endless {
		r.scanner.request(r.env, Scan{From: from, Keys: true, Calls: calls})
	}
}

// scanned applies the result of the router's scan.
func (r *router) scanned(x *Scanned) {
	if x.Scan.From < r.env.log.start { // the result may lack messages that were relocated meanwhile
		return
	}
	read := span{x.Scan.From, min(x.Next, r.env.log.end)}
	if x.Err != nil || read.empty() {
		r.failed(x)
		return
	}
	r.scanner.resetBackoff()
	r.resume = read.to
	groups := r.begin(read)
	lost := x.Lost
	// The loader settles what the log lacks, and compares it with the filter if it is recovered first.
	keepLostBelow := func(offset uint64) {
		for ; len(lost) > 0 && lost[0].From < offset; lost = lost[1:] {
			for _, g := range groups {
				g.keep(span{lost[0].From, min(lost[0].To, read.to)})
			}
		}
	}
	for _, b := range x.Batches {
		if !b.HasOffsets() || b.BaseOffset() >= read.to {
			continue
		}
		keepLostBelow(b.BaseOffset())
		r.routeBatch(b, keepScanned)
		if b.Scheduled() { // an expiry scan may have left these messages out
			r.env.expiryScan.schedule()
		}
	}
	keepLostBelow(read.to)
	r.finish(read, groups)
	for _, g := range groups {
		g.loadAhead(x.Batches)
	}
}

// loadAhead gives the router's batches to a loader on which further routing depends. If the loader had to read
// them again, it would always be behind, and the group could not follow a busy log.
func (g *Group) loadAhead(batches []batch.Batch) {
	if !g.attended() || !g.overRoutingLimit() {
		return
	}
	for i, b := range batches {
		if b.HasOffsets() {
			g.work.loader.loadRouted(b, g.announcedCalls(batches, i))
		}
	}
}

// failed delays the next scan, and lets the consumers that wait for this one learn of damage.
func (r *router) failed(x *Scanned) {
	r.scanner.backOff(r.env, x, maxScanAgain)
	r.resume = x.Scan.From + 1 // the groups beyond the fault come next
	for _, g := range r.waiting {
		if g.work != nil && g.unrouted.from == x.Scan.From {
			g.work.loader.damage = damageOf(x.Err)
		}
	}
}

// routeRelocated routes the offsets below the log's start, where only relocated messages exist. It reports
// whether it has routed any.
func (r *router) routeRelocated() bool {
	log := &r.env.log
	below := span{0, log.start}
	needed := r.keepsUnmatched() && below.has(r.unmatched.unknown.from) && !r.unmatched.unknown.empty()
	for _, g := range r.waiting {
		needed = needed || (g.mayRoute() && below.has(g.unrouted.from))
	}
	keyed, relocates := log.relocated.(KeyedCarried)
	if !needed || (log.relocated != nil && (!relocates || !keyed.KeysReady())) {
		return false
	}
	groups := r.begin(below)
	if relocates {
		keyed.KeysBelow(log.start, func(m Message, key []byte) {
			r.route(m.Offset, key, m.Expires, func(g *Group) { keepScanned(g, m.Offset, m.Due > r.env.asOf) })
			if m.Expires != 0 {
				r.env.expiryScan.schedule()
			}
		})
	}
	r.finish(below, groups)
	return true
}

// begin marks and returns the groups that the messages in a span advance. The caller must then route each
// of those messages, in order, and call finish.
func (r *router) begin(offsets span) (groups []*Group) {
	for _, g := range r.waiting {
		if g.mayRoute() && offsets.has(g.unrouted.from) {
			g.routes.scanned = true
			groups = append(groups, g)
		}
	}
	return groups
}

func keepScanned(g *Group, offset uint64, delayed bool) {
	if !g.routes.scanned {
		return
	}
	if delayed && g.undecided(offset) {
		g.routes.delayed++
	}
	g.keep(span{offset, offset + 1})
}

func (r *router) finish(offsets span, groups []*Group) {
	for _, g := range groups {
		g.skipTo(offsets.to)
		g.routes.scanned = false
		g.routed()
		if g.work != nil && !g.scanner.running() && g.scanDamage == nil {
			g.work.loader.damage = nil
		}
	}
	if unknown := &r.unmatched.unknown; r.keepsUnmatched() && offsets.has(unknown.from) {
		unknown.from = offsets.to
	}
}
