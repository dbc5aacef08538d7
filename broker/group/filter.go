// SPDX-License-Identifier: Apache-2.0

package group

import (
	"iter"
	"math"
	"slices"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file decides which messages belong to a group that has a filter. That depends only on a message's
// key and offset, so every leader reaches the same result, and none of it needs to be stored.

// endless is the end of a span that includes all future offsets.
const endless = math.MaxUint64

// filtered reports whether the router decides which messages the group gets. That stays so after its
// filter is removed, because the earlier ones still apply to lower offsets.
func (s *state) filtered() bool { return s.settings.Filter != nil }

// everSelective reports whether the present filter or an earlier one leaves out any key.
func (s *state) everSelective() bool {
	for _, filter := range s.periods() {
		if filter.Len() > 0 {
			return true
		}
	}
	return false
}

// periods yields each filter of a filtered group with the offsets to which it applies, oldest first.
func (s *state) periods() iter.Seq2[span, *batch.KeyFilter] {
	return func(yield func(span, *batch.KeyFilter) bool) {
		for i := range s.earlier {
			to := s.filterFrom
			if i+1 < len(s.earlier) {
				to = s.earlier[i+1].From
			}
			if !yield(span{s.earlier[i].From, to}, &s.earlier[i].Filter) {
				return
			}
		}
		yield(span{s.filterFrom, endless}, s.settings.Filter)
	}
}

// filterAt returns the filter that applies to an offset. If ok is false, the group has no message there.
func (s *state) filterAt(offset uint64) (_ *batch.KeyFilter, ok bool) {
	if offset >= s.filterFrom {
		return s.settings.Filter, true
	}
	for offsets, filter := range s.periods() {
		if offsets.has(offset) {
			return filter, true
		}
	}
	return nil, false
}

// selects reports whether a message belongs to the group.
func (s *state) selects(log *logView, offset uint64, key []byte) bool {
	filter, ok := s.filterAt(offset)
	return ok && filter.Matches(key) && !log.hides(filter, key)
}

// oldestKept returns the first offset that is outstanding or dead, or the end of the log.
func (g *Group) oldestKept() uint64 {
	low := g.lowest(g.env.log.end)
	for o := range g.dead {
		low = min(low, o)
	}
	return low
}

// seeksFirst reports whether the router has yet to find the group's first waiting message.
func (g *Group) seeksFirst() bool { return g.cursor() < g.env.log.end && g.undecided(g.cursor()) }

// changeFilter gives an entry of the group a new filter. It applies from the first waiting message on, but
// after each message that was claimed, parked or settled and each pending call, so those stay with the group.
func (g *Group) changeFilter(e *batch.Group, filter *batch.KeyFilter) *code.Error {
	if g.seeksFirst() { // the cursor is only as far as the scan has got
		g.routes.soughtUntil = g.env.asOf + LookKept
		g.env.dirty = true
		return errRouting(g)
	}
	from := max(g.position, g.cursor(), g.filterFrom, g.env.calls.after(g))
	if g.work != nil {
		for o := range g.work.claims.byOffset.all() {
			from = max(from, o+1)
		}
	}
	e.Settings.Filter = filter
	if from == g.filterFrom { // the present filter applies to no message
		return nil
	}
	ended := batch.FilterPeriod{From: g.filterFrom}
	if g.filtered() {
		ended.Filter = *g.settings.Filter
	}
	e.FilterFrom = from
	e.Earlier = append(slices.Clone(g.earlier), ended)
	if len(e.Earlier) <= batch.MaxEarlierFilters {
		return nil
	}
	// The router passes the offsets that no period covers, so a period with messages must not be dropped.
	if g.oldestKept() < e.Earlier[1].From {
		return code.New(code.Conflict, "group %q still has messages from %d changes of its filter ago: settle them, and discard their dead letters",
			g.name, batch.MaxEarlierFilters)
	}
	e.Earlier = e.Earlier[1:]
	return nil
}

// rewindFilter makes the present filter apply to all that a seek delivers again. The offsets below the cursor
// keep their filters, which still decide who may get their dead letters, and whether they are unmatched.
func (g *Group) rewindFilter(e *batch.Group) {
	from := e.Cursor
	if first, err := g.env.cursorAt(0); err == nil && from <= first {
		from = 0
	}
	e.FilterFrom = min(e.FilterFrom, from)
	e.Earlier = slices.DeleteFunc(slices.Clone(e.Earlier), func(p batch.FilterPeriod) bool { return p.From >= from })
	if e.Settings.Filter.Len() == 0 && e.FilterFrom == 0 {
		e.Settings.Filter = nil
	}
}

// permits reports whether a grant covers every message that the group can deliver. patterns are the keys
// to which the grant is limited, or nil if it has no limit.
func (g *Group) permits(patterns []string) bool {
	if patterns == nil {
		return true
	}
	if !keyfilter.Within(g.settings.Filter, patterns) {
		return false
	}
	for offsets, filter := range g.periods() {
		if !keyfilter.Within(filter, patterns) && g.oldestKept() < offsets.to {
			return false
		}
	}
	return true
}

// checkPermits is like permits, and returns the refusal.
func (g *Group) checkPermits(patterns []string) *code.Error {
	switch {
	case g.permits(patterns):
		return nil
	case !keyfilter.Within(g.settings.Filter, patterns):
		return errTooWide(g.name, patterns)
	case g.routedEnd() < g.filterFrom && !g.env.log.inStore(g.routedEnd()):
		return errRouting(g) // an earlier filter may turn out to have no messages
	}
	return code.New(code.PermissionDenied, "the token grants only keys that match %q, and group %q still has messages of an earlier, "+
		"wider filter: an operator must settle them, and discard their dead letters", patterns, g.name)
}

func errTooWide(group string, patterns []string) *code.Error {
	return code.New(code.PermissionDenied,
		"the token grants only keys that match %q, and group %q can deliver others: use a group whose filter is within those keys", patterns, group)
}

// dismissUnpermitted removes the consumers whose grants do not cover the group's messages.
func (d *dispatcher) dismissUnpermitted() {
	for _, c := range slices.Clone(d.consumers) {
		if d.g.permits(c.Keys) {
			continue
		}
		d.leave(c, true, 0)
		c.Err = errTooWide(d.g.name, c.Keys)
		d.g.env.fx.Gone = append(d.g.env.fx.Gone, c)
	}
}

// Permits returns an error unless a grant that is limited to key patterns may use a group. It returns nil
// if patterns is nil or the group does not exist.
func (v *View) Permits(name string, patterns []string) *code.Error {
	if g := v.s.groups.byName[name]; g != nil {
		return g.checkPermits(patterns)
	}
	return nil
}

// Selector returns a function that reports whether a message belongs to a group, or nil if all do. The
// function may be called on any goroutine.
func (v *View) Selector(name string) func(offset uint64, key []byte) bool {
	g := v.s.groups.byName[name]
	if g == nil || (!g.filtered() && !g.env.log.cache) {
		return nil
	}
	filters := &state{settings: g.settings, filterFrom: g.filterFrom, earlier: g.earlier}
	log := &logView{cache: g.env.log.cache}
	return func(offset uint64, key []byte) bool { return filters.selects(log, offset, key) }
}
