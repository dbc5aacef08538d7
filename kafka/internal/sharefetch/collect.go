// SPDX-License-Identifier: Apache-2.0

package sharefetch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/sharesession"
)

const (
	// maxFetchBytes limits a response before compression, apart from its first record.
	maxFetchBytes = 8 << 20
	// scarceFetchBytes replaces maxFetchBytes while the server's [memory.Fetch] is exhausted.
	scarceFetchBytes = 256 << 10

	// A shard does not report that it has no more messages. A fetch that has some therefore responds after a
	// pause of linger, or maxLinger after the first.
	linger    = 2 * time.Millisecond
	maxLinger = 10 * time.Millisecond
	// leastWait applies even to a fetch that asks for less. Deliveries follow the credit, so that one would
	// never get any.
	leastWait = 50 * time.Millisecond
	// busyWait limits the wait if the member has more to do: its acknowledgements queue behind its fetch, and
	// the results of earlier ones are in the response.
	busyWait = 100 * time.Millisecond
	// A key's next record and a last attempt follow such an acknowledgement, so busyWait would limit them to ten a
	// second. The wait then starts at orderedWait, and grows with the age of the member's records.
	orderedWait = 5 * time.Millisecond

	// maxRegrants limits how often a fetch passes unused credit on. Each time adds a linger.
	maxRegrants = 3
)

// deliveries holds what the lanes have delivered for one fetch. It may exceed the fetch's limits.
type deliveries struct {
	arrivals             []arrival
	maxRecords, maxBytes int
	records, bytes       int // totals of the arrivals
	memory               *memory.Fetch
	grants               []grant // one for each lane with credit, by rank
	throttled            bool    // see [throttle.perShard]
}

// grant is a lane's credit in one fetch.
type grant struct {
	lane           *lane
	held           int // claims of the lane, including the deliveries of this fetch
	records, bytes int // credit that the lane has not used yet
}

// set replaces the lane's remaining credit.
func (g *grant) set(records, bytes int) {
	g.records, g.bytes = records, bytes
	g.lane.Grant(g.held+records, bytes)
}

type arrival struct {
	lane *lane
	rank int // the lane's position in this fetch; a surplus is taken from the last ones
	kept int // how many of its first records are not to be released
	link.Delivery
}

func (a *arrival) partition() sharesession.Partition { return a.lane.partition(a.Shard) }

// responseLimit returns the [sharesession.ResponseLimit] of the record with an index.
func (a *arrival) responseLimit(index, maxRecords int) int {
	return sharesession.ResponseLimit(a.Attempt(index), a.lane.maxAttempts, maxRecords)
}

func (got *deliveries) reached() bool {
	return got.records >= got.maxRecords || got.bytes >= got.maxBytes
}

// full reports whether a wait cannot improve the response. It can until the first lane has delivered, or a
// topic that always responds sooner would starve the others. A throttled record may come from any shard.
func (got *deliveries) full() bool {
	return got.reached() && !got.throttled && slices.ContainsFunc(got.arrivals, func(a arrival) bool { return a.rank == 0 })
}

// take adds the lanes' new deliveries, and reports whether there were any.
func (got *deliveries) take() bool {
	before := len(got.arrivals)
	for rank := range got.grants {
		g := &got.grants[rank]
		for _, d := range g.lane.Take() {
			got.arrivals = append(got.arrivals, arrival{lane: g.lane, rank: rank, Delivery: d})
			got.records += len(d.Offsets)
			got.bytes += len(d.Batch)
			got.memory.Add(len(d.Batch))
			g.held += len(d.Offsets)
			g.records -= len(d.Offsets)
			g.bytes -= len(d.Batch)
			g.lane.delivered[d.Shard] = true
		}
	}
	return len(got.arrivals) > before
}

// regrant divides what the response still lacks among the lanes that have used their credit, and reports whether
// there are any. The other lanes have paused, so their topics have no more.
func (got *deliveries) regrant() bool {
	if got.reached() || got.throttled {
		return false
	}
	var busy []*grant
	for i := range got.grants {
		if g := &got.grants[i]; g.records <= 0 || g.bytes <= 0 {
			busy = append(busy, g)
		}
	}
	for i, g := range busy {
		g.set(sharesession.Share(got.maxRecords-got.records, i, len(busy)), sharesession.Share(got.maxBytes-got.bytes, i, len(busy)))
	}
	return len(busy) > 0
}

func (got *deliveries) free() { got.memory.Add(-got.bytes) }

// collect gives the lanes credit until the fetch is full or due.
func (h *Handler) collect(ctx context.Context, x *exchange) *deliveries {
	held, total := h.session.Held()
	got := &deliveries{
		maxRecords: min(x.maxRecords, sharesession.MaxClaims-total), maxBytes: min(max(x.maxBytes, 1), maxFetchBytes),
		memory: h.FetchBytes, throttled: h.throttle.perShard > 0,
	}
	if h.FetchBytes.Exhausted() {
		got.maxBytes = min(got.maxBytes, scarceFetchBytes)
	}
	var open []*lane
	isolates := h.session.Isolates()
	if got.maxRecords > 0 && !isolates {
		open = h.rotateLanes()
	}
	for i, l := range open {
		g := grant{lane: l, held: held[l.id]}
		g.set(h.throttle.credit(l, sharesession.Share(got.maxRecords, i, len(open))), sharesession.Share(got.maxBytes, i, len(open)))
		got.grants = append(got.grants, g)
	}

	patience := min(max(x.maxWait, leastWait), checkEvery)
	if total > 0 || x.Acknowledges || x.failed {
		patience = min(patience, busyWait)
	}
	if isolates || (!x.Acknowledges && slices.ContainsFunc(open, func(l *lane) bool { return l.ordered && held[l.id] > 0 })) {
		patience = min(patience, h.acknowledgementWait())
	}
	h.await(ctx, x, got, time.Now().Add(patience))

	for _, l := range open {
		l.Stop()
	}
	got.take()
	slices.SortStableFunc(got.arrivals, func(a, b arrival) int { return cmp.Compare(a.rank, b.rank) })
	return got
}

// acknowledgementWait returns how long a fetch waits if its records depend on the member's next acknowledgement.
func (h *Handler) acknowledgementWait() time.Duration {
	return min(max(time.Since(h.acquired), orderedWait), busyWait)
}

// rotateLanes returns the lanes that may get credit. Another one is first each time, and so has its records
// kept if there is a surplus.
func (h *Handler) rotateLanes() []*lane {
	if len(h.lanes) > 1 {
		h.lanes = slices.Concat(h.lanes[1:], h.lanes[:1])
	}
	return slices.DeleteFunc(slices.Clone(h.lanes), func(l *lane) bool { return l.retired })
}

func (h *Handler) await(ctx context.Context, x *exchange, got *deliveries, deadline time.Time) {
	due := time.NewTimer(time.Until(deadline))
	defer due.Stop()
	for regrants := 0; ; {
		select {
		case <-h.wake:
		case <-due.C:
			if regrants == maxRegrants || !got.regrant() {
				return
			}
			regrants++
			deadline = time.Now().Add(maxLinger)
			due.Reset(linger)
			continue
		case <-ctx.Done():
			return
		}
		first, failed := got.records == 0, x.failed
		h.noteEnds(x)
		arrived := got.take()
		if (arrived && got.full()) || x.failed != failed {
			return
		}
		if !arrived {
			continue
		}
		if first {
			deadline = time.Now().Add(maxLinger)
		}
		due.Reset(min(linger, time.Until(deadline)))
	}
}
