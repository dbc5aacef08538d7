// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// posted is a queued event and its waiter.
type posted struct {
	event shard.Event
	to    shardloop.Waiter
}

// Post queues an event for the core. to must be the event's To field, or nil if no response is
// needed. Post never blocks; it returns an error if the inbox is full. Events queued together share
// one write and flush, after the publishes of the same round.
func (s *Shard) Post(event shard.Event, to shardloop.Waiter) *code.Error {
	return s.inbox.Post(event, to)
}

// sizeOfEvent returns the bytes that an event counts against the inbox limit.
func sizeOfEvent(e shard.Event) int {
	switch e := e.(type) {
	case *shard.SetLast:
		return len(e.Batch)
	case *shard.ChangeSchedule:
		return e.Settings.Size()
	case *shard.Settle:
		return e.ReplyBytes()
	}
	return 0
}

// stepEvents passes the posted events to the core and then fires its timers. Consecutive cursor
// commits are merged into one batch, and so are settlements.
func (s *Shard) stepEvents(now int64, events []posted) {
	var (
		commits shard.CommitCursors
		settles shard.Settle
	)
	join := func() {
		if len(commits.List) > 0 {
			s.core.Step(now, &commits, &s.eff)
			commits.List = nil
		}
		if len(settles.List) > 0 {
			s.core.Step(now, &settles, &s.eff)
			settles.List = nil
		}
	}
	for i := range events {
		switch e := events[i].event.(type) {
		case *shard.CommitCursors:
			commits.List = append(commits.List, e.List...)
		case *shard.Settle:
			settles.List = append(settles.List, e.List...)
		case shard.PlacesBuilt:
			join()
			s.core.Step(now, e, &s.eff)
			if e.Build.Awaited {
				s.retention.checkSoon()
			}
		case *shard.Compact, shard.Surveyed:
			join()
			s.core.Step(now, e, &s.eff)
			s.retention.checkSoon() // only a check advances an erasure
		case *shard.GroupCommand:
			if e.At != 0 { // a wall-clock time
				e.At += max(s.Skew(), 0).Microseconds()
			}
			join()
			s.core.Step(now, e, &s.eff)
		default:
			join() // first, because the event may depend on the commits and settlements before it
			s.core.Step(now, e, &s.eff)
		}
	}
	join()
	if at := s.core.Next(); at != 0 && at <= now {
		s.core.Step(now, shard.Time{}, &s.eff)
	}
}

// fromClient reports whether an event is a request that its client repeats if it is refused. The
// others, such as the end of a connection, must reach the core.
func fromClient(e shard.Event) bool {
	switch e.(type) {
	case *shard.Settle, *shard.ExtendClaims, *shard.JoinGroup, *shard.GroupCommand, *shard.Inspect,
		*shard.OpenCursor, *shard.CommitCursors, *shard.DeleteCursor, *shard.SetLast, *shard.Trim, shard.WantKeys,
		shard.RaisePlacement, shard.ChangePlacement, *shard.ChangeSlot, *shard.AwaitEnd, *shard.ChangeSchedule, *shard.ListSchedules,
		*shard.Upload, *shard.ReplaceRows, *shard.AcceptLoss, *shard.AgeOut, *shard.AwaitCall, *shard.Compact,
		shard.ReadKept, shard.ForgetKept, *shard.Adopt:
		return true
	}
	return false
}

// refuseQueued refuses the publishes in the inbox and the events that match, and runs the queued asks.
func (s *Shard) refuseQueued(why *code.Error, match func(shard.Event) bool) {
	var asks []func(*shard.Core)
	s.eff.Answers, asks = s.inbox.refuse(why, match, s.eff.Answers)
	s.respond()
	for _, ask := range asks {
		ask(s.core)
	}
}

// Do posts an event and waits for its response. If ctx ends first, the outcome is unknown: the event
// stays queued, and may take effect or be refused.
func (s *Shard) Do(ctx context.Context, event func(to any) shard.Event) (shard.Answer, error) {
	return shardloop.Do(ctx, &s.inbox, event)
}
