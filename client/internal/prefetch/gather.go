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

// notePause is the shortest interval between writes that only report started messages.
const notePause = time.Millisecond

// Gather appends the frames to send now. It returns when to call it again, or zero if only
// [LaneShell.WakeWriter] will ask for that. Settlements precede requests for more messages.
func (l *Lane) Gather(buf []byte, now time.Time) (_ []byte, at time.Time) {
	b := l.b
	l.awake = false
	b.widen(now)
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
			buf = l.appendSettle(buf, f)
		}
		at = sooner(at, b.book.Wake(s.id, now))
		idle = idle && b.book.Idle(s.id)
	}
	due := l.notedAt.Add(notePause)
	switch {
	case l.leaveOut:
	case limit != l.limit, capacity != l.capacity, l.startWindowDue(), bytesDue && !lowered, l.begun && (len(buf) > 0 || !now.Before(due)):
		buf = l.appendFlow(buf, limit, now)
		l.notedAt = now
	case l.begun:
		at = sooner(at, due)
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
	paused := b.draining || b.full || b.unread || b.isolation.suspect != nil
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

// begin schedules a Flow, which reports the started messages.
func (l *Lane) begin() {
	if !l.begun {
		l.begun = true
		l.wakeWriter()
	}
}

// appendFlow appends a frame with the limits and the started messages.
func (l *Lane) appendFlow(buf []byte, limit uint32, now time.Time) []byte {
	l.bytes.granted, _ = l.byteLimit(now)
	f := wire.Flow{MaxInFlight: limit, ByteLimit: uint64(l.bytes.granted)}
	l.capacity = l.capacityNow(now)
	f.Capacity, f.HasCapacity = l.capacity.claims, l.capacity.known
	if l.knowsStarts() {
		l.starts.window = l.startWindow()
		f.StartWindow, f.HasStartWindow = uint32(l.starts.window), true
	}
	for _, s := range l.shards {
		if s.begun != s.told {
			s.told = s.begun
			f.Begun = append(f.Begun, wire.Begun{Shard: s.id, HandOut: s.begun})
		}
	}
	l.limit, l.begun = limit, false
	return wire.AppendFrame(buf, 0, &f)
}

func (l *Lane) appendSettle(buf []byte, f *settle.Flight) []byte {
	return wire.AppendFrame(buf, f.Ticket, &wire.Settle{
		GroupID: f.Group, Shard: f.Shard, Resets: f.Resets, Generation: f.Generation, Runs: l.sendable(f.Runs()),
	})
}

// sendable returns runs that the lane's broker can parse.
func (l *Lane) sendable(runs []wire.SettleRun) []wire.SettleRun {
	if l.features.Has(wire.FeaturePostpone | wire.FeatureCalls | wire.FeatureErrorReplies) {
		return runs
	}
	runs = slices.Clone(runs) // the next lane may lead to a newer broker
	for i := range runs {
		switch r := &runs[i]; {
		case r.Op == wire.SettlePostpone && !l.features.Has(wire.FeaturePostpone):
			// It reaches such a broker only after a change of leader, which has ended the claim. The broker
			// refuses the release, as a newer one would refuse the postponement.
			r.Op = wire.SettleRelease
		case r.Op == wire.SettleReply && !l.features.Has(wire.FeatureCalls): // no shard has any calls
			r.Op = wire.SettleAck
		case r.Op == wire.SettleErrorReply && !l.features.Has(wire.FeatureCalls|wire.FeatureErrorReplies):
			// A rejection takes its text to the caller.
			r.Op, r.Reason = wire.SettleReject, KeptReason(batch.ErrorText(r.Reason, r.Reply))
		}
	}
	return runs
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
