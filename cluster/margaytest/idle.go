// SPDX-License-Identifier: Apache-2.0

package margaytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
)

const (
	// dueSoon is how far ahead a delayed message counts as work. A sweep's trials use the same time.
	dueSoon = 10 * time.Second
	// realStall and virtualStall are how long a group may finish no message.
	realStall    = time.Minute
	virtualStall = time.Hour
)

// AwaitIdle waits until a group has no message that is ready, in flight, or due within 10 s, and returns
// the group's counts. It thus waits for quick retries, and for the jobs that handlers push to this queue
// before they return. Later jobs count in [client.GroupInfo.Delayed], and dead letters in
// [client.GroupInfo.Dead]. If the group does not exist yet, AwaitIdle waits for it.
//
// The test fails if the group finishes no message for a minute, or for an hour of virtual time.
// AwaitIdle does not see asynchronous pushes that are not flushed, or the rows of an outbox.
func (n *Node) AwaitIdle(queue, group string) *client.GroupInfo {
	n.t.Helper()
	c := n.Connect()
	defer c.Close()
	stall := stallLimit()
	var finished uint64
	for progressed := time.Now(); ; {
		info, busy := checkIdle(c.Queue(queue), group)
		if busy == nil {
			return info
		}
		if info != nil && info.Totals.Acked+info.Totals.DeadLettered != finished {
			finished = info.Totals.Acked + info.Totals.DeadLettered
			progressed = time.Now()
		}
		waited := time.Since(progressed)
		if waited > stall {
			n.t.Fatalf("group %s of %s has finished no message for %v: %v", group, queue, stall, busy)
		}
		time.Sleep(max(5*time.Millisecond, waited/10)) // each poll costs CPU time, also in virtual time
	}
}

func stallLimit() time.Duration {
	if inVirtualTime() {
		return virtualStall
	}
	return realStall
}

// checkIdle returns the reason why a group is not idle, or nil. It also returns the counts, if it has read them.
func checkIdle(q *client.Queue, group string) (_ *client.GroupInfo, busy error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	before, err := q.Group(group).Info(ctx)
	if err != nil {
		return nil, err
	}
	for m, err := range q.Find(ctx, client.OfGroup(group)) {
		if err != nil {
			return before, err
		}
		if m.State != client.Delayed || time.Until(m.Due) < dueSoon {
			return before, fmt.Errorf("%d messages are ready, %d in flight and %d delayed, with %d consumers",
				before.Ready, before.InFlight, before.Delayed, len(before.Consumers))
		}
	}
	after, err := q.Group(group).Info(ctx, client.Counted())
	if err != nil {
		return before, err
	}
	// A handler may have pushed to a shard that the search had passed, and then acked in a later one.
	if !slices.EqualFunc(before.Shards, after.Shards, func(a, b client.GroupShard) bool { return a.End == b.End }) {
		return after, errors.New("messages keep arriving")
	}
	return after, nil
}
