// SPDX-License-Identifier: Apache-2.0

package group

import (
	"slices"

	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/wire/batch"
)

// A cache hides the records of reserved keys from a group, unless its filter asks for them; see [batch.Hides].
//
// If the group has a filter, the router passes them like the messages of other groups. Any other group settles them
// when it reads them, as it does a skip, and counts them as waiting until then. That needs an entry: otherwise
// compaction could delete a record that the next leader would wait for.

// hides reports whether the log keeps a key from a group although its filter, which may be nil, matches the key.
func (l *logView) hides(filter *batch.KeyFilter, key []byte) bool {
	return l.cache && keyfilter.Hides(filter, key)
}

// hidesAny reports whether the log keeps any record of a batch from the groups without a filter.
func (l *logView) hidesAny(b batch.Batch) bool {
	if !l.cache {
		return false
	}
	var m batch.Meta
	for metas := b.Metas(); nextMeta(metas, &m); {
		if batch.IsReserved(m.Key) {
			return true
		}
	}
	return false
}

// hides reports whether an outstanding message must be settled without a delivery.
func (g *Group) hides(m Message) bool { return m.Reserved && g.env.log.cache && !g.filtered() }

// skipHidden has the next turn settle a hidden record, because the present step may be unable to append.
func (g *Group) skipHidden(m Message) {
	g.env.expired = append(g.env.expired, expiredMessage{g, item{offset: m.Offset, to: m.Offset + 1, hidden: true}})
	g.env.dirty = true
}

// settleHidden settles the hidden records in a list, and returns the other messages. Hidden records count as nothing.
func (s *expiryScan) settleHidden(list []expiredMessage) []expiredMessage {
	hidden := map[*Group][]batch.OffsetRange{}
	var order []*Group
	for _, x := range list {
		g, it := x.group, &x.item
		if !it.hidden || s.groups.byID[g.id] != g || !g.outstanding(it.offset) {
			continue
		}
		if hidden[g] == nil {
			order = append(order, g)
		}
		hidden[g] = append(hidden[g], batch.OffsetRange{From: it.offset, To: it.to})
	}
	for _, g := range order {
		for _, e := range batch.Settles(g.id, batch.SettledState, joined(hidden[g])) {
			g.add(e)
		}
	}
	return slices.DeleteFunc(list, func(x expiredMessage) bool { return x.item.hidden })
}
