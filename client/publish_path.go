// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/order"
	"margay.dev/client/internal/routing"
	"margay.dev/client/internal/wave"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// bulkBatch is the size above which a batch prefers the bulk connection.
	bulkBatch = 64 << 10
	// soloBatches is how many batches an overloaded or unresponsive shard sends on a lane of its own.
	soloBatches = 64
)

// brokers holds what the shards of one route share on each connection.
type brokers struct {
	mu  sync.Mutex
	all map[*link.Conn]*broker
}

// broker holds the shared lane of the shards that use one connection.
type broker struct {
	users  int           // guarded by brokers.mu
	gate   chan struct{} // guards shared, and is held while it is opened
	shared *sharedLane
}

// acquire returns the state for a connection. The caller must release it.
func (b *brokers) acquire(conn *link.Conn) *broker {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all == nil {
		b.all = map[*link.Conn]*broker{}
	}
	if b.all[conn] == nil {
		b.all[conn] = &broker{gate: make(chan struct{}, 1)}
	}
	b.all[conn].users++
	return b.all[conn]
}

func (b *brokers) release(conn *link.Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all[conn].users--; b.all[conn].users == 0 {
		delete(b.all, conn)
	}
}

// sharedLane carries the batches of several shards to one broker, so that they share writes and packets
// in both directions. It has a [sender] and a reader, and ends when it fails or its last stream leaves.
type sharedLane struct {
	waves
	conn  *link.Conn
	lane  *session.Lane
	ended chan struct{} // closed when the reader has returned

	mu      sync.Mutex
	streams map[*publishStream]struct{} // nil once the lane has ended
	last    uint64                      // correlation id
	pending map[uint64]sharedRequest
}

// sharedRequest identifies a request whose response is outstanding.
type sharedRequest struct {
	stream *publishStream
	ticket uint64
	batch  wave.Batch
}

// openShared is like [openLeaderLane], but attaches s to the shared lane of the target's broker.
func (s *publishStream) openShared(ctx context.Context, target *routing.Target) (*leaderLane, error) {
	ctx, cancel := target.Context(ctx)
	defer cancel()
	all := &s.l.r.brokers
	var conn *link.Conn
	var shared *sharedLane
	err := target.Open(ctx, link.Publishing, func(offered *link.Conn) (err error) {
		conn = offered
		if shared, err = all.acquire(conn).attach(ctx, conn, s); err != nil {
			all.release(conn)
		}
		return openError(err)
	})
	if err != nil {
		return nil, err
	}
	s.shared = shared
	stop := target.OnMove(func(uint32) { s.fail(routing.LeaderChanged()) })
	return &leaderLane{target: target, conn: conn, class: link.Publishing, unbind: sync.OnceFunc(func() {
		stop()
		shared.detach(s)
		all.release(conn)
	})}, nil
}

// attach adds s to the broker's shared lane, which it opens if necessary.
func (b *broker) attach(ctx context.Context, conn *link.Conn, s *publishStream) (*sharedLane, error) {
	select {
	case b.gate <- struct{}{}:
		defer func() { <-b.gate }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if b.shared != nil && b.shared.add(s) {
		return b.shared, nil
	}
	lane, err := conn.OpenLane(ctx, link.Publishing)
	if err != nil {
		return nil, err
	}
	lane.SetGather(true) // the shards close their producers at about the same time
	t := &sharedLane{
		wake: make(chan struct{}, 1), timer: time.NewTimer(time.Hour), conn: conn, lane: lane, ended: make(chan struct{}),
		streams: map[*publishStream]struct{}{s: {}}, pending: map[uint64]sharedRequest{},
	}
	b.shared = t
	s.l.p.wg.Go((&sender{sharedLane: t, compression: s.l.p.cfg.compression}).run)
	s.l.p.wg.Go(func() {
		defer close(t.ended)
		defer context.AfterFunc(s.l.p.ctx, func() { lane.Reset(code.Cancelled) })()
		t.end(t.read())
	})
	return t, nil
}

// add adds a stream, unless the lane has ended.
func (t *sharedLane) add(s *publishStream) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.streams != nil {
		t.streams[s] = struct{}{}
	}
	return t.streams != nil
}

// detach removes a stream. The responses to its requests are dropped.
func (t *sharedLane) detach(s *publishStream) {
	t.mu.Lock()
	delete(t.streams, s)
	for corr, r := range t.pending {
		if r.stream == s {
			delete(t.pending, corr)
			t.gate.Ended(&s.rider.shard, r.batch)
		}
	}
	t.review(time.Now())
	unused := len(t.streams) == 0
	if unused {
		t.streams = nil
	}
	t.mu.Unlock()
	if unused {
		t.lane.Reset(code.Cancelled)
	}
}

// end fails all streams.
func (t *sharedLane) end(err error) {
	t.mu.Lock()
	streams := t.streams
	t.streams = nil
	t.mu.Unlock()
	for s := range streams {
		s.fail(err)
	}
	t.lane.Reset(code.Cancelled)
}

// register returns the correlation id for a stream's request.
func (t *sharedLane) register(s *publishStream, ticket uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := sharedRequest{stream: s, ticket: ticket}
	if ticket == s.rider.ticket {
		r.batch = t.gate.Add(&s.rider.shard, s.rider.records)
	}
	t.last++
	t.pending[t.last] = r
	return t.last
}

// answered notes a request's final response. The caller holds mu.
func (t *sharedLane) answered(h wire.Header, r sharedRequest) {
	delete(t.pending, h.Corr)
	now := time.Now()
	if h.Type == wire.TypePublished {
		t.gate.Stored(&r.stream.rider.shard, r.batch, now)
	} else {
		t.gate.Ended(&r.stream.rider.shard, r.batch)
	}
	t.review(now)
}

// read passes each response to its stream, and returns the error that ends the lane.
func (t *sharedLane) read() error {
	var buf []byte
	for {
		h, body, err := frames.Read(t.lane, buf)
		if err != nil {
			return err
		}
		buf = body
		if h.Corr == 0 && h.Type == wire.TypeError {
			return frames.Error(body)
		}
		t.mu.Lock()
		r, ok := t.pending[h.Corr]
		if ok && h.Type != wire.TypeWaiting {
			t.answered(h, r)
		}
		known := h.Corr != 0 && h.Corr <= t.last
		t.mu.Unlock()
		if !known {
			return code.New(code.Protocol, "publish lane: response to unknown request %d", h.Corr)
		}
		if !ok || r.stream.failed() {
			continue
		}
		h.Corr = r.ticket
		if err := r.stream.handle(h, body); err != nil {
			r.stream.fail(err)
		}
	}
}

// countSolo counts batches on the shard's own lane, and returns the shard to the shared lane after the last.
// The move waits for the outstanding responses, which keeps the order.
func (s *publishStream) countSolo(batches int) {
	if !s.forwarded && len(s.l.r.lanes) > 1 && s.l.solo.Add(-int32(batches)) <= 0 {
		s.superseded.Store(true)
	}
}

// leaveShared gives the shard a lane of its own for its next batches.
func (s *publishStream) leaveShared() {
	if s.shared != nil {
		s.l.solo.Store(soloBatches)
		s.superseded.Store(true)
	}
}

// Publishes begin on the connection that all classes share. A broker without memory budget stops reading
// them, and enough unread bytes would stall that connection's other lanes. A shard therefore moves to a
// second connection for a batch above bulkBatch, or when the shared one has too many bytes unanswered:
//
//  1. The stream dials the bulk connection, and briefly holds its next batch. If the dial fails or is slow,
//     for example at a quota, the shard continues within the shared connection's limit. After a failure, no
//     stream of that connection holds a batch until a dial has succeeded.
//  2. Once the dial has succeeded, the stream is superseded. It sends no further batch.
//  3. When no response is outstanding, run closes the stream. No batch can then overtake an earlier one,
//     and none needs a resend.
//  4. run opens a new stream, on the bulk connection if that still exists.
//
// A failure at any step is an ordinary loss of the stream.
//
// The other shards of that broker follow with their next batch, so that one connection has all publishes.
// Bulk keeps a thin link's queue full. A lone packet of another connection is often dropped there, and
// may be resent only after seconds.

// reservePoll is how often a lane checks whether its blocked batch may be sent.
const reservePoll = 5 * time.Millisecond

// bulkMove is a stream's state on the shared connection. On any other, it stays empty.
type bulkMove struct {
	dialing atomic.Bool // step 1 is running, or has succeeded

	// Under lane.mu.
	reserved  []reservation // batches that await a response, oldest first
	blocked   bool          // the next batch waits for the bulk connection, or for space on this one
	holdUntil time.Time     // the end of the wait for the bulk connection; zero before it begins
}

// reservation is a batch's part of the connection's unanswered bytes.
type reservation struct {
	ticket uint64
	size   int64
}

// reserve reports whether the connection takes a batch now. After a success, the caller must call
// [publishStream.assign] or [publishStream.unreserve]. The caller holds the lane's mu.
func (s *publishStream) reserve(size int64, now time.Time) bool {
	if !s.conn.Shared() {
		return true
	}
	wantsBulk := size > bulkBatch || s.conn.HasBulk()
	held := wantsBulk && s.awaitsBulk(now)
	s.move.blocked = held || !s.conn.ReservePublish(size)
	if wantsBulk || s.move.blocked {
		s.dialBulk()
	}
	return !s.move.blocked
}

// awaitsBulk reports whether the stream still holds its batches for step 1. It does so only once, so that
// a shard without a bulk connection keeps its rate. The caller holds the lane's mu.
func (s *publishStream) awaitsBulk(now time.Time) bool {
	m := &s.move
	if m.holdUntil.IsZero() {
		waits := s.conn.Waits()
		m.holdUntil = now.Add(waits.Plus(waits.Patience()))
	}
	return now.Before(m.holdUntil) && !s.conn.BulkFailed()
}

// unreserve returns the reservation of a batch that is not sent after all.
func (s *publishStream) unreserve(size int64) {
	if s.conn.Shared() {
		s.conn.ReleasePublish(size)
	}
}

// assign keeps a reservation until the ticket's response. The caller holds the lane's mu.
func (s *publishStream) assign(ticket uint64, size int64) {
	if s.conn.Shared() {
		s.move.reserved = append(s.move.reserved, reservation{ticket, size})
	}
}

// release returns the reservation of an answered batch. The caller holds the lane's mu.
func (s *publishStream) release(ticket uint64) {
	m := &s.move
	if i := slices.IndexFunc(m.reserved, func(r reservation) bool { return r.ticket == ticket }); i >= 0 {
		s.conn.ReleasePublish(m.reserved[i].size)
		m.reserved = order.Without(m.reserved, i)
	}
}

// releaseAll returns the reservations of a stream that has ended. The caller holds the lane's mu.
func (s *publishStream) releaseAll() {
	for _, r := range s.move.reserved {
		s.conn.ReleasePublish(r.size)
	}
	s.move.reserved = nil
}

// dialBulk starts step 1 for a stream on the shared connection. Only the writer calls it.
func (s *publishStream) dialBulk() {
	if s.move.dialing.Swap(true) {
		return
	}
	ctx, cancel := context.WithTimeout(s.l.p.ctx, s.conn.Waits().Timeout())
	// The dial outlasts the stream, which may end first to leave a shared lane.
	s.l.p.c.router.DialBulk(ctx, s.target, s.conn, func(connected bool) {
		defer cancel()
		if !connected {
			<-ctx.Done() // a refused credential fails at once, and every batch would dial again
			s.move.dialing.Store(false)
			return
		}
		s.superseded.Store(true)
		wait.Signal(s.l.wake)
	})
}

const (
	// directPatience is how long a publisher dials a leader before it also tries to reach it through
	// other brokers.
	directPatience = time.Second
	// detourPause is the pause between two rounds of such attempts.
	detourPause = 500 * time.Millisecond
)

// openFunc opens a direct lane to the leader of the target's only shard.
type openFunc func(context.Context, *routing.Target) (*leaderLane, error)

// openSolo opens a lane that no other shard uses.
func openSolo(ctx context.Context, target *routing.Target) (*leaderLane, error) {
	return openLeaderLane(ctx, target, link.Publishing)
}

// openPublishLane opens a lane to the leader of the target's only shard. If the leader does not
// respond but another broker reaches it, the lane leads through that broker.
func openPublishLane(ctx context.Context, target *routing.Target, log batch.LogID, openDirect openFunc) (*leaderLane, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	found := make(chan *leaderLane, 1)
	search := time.AfterFunc(target.Waits().Plus(directPatience), func() {
		var attempts link.Attempts
		detour := openDetour(ctx, target, log, &attempts)
		for detour == nil && wait.Sleep(ctx, detourPause) {
			detour = openDetour(ctx, target, log, &attempts)
		}
		found <- detour
		cancel()
	})
	direct, err := openDirect(ctx, target)
	if search.Stop() {
		return direct, err
	}
	cancel()
	if detour := <-found; detour != nil {
		if err != nil {
			return detour, nil
		}
		detour.close()
	}
	return direct, err
}

// openDetour returns a lane through a broker that reaches the target, or nil if there is none. It
// checks that first, because a batch sent towards a dead leader would have an unknown outcome.
func openDetour(ctx context.Context, target *routing.Target, log batch.LogID, attempts *link.Attempts) *leaderLane {
	for _, via := range target.Detours() {
		ctx, done := attempts.Next(ctx, target.Waits())
		l, err := openLeaderLane(ctx, via, link.Forwarding)
		if err == nil {
			err = l.handshake(ctx, func() error {
				err := ask(l.lane, probeOf(log, target.Shards[0]), &wire.ProducerLast{})
				if e := code.From(err); e != nil && e.Class == Fatal && !connectionFault(e) {
					return nil // the leader has responded, and the publish gets the same error
				}
				return err
			})
		}
		done()
		if err == nil {
			return l
		}
	}
	return nil
}

// probeOf returns a request that changes nothing, needs only a publisher's grant, and succeeds only
// if the shard is served.
func probeOf(log batch.LogID, shard uint32) *wire.ProducerState {
	return &wire.ProducerState{Log: log, Shard: shard, Producer: 1}
}

// askAsPublisher makes one attempt at a request on the path that publishes take.
func (c *Client) askAsPublisher(ctx context.Context, log batch.LogID, shard uint32, f, response wire.Frame) *Error {
	target, _ := c.router.Resolve(ctx, log, shard)
	l, err := openPublishLane(ctx, target, log, openSolo)
	if err != nil {
		return target.Failed(err)
	}
	defer l.close()
	if err = l.handshake(ctx, func() error { return ask(l.lane, f, response) }); err != nil && ctx.Err() != nil {
		return ended(ctx, Refused, "%s", f.Type())
	}
	return code.From(err)
}
