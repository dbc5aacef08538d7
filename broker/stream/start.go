// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"context"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Limits on the queue size that a subscription may request.
const (
	maxQueueRecords = 1 << 20
	maxQueueBytes   = 64 << 20
)

func checkLimits(req *wire.Subscribe) error {
	if req.QueueRecords > maxQueueRecords {
		return code.New(code.TooLarge, "a subscription queue of %d records exceeds the limit of %d", req.QueueRecords, maxQueueRecords).
			With(code.DetailLimit, maxQueueRecords)
	}
	if req.QueueBytes > maxQueueBytes {
		return code.New(code.TooLarge, "a subscription queue of %d bytes exceeds the limit of %d", req.QueueBytes, maxQueueBytes).
			With(code.DetailLimit, maxQueueBytes)
	}
	return nil
}

// policyOf returns the policy of a subscription's queue. Only a subscriber that asks for it loses records.
func policyOf(requested wire.Policy) fanout.Policy {
	switch requested {
	case wire.PolicyDropNew:
		return fanout.DropNew
	case wire.PolicyDropOld:
		return fanout.DropOld
	case wire.PolicyDisconnect:
		return fanout.Disconnect
	default:
		return fanout.CatchUp
	}
}

// start positions one part. A part that starts live is registered here. Any other reads history
// first and joins the hub once it has caught up.
func (s *Subscription) start(ctx context.Context, p Part, now time.Time) (wire.Started, error) {
	x := &part{id: p.Start.Shard, shard: p.Shard, kafka: p.ForKafka}
	if p.Start.Kind == wire.StartLatest {
		pos, err := p.Shard.Hub().JoinLatest(s.queue)
		if err != nil {
			return wire.Started{}, err
		}
		x.seq, x.next, x.live = pos.Sequence, pos.Offset, true
	} else if err := s.startHistory(ctx, x, p.Start, now); err != nil {
		return wire.Started{}, err
	}
	s.add(x)
	v := p.Shard.View()
	x.until = v.Ceiling
	return wire.Started{Shard: x.id, Generation: v.Generation, Offset: x.next, Latest: v.Ceiling}, nil
}

func (s *Subscription) add(x *part) {
	s.parts = append(s.parts, x)
	s.byID[x.id] = x
}

// startHistory positions a part that does not start live.
func (s *Subscription) startHistory(ctx context.Context, x *part, st wire.Start, now time.Time) error {
	switch st.Kind {
	case wire.StartEarliest:
		return x.startFresh(ctx, 0, x.shard.View().Start)
	case wire.StartOffset:
		return s.startAt(ctx, x, st.At, st.Generation)
	case wire.StartTime:
		return s.startTime(ctx, x, st.At, now)
	default:
		return code.New(code.BadRequest, "start kind %d is unknown", st.Kind)
	}
}

// startFresh positions a new reader at the first record from an offset on, which is at most the
// log's start. Earlier deletions do not concern it.
func (x *part) startFresh(ctx context.Context, from uint64, start shard.LogStart) error {
	x.seq, x.next, x.replay.since = start.Sequence, start.Offset, start
	x.seeks = x.isArchived() // a trim in the store leaves the start's sequence at that of a whole object
	if !x.shard.Compacted() || from >= start.Offset {
		return nil
	}
	page, err := x.shard.Relocated(ctx, from, 0)
	if err != nil {
		return err
	}
	x.seq, x.next, x.replay.since = page.Start.Sequence, page.Until, page.Start
	return nil
}

func (s *Subscription) startAt(ctx context.Context, x *part, offset, generation uint64) error {
	var refused *code.Error
	check := func(c *shard.Core) {
		if !x.kafka { // a Kafka consumer could only reset, and so miss the records after the skip
			refused = c.CheckRestored(offset, generation)
		}
		if refused == nil {
			refused = c.CheckReplay(offset, generation)
		}
	}
	if err := x.shard.Ask(ctx, check); err != nil {
		return err
	}
	if refused != nil {
		return refused.With(code.DetailShard, uint64(x.id))
	}
	x.next = offset
	if err := x.checkTrimmed(); err != nil {
		return err
	}
	return s.seek(x)
}

// checkTrimmed fails if the part is a Kafka consumer's, and a trim of a cache has deleted its position.
// The consumer then applies its reset policy. Offsets that only compaction has removed need no reset.
func (x *part) checkTrimmed() error {
	if !x.kafka {
		return nil
	}
	v := x.shard.View()
	if !v.Misses(x.next, v.Trimmed) {
		return nil
	}
	v.Start.Offset = v.Earliest
	return v.OutOfRange(x.next).With(code.DetailShard, uint64(x.id))
}

// seek finds the batch that holds the part's next offset. One at or above the live end waits there.
func (s *Subscription) seek(x *part) error {
	if v := x.shard.View(); x.next < v.Start.Offset {
		x.seq = v.Start.Sequence                  // history replays the relocated records, or reports the gap
		if x.next == 0 && x.shard.KeepsNewest() { // the reader has no key that could be stale
			x.replay.since = v.Start
		}
		return nil
	}
	archived := func() bool { return x.next < x.shard.View().LocalStart().Offset }
	if !archived() {
		err := x.find()
		if err == nil {
			return nil
		}
		if !archived() { // or else its file was deleted just now
			return host.ReadError(err)
		}
	}
	// A Kafka fetch opens its partitions one by one, so the store is left to the first read.
	x.seq, x.seeks = x.shard.View().Start.Sequence, true
	return nil
}

// find moves seq to the batch of the next offset, with the errors of [host.Shard.Find].
func (x *part) find() error {
	live := x.shard.Hub().Position()
	seq := live.Sequence
	if x.next < live.Offset {
		found, err := x.shard.Find(x.next)
		if err != nil {
			return err
		}
		seq = min(seq, found)
	}
	x.seq, x.seeks = seq, false
	return nil
}

// isArchived reports whether the part's next batch is in the object store alone.
func (x *part) isArchived() bool { return x.seq < x.shard.View().LocalStart().Sequence }

// earliestTime precedes every possible append time. A smaller start time must be seconds or
// milliseconds mistaken for microseconds.
var earliestTime = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC).UnixMicro()

// CheckTime rejects a time so far out of range that it must be in the wrong unit.
func CheckTime(at uint64, now time.Time) error {
	if t := int64(at); t < earliestTime || t > now.Add(maxAhead).UnixMicro() {
		return code.New(code.BadRequest, "time %d is out of range: want Unix microseconds between the year 2000 and a day from now", int64(at))
	}
	return nil
}

// fetchStartTimes waits for the objects in which the parts that start at a time must search. The fetches
// of all shards run concurrently, whereas the parts are started one by one.
func fetchStartTimes(ctx context.Context, parts []Part) error {
	waiting := slices.DeleteFunc(slices.Clone(parts), func(p Part) bool {
		return p.Start.Kind != wire.StartTime || !p.Shard.View().Tiered()
	})
	for {
		waiting = slices.DeleteFunc(waiting, func(p Part) bool {
			_, err := p.Shard.FindTime(int64(p.Start.At)) // starts the part's next fetch
			return err == nil
		})
		if len(waiting) == 0 {
			return nil
		}
		p := waiting[0]
		if _, err := p.Shard.Reader(nil).FindTime(ctx, int64(p.Start.At)); err != nil {
			return checkStart(p, host.ReadError(err))
		}
		waiting = waiting[1:]
	}
}

func (s *Subscription) startTime(ctx context.Context, x *part, at uint64, now time.Time) error {
	if err := CheckTime(at, now); err != nil {
		return err
	}
	t := int64(at)
	offset, err := x.shard.Reader(nil).FindTime(ctx, t)
	if err != nil {
		return host.ReadError(err)
	}
	start := x.shard.View().Start
	x.next, x.after = max(offset, start.Offset), t
	if offset > start.Offset || !x.shard.Compacted() {
		return s.seek(x)
	}
	from, err := x.shard.FindRelocatedTime(ctx, t, start.Offset)
	if err != nil {
		return err
	}
	return x.startFresh(ctx, from, start)
}

// checkStart returns the error to report after resolving a start position. Without the lease, the
// log may end later than this broker knows, so neither the position nor err can be trusted.
func checkStart(p Part, err error) error {
	if lapsed := p.Shard.CheckLease(); lapsed != nil {
		return lapsed
	}
	return err
}
