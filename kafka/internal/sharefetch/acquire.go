// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"context"
	"slices"
	"time"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/sharesession"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// fetchVersion is the version of Fetch whose codecs every share consumer may get.
const fetchVersion = 15

// selection is the records of one partition that a response has, in the order of their arrival.
type selection struct {
	lane       *lane
	claims     []sharesession.Claim
	records    []batch.Record // one record for each claim
	appended   []int64        // append times of the records, in Unix microseconds
	size       int            // at least that of the encoded records
	compressed bool           // some are stored compressed
}

// acquire puts as many deliveries into the response as fit, and returns the rest to their groups. It reports
// whether the response is empty because a last attempt waits for the member to finish other records.
func (h *Handler) acquire(ctx context.Context, x *exchange, got *deliveries) (blocked bool) {
	h.noteEnds(x)
	left := allowance{maxRecords: got.maxRecords, bytes: got.maxBytes, ahead: h.session.HasRecordsAhead(), limit: sharesession.Unthrottled}
	unthrottled := h.throttle.order(got)
	selected := map[sharesession.Partition]*selection{}
	for i := range got.arrivals {
		a := &got.arrivals[i]
		name := a.partition()
		// A member that has gone, or that gets an error for the partition, would not see the records.
		if p := x.byName[name]; ctx.Err() != nil || (p != nil && p.fetchErr != nil) || !a.lane.serves(a.Shard) || left.spent() {
			continue
		}
		decoded, err := decode(a)
		if err != nil { // a native producer compressed it wrongly, so no retry can read it
			a.lane.Return(&a.Delivery, 0, wire.SettleReject, "the message cannot be decompressed: its producer sent invalid data")
			a.kept = len(a.Offsets)
			continue
		}
		n, size := left.take(a, decoded)
		if n == 0 {
			continue
		}
		a.kept = n
		if selected[name] == nil {
			selected[name] = &selection{lane: a.lane}
		}
		selected[name].add(a, decoded[:n], size)
	}
	// A shard puts each release in front, so this keeps the order of its messages.
	for _, a := range slices.Backward(got.arrivals) {
		a.lane.Return(&a.Delivery, a.kept, wire.SettleRelease, "")
	}
	if len(got.grants) > 0 {
		h.throttle.note(&left, unthrottled)
	}
	for name, s := range selected {
		s.sort()
		s.claims[0].Isolated = left.limit == sharesession.Isolated
		p := x.part(name)
		p.acquired = h.session.Acquire(name, s.claims)
		p.records = h.encode(s)
		h.acquired = time.Now()
	}
	return left.blocked
}

// allowance is what a response may still take.
type allowance struct {
	maxRecords int
	bytes      int
	ahead      bool // see [sharesession.Session.HasRecordsAhead]

	taken   int  // records in the response
	limit   int  // the lowest [sharesession.ResponseLimit] among them
	closed  bool // a record did not fit, and a later one must not overtake it
	blocked bool // the first record is a last attempt, and the member has records ahead of it
}

func (left *allowance) spent() bool {
	return left.closed || left.taken >= min(left.maxRecords, left.limit)
}

// take returns how many of a delivery's first records fit, and their size.
func (left *allowance) take(a *arrival, all []batch.Record) (n, size int) {
	for ; n < len(all) && !left.spent(); n++ {
		one, limit := records.MaxSize(&all[n]), a.responseLimit(n, left.maxRecords)
		first := left.taken == 0
		left.blocked = first && limit == sharesession.Isolated && left.ahead
		// The first record of a response has no limit of size, or a large one would never be delivered.
		left.closed = left.blocked || (!first && (one > left.bytes || left.taken >= limit))
		if left.closed {
			break
		}
		left.taken++
		left.limit = min(left.limit, limit)
		left.bytes -= one
		size += one
	}
	return n, size
}

// decode returns the records of a delivery, which refer to its bytes.
func decode(a *arrival) ([]batch.Record, error) {
	var source records.Source
	if a.Slice {
		var r batch.SliceReader
		r.Reset(a.Batch)
		source = &r
	} else {
		source = batch.Batch(a.Batch).Records()
	}
	decoded := make([]batch.Record, len(a.Offsets))
	for i := range decoded {
		if _, err := source.Next(&decoded[i]); err != nil {
			return nil, err
		}
		decoded[i].Headers = slices.Clone(decoded[i].Headers) // the reader reuses the slice
	}
	return decoded, nil
}

// add appends the first records of a delivery.
func (s *selection) add(a *arrival, decoded []batch.Record, size int) {
	c := sharesession.Claim{
		Lane: a.lane.id, Generation: a.Generation, Resets: a.Resets,
		Expires: time.Now().Add(a.lane.AckWait),
	}
	s.claims = slices.Grow(s.claims, len(decoded))
	for i := range decoded {
		c.Offset = a.Offsets[i]
		c.HandOut = a.HandOut + uint64(i)
		c.Attempt = a.Attempt(i)
		s.claims = append(s.claims, c)
		s.appended = append(s.appended, a.Appended)
	}
	s.records = append(s.records, decoded...)
	s.size += size
	s.compressed = s.compressed || a.Compressed
}

// sort puts the selection into [sharesession.Order].
func (s *selection) sort() {
	order := sharesession.Order(s.claims)
	if len(order) == len(s.claims) && slices.IsSorted(order) {
		return
	}
	s.claims = permute(s.claims, order)
	s.records = permute(s.records, order)
	s.appended = permute(s.appended, order)
}

func permute[T any](all []T, order []int) []T {
	out := make([]T, len(order))
	for i, from := range order {
		out[i] = all[from]
	}
	return out
}

// encode returns a sorted selection as Kafka batches.
func (h *Handler) encode(s *selection) []byte {
	const batchHeader = 64
	t := s.lane.topic
	offsets := make([]uint64, len(s.claims))
	for i := range offsets {
		offsets[i] = s.claims[i].Offset
	}
	out := make([]byte, 0, batchHeader+s.size)
	for from, to := 0, 0; from < len(offsets); from = to {
		// With the timestamp type LogAppendTime, a Kafka batch has one time for all records.
		for to < len(offsets) && (!t.AppendTimestamps || s.appended[to] == s.appended[from]) {
			to++
		}
		start := len(out)
		out, _, _ = records.Append(out, &records.Listed{Records: s.records[from:to], Offsets: offsets[from:to]}, 0) // a list cannot fail
		if t.AppendTimestamps {
			millis, slack := s.appended[from]/1000, protocol.RequestTimeout.Milliseconds()
			records.MarkAppendTime(out[start:], millis-slack, millis+slack)
		}
	}
	choice := topicconfig.CompressionOf(t.Log).Choose(h.codecs|codec.OfClientID(h.user.ClientID), fetchVersion)
	if s.compressed {
		return h.compressor.Compress(out, choice.Compressed, choice.Level)
	}
	return h.compressor.Compress(out, choice.Plain, choice.Level)
}
