// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"slices"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire"
)

// Reselect atomically changes q's selection to s, and returns the position from which s applies.
// Batches below that position were offered under the old selection. If q is not live, s applies
// when it joins.
//
// q must not be used with another hub. Only the goroutine that joins q and takes from it may call
// Reselect.
func (h *Hub) Reselect(q *Queue, s *Selection) Position {
	var gone, come []wire.Filter // computed before locking, so that publishers do not wait
	if q.selection != nil && s != nil {
		gone, come = difference(q.selection.filters, s.filters)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.regroup(q, s, gone, come):
	case h.leave(q):
		q.selection = s
		h.join(q)
	default:
		q.selection = s
	}
	return h.pos
}

// regroup changes the selection of q's group in place, if q is its only queue and no group has
// selection s. Adding one filter to ten thousand then costs one index update. Called with mu held.
func (h *Hub) regroup(q *Queue, s *Selection, gone, come []wire.Filter) bool {
	if q.selection == nil || s == nil {
		return false
	}
	g := h.filtered[q.selection.name]
	if g == nil || len(g.queues) != 1 || g.queues[0] != q || h.filtered[s.name] != nil {
		return false
	}
	keyfilter.Remove(h.index, g, gone)
	keyfilter.Add(h.index, g, come)
	delete(h.filtered, g.selection.name)
	g.selection, q.selection = s, s
	h.filtered[s.name] = g
	return true
}

// difference compares two sorted lists and returns the filters that are only in a and only in b.
func difference(a, b []wire.Filter) (onlyA, onlyB []wire.Filter) {
	for len(a) > 0 && len(b) > 0 {
		switch c := compareFilters(a[0], b[0]); {
		case c == 0:
			a, b = a[1:], b[1:]
		case c < 0:
			onlyA, a = append(onlyA, a[0]), a[1:]
		default:
			onlyB, b = append(onlyB, b[0]), b[1:]
		}
	}
	return append(onlyA, a...), append(onlyB, b...)
}

// Changed returns a copy of s with the filters in more added and those in fewer removed. A filter
// in both lists is kept. The existing filters are copied, not sorted again. The result is never
// nil: without filters, it selects nothing.
func (s *Selection) Changed(more, fewer []wire.Filter) *Selection {
	more = slices.Clone(more)
	slices.SortFunc(more, compareFilters)
	gone := make(map[wire.Filter]struct{}, len(fewer))
	for _, f := range fewer {
		gone[f] = struct{}{}
	}
	for _, f := range more {
		delete(gone, f)
	}
	var had []wire.Filter
	if s != nil {
		had = s.filters
	}
	out := make([]wire.Filter, 0, len(had)+len(more))
	for len(had) > 0 || len(more) > 0 {
		var f wire.Filter
		if len(more) == 0 || (len(had) > 0 && compareFilters(had[0], more[0]) <= 0) {
			f, had = had[0], had[1:]
		} else {
			f, more = more[0], more[1:]
		}
		if _, drop := gone[f]; !drop && (len(out) == 0 || out[len(out)-1] != f) {
			out = append(out, f)
		}
	}
	return selectionOf(out)
}
