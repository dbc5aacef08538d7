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
	count := lagCount{shard: &Shard{}, view: shard.View{Ceiling: end + 3}, holes: holes}
	u := count.at(end + 2)
	if u.Done != 5 || u.Lag != 1 {
		t.Errorf("it has done %d records, and a lag of %d", u.Done, u.Lag)
	}
}
