// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

// scheduleWarningWait keeps a shard that is down from failing a request that only wants a warning from it.
const scheduleWarningWait = 2 * time.Second

// ScheduleWarnings returns a function that gives the warning for one of a queue's schedules, or "". It warns
// if the queue has groups, and all their filters miss the schedule's messages.
//
// The function lists the groups once, at its first call. It warns of nothing if the credential may not list
// them, or if a shard does not respond.
func (hook) ScheduleWarnings(ctx context.Context, q *Queue) func(schedule string) string {
	list := sync.OnceValues(func() ([]*GroupInfo, error) {
		ctx, cancel := wait.WithStallTimeout(ctx, scheduleWarningWait)
		defer cancel()
		return q.Groups(ctx)
	})
	return func(schedule string) string {
		selects := func(g *GroupInfo) bool {
			return g.Config.Filter == nil || (*batch.KeyFilter)(g.Config.Filter).Matches([]byte(schedule))
		}
		groups, err := list()
		if err != nil || len(groups) == 0 || slices.ContainsFunc(groups, selects) {
			return ""
		}
		return "the key of its messages is its name, which no group's filter selects"
	}
}
