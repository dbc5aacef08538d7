// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

func TestSubscriptionThatPassesASkipHasDoneOnlyItsRecords(t *testing.T) {
	const end = 1e15
	holes := &wire.Holes{Ranges: []batch.OffsetRange{{From: 3, To: end}}}
	u := subscriptionUsage(shard.Cursor{Offset: end + 2}, shard.View{Ceiling: end + 3}, holes)
	if u.Done != 5 || u.Lag != 1 {
		t.Errorf("it has done %d records, and a lag of %d", u.Done, u.Lag)
	}
}
