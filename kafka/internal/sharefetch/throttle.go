// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"cmp"
	"slices"

	"margay.dev/kafka/internal/sharesession"
)

// throttle orders and sizes the fetches of a session around records with a [sharesession.ResponseLimit]. Shards
// deliver those like any others. They get a response before the other shards do, or a member with a backlog
// would never reach them. The other shards get the next one, or a record that keeps failing would stop them.
type throttle struct {
	// perShard limits the credit of each shard after a throttled response, unless it is zero. More such records
	// usually follow, and the surplus would be read and released once for each response.
	perShard int
	// passedOver is set if the last response was throttled, and an unthrottled shard had to wait for it.
	passedOver bool
}

// credit returns how many records a lane may deliver, given its share of a fetch.
func (t *throttle) credit(l *lane, share int) int {
	if t.perShard == 0 {
		return share
	}
	// Each shard needs credit, or the one with the throttled record might get none.
	return max(min(share, t.perShard*len(l.shards)), len(l.shards))
}

// order sorts the deliveries by the limit of their shard's first record, and keeps their order otherwise. It
// reports whether some shard's first record is unthrottled.
func (t *throttle) order(got *deliveries) (unthrottled bool) {
	limits := map[sharesession.Partition]int{}
	for i := range got.arrivals {
		a := &got.arrivals[i]
		if _, seen := limits[a.partition()]; !seen {
			limit := a.responseLimit(0, got.maxRecords)
			limits[a.partition()] = limit
			unthrottled = unthrottled || limit == sharesession.Unthrottled
		}
	}
	slices.SortStableFunc(got.arrivals, func(a, b arrival) int {
		if t.passedOver {
			a, b = b, a
		}
		return cmp.Compare(limits[a.partition()], limits[b.partition()])
	})
	return unthrottled
}

// note prepares for the fetch after a response. unthrottled is the result of [throttle.order].
func (t *throttle) note(left *allowance, unthrottled bool) {
	switch {
	case left.blocked: // the last attempt must stay first until the member can take it
		*t = throttle{perShard: 1}
	case left.limit == sharesession.Unthrottled:
		*t = throttle{}
	case unthrottled:
		*t = throttle{passedOver: true}
	default:
		*t = throttle{perShard: max(left.limit, 1)}
	}
}
