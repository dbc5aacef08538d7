// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"slices"
	"strings"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Selection is an immutable set of filters. It selects a record if any filter matches. A nil
// Selection selects everything. [Selection.Select] is not safe for concurrent use.
type Selection struct {
	name    string                 // equal selections have equal names
	filters []wire.Filter          // sorted, without duplicates
	index   *keyfilter.Index[bool] // built on first use by Select
}

// fewFilters is the number of filters up to which a linear scan is faster than an index.
const fewFilters = 4

// NewSelection compiles filters. If there are none, it returns nil.
func NewSelection(filters []wire.Filter) *Selection {
	if len(filters) == 0 {
		return nil
	}
	filters = slices.Clone(filters)
	slices.SortFunc(filters, compareFilters)
	return selectionOf(slices.Compact(filters))
}

func compareFilters(a, b wire.Filter) int {
	if a.Kind != b.Kind {
		return int(a.Kind) - int(b.Kind)
	}
	return strings.Compare(a.Value, b.Value)
}

// selectionOf builds a selection from filters that are sorted and have no duplicates.
func selectionOf(filters []wire.Filter) *Selection {
	size := 0
	for _, f := range filters {
		size += 3 + len(f.Value)
	}
	var name strings.Builder
	name.Grow(size)
	for _, f := range filters {
		name.WriteByte(byte(f.Kind))
		name.WriteByte(byte(len(f.Value) >> 8))
		name.WriteByte(byte(len(f.Value)))
		name.WriteString(f.Value)
	}
	return &Selection{name: name.String(), filters: filters}
}

// Select appends to keep the indexes of b's records that are selected and have not expired at now,
// in Unix microseconds. It is used for batches read from the log.
//
// If all is true, b can be sent whole and keep may be unchanged: every record is selected, and b
// has no settlement, which only the leader may see.
func (s *Selection) Select(b batch.Batch, now int64, keep []int) (selected []int, all bool) {
	if s == nil && !b.Scheduled() && !b.HasSettlement() {
		return keep, true
	}
	var m batch.Meta
	metas := b.Metas()
	n := 0
	for ; ; n++ {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			break // the batch was validated on arrival
		}
		if expired(b, &m, now) || (s != nil && !s.matches(m.Key)) {
			continue
		}
		keep = append(keep, n)
	}
	return keep, len(keep) == b.Count() && !b.HasSettlement()
}

// Matches reports whether the selection includes the records with a key, which is nil for none.
func (s *Selection) Matches(key []byte) bool { return s == nil || s.matches(key) }

func (s *Selection) matches(key []byte) bool {
	if key == nil {
		return false
	}
	if len(s.filters) <= fewFilters {
		return slices.ContainsFunc(s.filters, func(f wire.Filter) bool { return f.Matches(key) })
	}
	if s.index == nil {
		s.index = keyfilter.NewIndex[bool]()
		keyfilter.Add(s.index, true, s.filters)
	}
	hit := false
	keyfilter.Match(s.index, key, func(bool) { hit = true })
	return hit
}

// expired reports whether a record's TTL has passed. It counts from the batch's stored append time,
// so the deadline is the same on every read path and after a restart.
func expired(b batch.Batch, m *batch.Meta, now int64) bool {
	return m.TTL > 0 && b.AppendTime()+m.TTL.Microseconds() <= now
}

// group is the set of queues that share a selection, and therefore share slices.
type group struct {
	selection *Selection
	queues    []*Queue
	keep      []int // selected records of the current batch
	items     []item
}

// take turns the selected records of e into an item.
func (g *group) take(e *Envelope) {
	switch n := len(g.keep); {
	case n == 0:
		return
	case n == e.Batch.Count() && !e.Batch.HasSettlement():
		g.items = append(g.items, item{envelope: e})
		g.keep = g.keep[:0]
	default:
		g.items = append(g.items, item{envelope: e, cut: &cut{keep: g.keep}})
		g.keep = nil // the cut owns the slice now
	}
}
