// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// DefaultReceiveBuffer is the default for [ReceiveBuffer], in bytes.
const DefaultReceiveBuffer = 4 << 20

// SubscribeOption configures a [Subscription].
type SubscribeOption interface{ applySubscribe(s *subscribeConfig) }

// Policy decides what a broker does when its queue for a subscription is full.
type Policy = wire.Policy

// The overflow policies. PolicyCatchUp, the default, continues from the log. PolicyDropNew and
// PolicyDropOld drop records and report a [Gap]. PolicyDisconnect ends the subscription with
// [ErrSlowConsumer].
const (
	PolicyDefault    = wire.PolicyDefault
	PolicyDropNew    = wire.PolicyDropNew
	PolicyDropOld    = wire.PolicyDropOld
	PolicyCatchUp    = wire.PolicyCatchUp
	PolicyDisconnect = wire.PolicyDisconnect
)

// Status is the connection state of a subscription, watch or consumer. See [OnStatus].
type Status struct {
	// Connected is false from the loss of a broker until reading has resumed.
	Connected bool
	// Err is why the connection was lost or the last attempt failed. It is nil when connected.
	Err error
	// Attempt counts the attempts to resume since the loss, from 1; 0 right after the loss.
	Attempt int
}

type subscribeConfig struct {
	partial bool // the chosen shards make a [position] partial

	kind          wire.StartKind
	at            uint64            // the argument of StartTime
	offsets       map[uint32]uint64 // the arguments of StartOffset, by shard
	position      *position
	starts        int // number of options that set the start
	shards        []uint32
	filters       []wire.Filter
	policy        Policy
	queueRecords  uint32
	queueBytes    uint32
	untilMark     bool
	skipLost      bool
	durable       string
	manualCommit  bool
	addedShards   bool
	receiveBuffer int64
	onStatus      func(Status)
	problems      []error

	givenShardsOnly bool // a position does not extend to added shards
	laterCursorWins bool // a cursor after the position is not an error; see [ResumeAt]
}

type subscribeOption func(s *subscribeConfig)

func (o subscribeOption) applySubscribe(s *subscribeConfig) { o(s) }

func start(o func(s *subscribeConfig)) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		s.starts++
		o(s)
	})
}

// FromLatest starts after the last record. It is the default, except with [Durable].
func FromLatest() SubscribeOption {
	return start(func(s *subscribeConfig) { s.kind = wire.StartLatest })
}

// FromEarliest starts at the oldest retained record. It is the default for a new [Durable] name.
func FromEarliest() SubscribeOption {
	return start(func(s *subscribeConfig) { s.kind = wire.StartEarliest })
}

// FromOffset subscribes to one shard only, starting at the given offset. Repeat it to add shards.
func FromOffset(shard uint32, offset uint64) SubscribeOption {
	return FromOffsets(map[uint32]uint64{shard: offset})
}

// FromOffsets starts at an offset per shard, and subscribes to those shards only.
func FromOffsets(offsets map[uint32]uint64) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		if s.offsets == nil {
			s.starts++
			s.offsets = map[uint32]uint64{}
		}
		s.kind = wire.StartOffset
		maps.Copy(s.offsets, offsets)
	})
}

// FromTime starts at the first record that was appended at t or later. If t is in the future, the
// subscription skips the records until then, also after a reconnect.
//
// A cursor stores only offsets, so a new [Durable] name with a future t fails with [ErrBadRequest].
// A [Subscription.Position] has no time either. A subscription that resumes from one receives all
// later records, whatever their time.
func FromTime(t time.Time) SubscribeOption {
	return start(func(s *subscribeConfig) {
		if t.Before(time.UnixMicro(0)) {
			s.problems = append(s.problems, fmt.Errorf("start time %v is before 1970", t))
		}
		s.kind, s.at = wire.StartTime, uint64(t.UnixMicro())
	})
}

// FromPosition resumes from a token returned by [Subscription.Position] or [Watch.Position], in the
// shards that the token covers. If those were all of the stream's, it also reads any added since.
//
// With [Durable], the subscription also starts at the token. If the name's cursor is after the token
// in any shard, Subscribe fails with [ErrBadRequest]. [ResumeAt] starts at the cursor instead.
func FromPosition(token string) PlaceOption {
	p, err := parsePosition(token)
	return placeOption{p, err}
}

// Shards subscribes to the given shards only. The default is all shards, including those that are
// added while the subscription runs.
func Shards(shards ...uint32) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.shards = append(s.shards, shards...) })
}

// Keys selects records whose key matches one of the topic patterns, such as "device/+/telemetry". A
// "/" separates levels, "+" matches one level, and a final "#" matches zero or more. The broker
// applies the filters. Records without a key never match, and a record that matches several filters
// is delivered once. By default all records are selected.
func Keys(patterns ...string) SubscribeOption { return filters(wire.FilterPattern, patterns) }

// KeyExact selects records with one of the given keys. See [Keys].
func KeyExact(keys ...string) SubscribeOption { return filters(wire.FilterExact, keys) }

// KeyPrefix selects records whose key starts with one of the prefixes. See [Keys].
func KeyPrefix(prefixes ...string) SubscribeOption { return filters(wire.FilterPrefix, prefixes) }

func filters(kind wire.FilterKind, values []string) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		for _, v := range values {
			f := wire.Filter{Kind: kind, Value: v}
			if err := f.Validate(); err != nil {
				s.problems = append(s.problems, err)
			}
			s.filters = append(s.filters, f)
		}
		if len(s.filters) > wire.MaxFilters {
			s.problems = append(s.problems, fmt.Errorf("%d key filters exceed the limit of %d", len(s.filters), wire.MaxFilters))
		}
	})
}

// Overflow sets the subscription's overflow [Policy].
func Overflow(p Policy) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.policy = p })
}

// QueueLimits limits the subscription's queue at each broker. Zero selects the broker's default.
func QueueLimits(records, bytes uint32) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.queueRecords, s.queueBytes = records, bytes })
}

// UntilMark ends the subscription without an error after the last record that was committed when it
// started (the high-water mark).
func UntilMark() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.untilMark = true })
}

// SkipLost continues at the earliest record and reports a [Gap] if retention or a trim has deleted the
// next records to read. By default the subscription ends with [ErrOutOfRange], also if it is [Durable].
// In a cache or a queue, a running subscription and a durable name that exists always continue.
func SkipLost() SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) { s.skipLost = true })
}

// ReceiveBuffer limits the bytes buffered for the reader. Beyond it, records queue at the broker.
// The default is [DefaultReceiveBuffer].
//
// A [Durable] subscription also lets each broker send that much ahead, but at least 32 KiB and at most
// 16 MiB. It receives no more than that amount per round trip.
func ReceiveBuffer(bytes int64) SubscribeOption {
	return subscribeOption(func(s *subscribeConfig) {
		if bytes < 1 {
			s.problems = append(s.problems, fmt.Errorf("receive buffer of %d bytes: want at least 1", bytes))
		}
		s.receiveBuffer = bytes
	})
}

// OnStatus calls f when a subscription, watch or consumer loses a broker, fails to reconnect, or
// has resumed. It also reports the error that ends a watch or mirror.
// f runs on the client's goroutines and must not block. It may call Close, of the object
// or of the client, which then returns without waiting. The object's status is not reported again.
func OnStatus(f func(Status)) StatusOption { return statusOption(f) }

// newSubscribeConfig applies the options, and then the defaults.
func newSubscribeConfig(opts []SubscribeOption) subscribeConfig {
	s := subscribeConfig{receiveBuffer: DefaultReceiveBuffer}
	for _, o := range opts {
		o.applySubscribe(&s)
	}
	if s.durable != "" && s.starts == 0 {
		s.kind = wire.StartEarliest // the broker cannot tell an omitted start from FromLatest
	}
	return s
}

func (s *subscribeConfig) check(name string, shards int) *Error {
	fail := func(format string, args ...any) *Error {
		return code.New(code.BadRequest, "subscribe "+name+": "+format, args...)
	}
	if len(s.problems) > 0 {
		return fail("%w", s.problems[0])
	}
	if s.starts > 1 {
		return fail("got %d start options: use only one", s.starts)
	}
	if s.policy > PolicyDisconnect {
		return fail("unknown overflow policy %d", s.policy)
	}
	if s.manualCommit && s.durable == "" {
		return fail("ManualCommit requires Durable")
	}
	seen := map[uint32]bool{}
	for _, shard := range s.shards {
		if seen[shard] {
			return fail("shard %d is listed twice in the request", shard)
		}
		seen[shard] = true
		if s.kind == wire.StartOffset && !s.startsAt(shard) {
			return fail("no start position for shard %d", shard)
		}
	}
	for _, shard := range s.chosen(shards) {
		if int64(shard) >= int64(shards) {
			return fail("shard %d does not exist: the log has %d shards", shard, shards)
		}
	}
	return nil
}

func (s *subscribeConfig) startsAt(shard uint32) bool {
	if s.position != nil {
		_, ok := s.position.find(shard)
		return ok
	}
	_, ok := s.offsets[shard]
	return ok
}

// chosen lists the shards to subscribe to, in order.
func (s *subscribeConfig) chosen(shards int) []uint32 {
	var out []uint32
	switch {
	case len(s.shards) > 0:
		out = slices.Clone(s.shards)
	case s.position != nil:
		for _, p := range s.position.shards {
			out = append(out, p.shard)
		}
	case s.offsets != nil:
		out = slices.Collect(maps.Keys(s.offsets))
	default:
		out = firstShards(shards)
	}
	slices.Sort(out)
	return out
}

// startTime returns the argument of [FromTime] in Unix microseconds, or 0 for any other start.
func (s *subscribeConfig) startTime() int64 {
	if s.kind != wire.StartTime {
		return 0
	}
	return int64(s.at)
}

// start is where to ask the broker to begin in a shard.
func (s *subscribeConfig) start(shard uint32) wire.Start {
	st := wire.Start{Shard: shard, Kind: s.kind, At: s.at}
	if s.position != nil {
		p, _ := s.position.find(shard)
		st.At, st.Generation = p.next, p.generation
	} else if s.kind == wire.StartOffset {
		st.At = s.offsets[shard]
	}
	return st
}
