// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// scan is one shard's part of a [search]. A position lies between records: it is the next offset to
// read in the order "oldest", and the offset after that in the order "newest".
type scan struct {
	search *search
	client.Offsets

	start, reached uint64   // positions
	pending        []uint64 // the position before each match that is not in the page
	matches        []match
	matchBytes     int
	last           rank // rank of the record nearest to reached
	records, bytes int  // read so far
	// restricted is true if the credential may read only some keys, so that the broker must filter.
	restricted bool
}

// resolve returns the position at which a search from the given start begins.
func (sc *scan) resolve(ctx context.Context, from control.Start) (at uint64, err error) {
	switch from.Kind {
	case control.StartEarliest:
		return sc.Earliest, nil
	case control.StartLatest:
		return sc.Latest, nil
	case control.StartAtOffset:
		if sc.search.newest && from.Offset < sc.Latest {
			return from.Offset + 1, nil
		}
		return from.Offset, nil
	case control.StartAtTime:
	}
	at = sc.Latest
	if sc.Earliest < sc.Latest {
		err = sc.read(ctx, client.FromTime(from.Time), func(r *client.Record) bool {
			at = min(r.Offset, at)
			return false
		})
	}
	return at, err
}

// read passes the shard's records to f until it returns false. The gateway applies the key filters
// if it may, because it cannot bound what a broker reads between two matches.
func (sc *scan) read(ctx context.Context, start client.SubscribeOption, f func(*client.Record) bool) error {
	s := sc.search
	opts := []client.SubscribeOption{
		start, client.Shards(sc.Shard), client.UntilMark(), client.SkipLost(),
		client.Overflow(client.PolicyCatchUp), client.ReceiveBuffer(readerBuffer),
	}
	if sc.restricted {
		opts = append(opts, client.KeyExact(s.Keys...), client.KeyPrefix(s.Prefixes...), client.Keys(s.Patterns...))
	}
	sub, err := s.client.Subscribe(ctx, s.log, opts...)
	if errors.Is(err, code.PermissionDenied) && !sc.restricted && len(s.filters) > 0 {
		sc.restricted = true
		return sc.read(ctx, start, f)
	}
	if err != nil {
		return err
	}
	defer sub.Close()
	for r, err := range sub.Records(ctx) {
		if err != nil || !f(&r) {
			return err
		}
	}
	return nil
}

// run scans the shard and offers its matches. It always advances, even if its share is tiny.
func (sc *scan) run(ctx context.Context) (err error) {
	sc.reached, sc.last = sc.start, rank{time: math.MinInt64}
	end, step := sc.end(), sc.forward
	if sc.search.newest {
		step = sc.backward
	}
	for err == nil && sc.reached != end && (sc.reached == sc.start || !sc.done()) {
		err = step(ctx)
	}
	horizon := sc.last
	if sc.reached == end {
		horizon = rank{time: math.MaxInt64}
	}
	sc.search.offer(sc.matches, horizon)
	sc.matches = nil
	return err
}

// end returns the position at which the shard has been searched completely.
func (sc *scan) end() uint64 {
	if sc.search.newest {
		return sc.Earliest
	}
	return sc.Latest
}

// between counts the offsets between two positions, in either order, that are in no hole.
func (sc *scan) between(a, b uint64) uint64 {
	return sc.search.holes.Records(sc.Offsets, min(a, b), max(a, b))
}

// rewind returns the position that is n offsets before end, or else the earliest. Holes do not count:
// crossing one window by window could take tens of thousands of reads.
func (sc *scan) rewind(end, n uint64) uint64 {
	low, high := sc.Earliest, end
	for low < high {
		middle := low + (high-low)/2
		if sc.between(middle, end) > n {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

func (sc *scan) full() bool {
	return len(sc.matches) >= sc.search.Limit || sc.matchBytes >= maxPageBytes
}

func (sc *scan) done() bool {
	s := sc.search
	return sc.full() || sc.records >= s.records || sc.bytes >= s.bytes ||
		(sc.records >= s.Limit && time.Now().After(s.deadline))
}

// examine counts a record, and returns it as a match if the search selects it.
func (sc *scan) examine(r *client.Record) (m match, ok bool) {
	m = match{rank: rank{r.AppendTime.UnixMicro(), r.Shard, int64(r.Offset)}, size: sizeOf(r.Key, r.Value, r.Headers), from: sc}
	if sc.search.newest {
		m.time, m.offset = -m.time, -m.offset
	}
	sc.records, sc.bytes = sc.records+1, sc.bytes+m.size
	if ok = sc.search.selects(r); ok {
		m.record = viewRecord(r)
	}
	return m, ok
}

// pass moves the scan past a record. Ranks never fall within a shard, even if append times do.
func (sc *scan) pass(r rank) {
	r.time = max(r.time, sc.last.time)
	sc.last = r
}

// keep adds a match, which the given position precedes.
func (sc *scan) keep(m match, position uint64) {
	sc.pass(m.rank)
	m.rank = sc.last
	sc.matches, sc.pending, sc.matchBytes = append(sc.matches, m), append(sc.pending, position), sc.matchBytes+m.size
}

func (sc *scan) forward(ctx context.Context) error {
	from := sc.reached
	sc.reached = sc.Latest
	return sc.read(ctx, client.FromOffset(sc.Shard, from), func(r *client.Record) bool {
		if r.Offset >= sc.Latest {
			return false
		}
		if m, ok := sc.examine(r); ok {
			sc.keep(m, r.Offset)
		} else {
			sc.pass(m.rank)
		}
		if sc.done() {
			sc.reached = r.Offset + 1
			return false
		}
		return true
	})
}

// backward reads the window of offsets that precedes the position. Brokers read only forwards, so
// the windows start at one page and grow while the shard's share lasts.
func (sc *scan) backward(ctx context.Context) error {
	s, end := sc.search, sc.reached
	window := uint64(min(s.Limit, s.records))
	grown := max(3*sc.between(end, sc.start), 1)
	if sc.records > 0 {
		affordable := min(s.records-sc.records, (s.bytes-sc.bytes)/(sc.bytes/sc.records+1))
		window = min(grown, uint64(max(affordable, 1)))
	} else if end < sc.start {
		window = grown // only removed records so far
	}
	from := sc.rewind(end, window)
	var found []match // the window's last page of matches
	var first *rank
	size, complete := 0, true
	err := sc.read(ctx, client.FromOffset(sc.Shard, from), func(r *client.Record) bool {
		if r.Offset >= end {
			return false
		}
		m, ok := sc.examine(r)
		if first == nil {
			first = new(m.rank)
		}
		if ok {
			found, size = append(found, m), size+m.size
			for len(found) > s.Limit || size-found[0].size >= maxPageBytes {
				size -= found[0].size
				found[0] = match{}
				found, complete = found[1:], false
			}
		}
		return r.Offset+1 < end
	})
	for _, m := range slices.Backward(found) {
		sc.keep(m, m.record.Offset+1)
	}
	if sc.reached = from; !complete {
		sc.reached = found[0].record.Offset
	} else if first != nil {
		sc.pass(*first)
	}
	return err
}
