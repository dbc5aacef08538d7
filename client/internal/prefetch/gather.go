// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"slices"
	"strings"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Gather appends the frames to send now. It returns when to call it again, or zero if only
// [LaneShell.WakeWriter] will ask for that. Settlements precede requests for more messages.
func (l *Lane) Gather(buf []byte, now time.Time) (_ []byte, at time.Time) {
	b := l.b
	l.awake = false
	b.widen(now)
	l.turn.endProbe(now)
	b.startTurnClock(now)
	limit := l.limitNow(now)
	bytes, bytesDue := l.byteLimit(now)
	capacity := l.capacityNow(now)
	lowered := limit < l.limit || bytes < l.bytes.granted || capacity.below(l.capacity)
	if lowered && !l.leaveOut { // first, or released messages would come straight back
		buf = l.appendFlow(buf, limit, now)
	}
	idle := true
	for _, s := range l.shards {
		for !l.leaveOut { // after Leave, settlements wait for the next lane
			f := b.book.Take(s.id, now)
			if f == nil {
				break
			}
			l.turn.beginProbe(f, now)
			buf = appendSettle(buf, f)
		}
		at = sooner(at, b.book.Wake(s.id, now))
		idle = idle && b.book.Idle(s.id)
	}
	changed := limit != l.limit || capacity != l.capacity || l.startWindowDue() || (bytesDue && !lowered)
	if (changed || l.flowOwed) && !l.leaveOut {
		buf = l.appendFlow(buf, limit, now)
	}
	buf = l.appendReceipt(buf, now)
	buf = l.appendExtensions(buf, now)
	buf = l.appendStarts(buf, now)
	if l.leaving {
		if !l.leaveOut && (idle || !now.Before(l.leaveBy)) {
			l.leaveOut, l.leaveBy = true, now.Add(CloseWait)
			buf = wire.AppendFrame(buf, CorrLeave, &wire.Leave{})
		}
		at = sooner(at, l.leaveBy)
	}
	return buf, at
}

// limitNow returns the number of messages that the broker may have in flight on the lane.
func (l *Lane) limitNow(now time.Time) uint32 {
	b := l.b
	paused := b.draining || b.unread || b.isolation.suspect != nil
	switch {
	case l.leaving:
		return 0
	case paused && !l.expectsRedelivery(now):
		return 0
	case slices.ContainsFunc(l.shards, func(s *Shard) bool { return b.book.Behind(s.id) }):
		return 0
	case b.shell.Clustered(): // one broker alone must be able to keep every worker busy; Sweep releases any surplus
		return uint32(max(l.shareOf(b.cfg.MaxInFlight), min(b.cfg.Concurrency, b.cfg.MaxInFlight)))
	default:
		return uint32(max(l.shareOf(b.cfg.MaxInFlight), 1))
	}
}

// shareOf returns the lane's part of one of the consumer's limits, by its number of shards. It may be zero.
func (l *Lane) shareOf(total int) (share int) {
	b := l.b
	if b.shell.Clustered() {
		// Shares are fixed, because the first broker to be joined would otherwise use up the limit.
		n := len(b.shards)
		for _, s := range l.shards {
			share += (total + n - 1 - int(s.id)) / n
		}
		return share
	}
	joined := 0
	for _, other := range b.lanes {
		joined += len(other.shards)
	}
	return total * len(l.shards) / max(joined, 1)
}

// appendFlow appends a frame with the limits.
func (l *Lane) appendFlow(buf []byte, limit uint32, now time.Time) []byte {
	l.bytes.granted, _ = l.byteLimit(now)
	f := wire.Flow{MaxInFlight: limit, ByteLimit: uint64(l.bytes.granted)}
	l.capacity = l.capacityNow(now)
	f.Capacity, f.HasCapacity = l.capacity.claims, l.capacity.known
	l.starts.window = l.startWindow()
	f.StartWindow, f.HasStartWindow = uint32(l.starts.window), true
	l.limit, l.flowOwed = limit, false
	return wire.AppendFrame(buf, 0, &f)
}

func appendSettle(buf []byte, f *settle.Flight) []byte {
	return wire.AppendFrame(buf, f.Ticket, &wire.Settle{
		GroupID: f.Group, Shard: f.Shard, Resets: f.Resets, Generation: f.Generation, Runs: f.Runs(),
	})
}

// KeptReason truncates a reason to the length that the broker keeps, so that it cannot overflow a
// shared frame.
func KeptReason(s string) string {
	s = strings.ToValidUTF8(s, "\ufffd")
	if len(s) <= batch.MaxGroupReason {
		return s
	}
	return strings.ToValidUTF8(s[:batch.MaxGroupReason], "")
}
