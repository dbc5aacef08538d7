// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/wait"
)

// Count counts the messages below an offset that a group still needs, or that are kept for a later one. It
// waits up to 2 s for an exact result.
func Count(ctx context.Context, s Shard, below uint64) (n uint64, exact bool, _ error) {
	until := time.Now().Add(lookWithin)
	for {
		var count uint64
		var countable bool
		last := time.Now().After(until)
		err := inspect(ctx, s, func(v *group.View) {
			countable = v.Countable(below)
			if countable || last { // counting visits each group's backlog, so it is done only once
				count = v.CountBelow(below)
			}
		})
		if err != nil {
			return 0, false, err
		}
		if countable || last {
			return count, countable && !s.View().MayHaveUnlistedSkips(0), nil
		}
		if !wait.Sleep(ctx, lookAgain) {
			return 0, false, context.Cause(ctx)
		}
	}
}
