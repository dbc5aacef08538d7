// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"cmp"
	"maps"
	"slices"

	"margay.dev/router"
	"margay.dev/wire/control"
)

// servingOrder makes a connection's fetches begin with the partition that was served longest ago. The
// request's order cannot decide that: only some clients rotate it, and a session has none.
//
// It is kept apart from the readers, which close between the fetches of a slow consumer.
type servingOrder struct {
	stamps map[control.ShardRef]uint64 // higher for a partition that was served later; zero if never
	latest uint64
}

// sort orders parts for a fetch. Those that were never served keep the request's order.
func (o *servingOrder) sort(parts []*fetchPart) {
	for _, p := range parts {
		p.lastServed = o.stamps[p.ref]
	}
	slices.SortStableFunc(parts, func(a, b *fetchPart) int { return cmp.Compare(a.lastServed, b.lastServed) })
}

// advance moves the partitions that a fetch has served to the end of the order.
func (o *servingOrder) advance(parts []*fetchPart) {
	if o.stamps == nil {
		o.stamps = map[control.ShardRef]uint64{}
	}
	first := true
	for _, p := range parts {
		// A partition that got only the remainder of a response keeps its position, or it would get only
		// remainders. The first always moves, because it could fill every response.
		if p.size() == 0 || p.crowdedOut && !first {
			continue
		}
		first = false
		o.latest++
		o.stamps[p.ref] = o.latest
	}
}

// forgetDeleted bounds the order by the number of shards that exist.
func (o *servingOrder) forgetDeleted(routes *router.Map) {
	maps.DeleteFunc(o.stamps, func(ref control.ShardRef, _ uint64) bool {
		_, listed := routes.ByID(router.LogID(ref.Log))
		return !listed
	})
}
