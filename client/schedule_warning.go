// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/wait"
)

const (
	// scheduleWarningWait keeps a shard that is down from failing a request that only wants a warning from it.
	scheduleWarningWait = 2 * time.Second
	// firstGroupPage is short, because one of the first groups usually selects a schedule.
	firstGroupPage = 8
)

// ScheduleWarnings returns a function that gives the warning for one of a queue's schedules, or "". It warns
// if the queue has groups, and all their filters miss the schedule's messages. It is not safe for concurrent use.
//
// The function lists each group at most once, and only until one selects the schedule. It warns of nothing if the
// credential may not list them, or if the shard does not respond.
func (hook) ScheduleWarnings(ctx context.Context, q *Queue) func(schedule string) string {
	search := &groupSearch{q: q}
	return func(schedule string) string {
		if search.mayDeliver(ctx, schedule) {
			return ""
		}
		return "the key of its messages is its name, which no group's filter selects"
	}
}

// groupSearch lists a queue's groups on demand. All shards have the same groups, so it asks only the shard of the
// first schedule, which has just responded to the caller.
type groupSearch struct {
	q        *Queue
	first    *Schedule        // the first schedule that was asked about
	groups   []wire.GroupInfo // those that are listed so far, by name
	complete bool
	failed   bool
}

// mayDeliver reports whether a group selects a schedule, the queue has no group, or the groups are unknown.
func (s *groupSearch) mayDeliver(ctx context.Context, schedule string) bool {
	if s.first == nil {
		s.first = s.q.Schedule(schedule)
	}
	selects := func(g wire.GroupInfo) bool {
		return g.Settings.Filter == nil || g.Settings.Filter.Matches([]byte(schedule))
	}
	for checked := 0; !s.failed && !slices.ContainsFunc(s.groups[checked:], selects); {
		if s.complete {
			return len(s.groups) == 0
		}
		checked = len(s.groups)
		s.failed = s.listMore(ctx) != nil
	}
	return true
}

func (s *groupSearch) listMore(ctx context.Context) *Error {
	ctx, cancel := wait.WithStallTimeout(ctx, scheduleWarningWait)
	defer cancel()
	return s.q.withSchedules(ctx, func(ctx context.Context, info *wire.LogInfo) *Error {
		ask := wire.GroupQuery{Log: info.Log, Shard: s.first.shard(info), Limit: firstGroupPage}
		if n := len(s.groups); n > 0 {
			ask.After, ask.Limit = s.groups[n-1].Name, infoPage
		}
		var page wire.GroupInfos
		if err := s.q.c.caller.call(ctx, &ask, &page); err != nil {
			return err
		}
		s.groups = append(s.groups, page.Infos...)
		s.complete = !page.More || len(page.Infos) == 0 || s.groups[len(s.groups)-1].Name <= ask.After // it must advance
		return nil
	})
}
