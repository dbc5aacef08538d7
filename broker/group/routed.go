// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"
	"time"

	"margay.dev/wire/code"
)

// This file has one group's part of routing; see [router].

// routes is what the router keeps in a group.
type routes struct {
	rules    []*rule // its filters in the router's index; empty until they are committed
	counted  bool    // it is included in router.filtered
	queued   bool    // it is in router.waiting
	scanned  bool    // the scan that is being applied advances it
	selected span    // its latest run of messages in the batch that is being committed
	delayed  int     // its messages that were not due when they were routed; at most its ranges

	soughtUntil int64 // a change of its filter waits for the router until this time (us)

	unfiltered bool // it is in router.unfiltered
}

// follows reports whether the router adds new messages to the group as they commit.
func (s *state) follows() bool { return s.filtered() && s.unrouted.to != endless }

// awaitsRouting reports whether some offsets are yet to be compared with the group's filter.
func (s *state) awaitsRouting() bool { return !s.unrouted.empty() }

// undecided reports whether a message is outstanding only because it has not been routed.
func (s *state) undecided(offset uint64) bool { return s.unrouted.has(offset) && !s.passed.has(offset) }

// routedEnd returns the offset below which all outstanding messages are known to be the group's.
func (s *state) routedEnd() uint64 {
	if s.awaitsRouting() {
		return s.unrouted.from
	}
	return endless
}

// cursor returns the first offset that the group has not passed, or the end of the log.
func (g *Group) cursor() uint64 {
	if g.passed.low == endless {
		return g.env.log.end
	}
	return g.passed.low
}

// follow passes all future offsets, so that a message of another group costs this one nothing.
func (g *Group) follow() {
	g.unrouted.to = g.env.log.end
	g.passed.add(g.env.log.end, endless)
}

// unfollow undoes follow. It must precede any time in which the router ignores the group, or the
// messages of that time would count as settled.
func (g *Group) unfollow() {
	if g.follows() {
		g.reroute(min(g.routedEnd(), g.env.log.end))
	}
}

// reroute makes the offsets from one on unrouted. Above the group's position, only the router has passed
// any, so those become outstanding again.
func (g *Group) reroute(from uint64) {
	g.unrouted = span{min(from, g.routedEnd()), endless}
	g.passed.remove(max(from, g.position, g.cursor()), endless)
	g.env.router.enqueue(g)
}

// skipTo passes the unrouted offsets below one, of which none is the group's.
func (g *Group) skipTo(offset uint64) {
	offset = min(offset, g.unrouted.to)
	if g.unrouted.from < offset {
		g.passed.add(g.unrouted.from, offset)
		g.unrouted.from = offset
	}
}

// keep leaves the offsets in a span outstanding, and passes the unrouted ones before it.
func (g *Group) keep(offsets span) {
	g.skipTo(offsets.from)
	g.unrouted.from = max(g.unrouted.from, min(offsets.to, g.unrouted.to))
}

// scattered reports whether the group's messages form so many ranges that no more are routed to it.
func (g *Group) scattered() bool {
	switch {
	case g.awaitsRouting() && g.unrouted.from < g.position:
		return false // routing these merges the ranges of its settled messages
	case g.loaderWaits():
		// Its ranges may all be delayed messages or locked keys, which must not block a ready message. The
		// loader's limits now bound them, as they do the backlog of a group without a filter.
		return false
	}
	return g.overRoutingLimit()
}

// overRoutingLimit reports whether the group has as many ranges as it may have ahead of its consumers.
func (g *Group) overRoutingLimit() bool {
	// The other half of the memory is left for loading.
	short := g.passed.len() >= minLookAhead && g.env.memory.Used() >= g.env.memory.limit/2
	return short || g.readyRanges() >= max(g.env.limits.Ranges/2, 1)
}

// readyRanges estimates the ranges that no delayed message causes. Only those count for the limit, so that a
// group without consumers still knows whether it has work.
func (g *Group) readyRanges() int { return g.passed.len() - g.routes.delayed }

// loaderWaits reports whether the group has consumers, and has loaded all that is routed.
func (g *Group) loaderWaits() bool {
	return g.attended() && g.work.loader.loaded && g.passed.gap(g.work.loader.scan) >= min(g.routedEnd(), g.env.log.end)
}

// routed must be called after the router has given the group messages.
func (g *Group) routed() {
	g.routes.delayed = min(g.routes.delayed, g.passed.len())
	g.charge(g.usage())
}

// wantsRouting reports whether the router should read the log for the group now.
func (g *Group) wantsRouting() bool {
	from := g.unrouted.from
	if !g.mayRoute() || from < g.env.log.start || from >= g.env.log.end {
		return false
	}
	if !g.env.log.inStore(from) {
		return true
	}
	if g.env.asOf < g.routes.soughtUntil && g.seeksFirst() {
		return true
	}
	// A download stays just ahead of the loader, which then finds the batches in the broker's cache.
	return g.attended() && g.passed.gap(g.work.loader.scan) >= from && g.work.loader.mayDownload()
}

// mayRoute reports whether the group has unrouted offsets, and can take their result.
func (g *Group) mayRoute() bool {
	return g.awaitsRouting() && len(g.routes.rules) > 0 && !g.scattered()
}

func errRouting(g *Group) *code.Error {
	return code.New(code.Opening, "group %q is still comparing the log with its filter", g.name).Retry(50 * time.Millisecond)
}

// Unrouted returns those of some offsets that are yet to be compared with the filter of a group, or of any
// group if name is empty.
func (v *View) Unrouted(name string, offsets []uint64) (unrouted []uint64) {
	groups := v.s.env.router.waiting
	if name != "" {
		groups = slices.DeleteFunc(slices.Clone(groups), func(g *Group) bool { return g.name != name })
	}
	for _, o := range offsets {
		if o < v.s.env.log.end && slices.ContainsFunc(groups, func(g *Group) bool { return g.undecided(o) }) {
			unrouted = append(unrouted, o)
		}
	}
	return unrouted
}

// Routing reports whether [View.Unrouted] can return any offset.
func (s *Groups) Routing() bool { return len(s.env.router.waiting) > 0 }
