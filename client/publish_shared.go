// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"maps"
	"sync"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/client/internal/window"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// A shard leaves the shared lane after a batch above bulkBatch, which is cheaper to write in
	// place and would delay the other shards. It returns after soloBatches consecutive batches of at
	// most joinBelow.
	bulkBatch   = 64 << 10
	soloBatches = 64
)

// brokers holds what the shards of one route share on each connection.
type brokers struct {
	mu  sync.Mutex
	all map[*link.Conn]*broker
}

// broker is the window and the shared lane of the shards that use one connection.
type broker struct {
	window window.Window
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

// sharedLane carries the small batches of several shards to one broker, so that they share writes
// and packets in both directions. It ends when it fails or its last stream leaves.
type sharedLane struct {
	lane *session.Lane

	mu      sync.Mutex
	streams map[*publishStream]struct{} // nil once the lane has ended
	last    uint64                      // correlation id
	pending map[uint64]sharedRequest
	drained chan struct{} // closed when a full queue has emptied; nil if no stream waits
}

// sharedRequest identifies a request whose response is outstanding.
type sharedRequest struct {
	stream *publishStream
	ticket uint64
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
	t := &sharedLane{lane: lane, streams: map[*publishStream]struct{}{s: {}}, pending: map[uint64]sharedRequest{}}
	b.shared = t
	s.l.p.wg.Go(func() {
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
	maps.DeleteFunc(t.pending, func(_ uint64, r sharedRequest) bool { return r.stream == s })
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
	// Only requests that overlap with those of other shards can share a write.
	previous, waits := t.pending[t.last]
	t.lane.SetGather(waits && previous.stream != s)
	t.last++
	t.pending[t.last] = sharedRequest{s, ticket}
	return t.last
}

// send queues whole frames. If the queue is full, it waits until the queue is empty or s fails. The
// lane's write timeout bounds that wait.
func (t *sharedLane) send(s *publishStream, parts ...[]byte) error {
	for {
		if err := t.lane.Send(parts...); !errors.Is(err, session.ErrLaneFull) {
			return err
		}
		t.mu.Lock()
		if t.drained == nil {
			t.drained = make(chan struct{})
		}
		drained := t.drained
		t.mu.Unlock()
		if t.lane.HoldsAtMost(0, t.wakeSenders) {
			continue
		}
		select {
		case <-drained:
		case <-s.down:
			return errLaneEnded
		}
	}
}

func (t *sharedLane) wakeSenders() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.drained != nil {
		close(t.drained)
		t.drained = nil
	}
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
		if h.Type != wire.TypeWaiting {
			delete(t.pending, h.Corr)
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

// choosePath moves the lane off or onto the shared lane, according to the size of a batch just sent.
// The move waits for the outstanding responses, which keeps the order.
func (s *publishStream) choosePath(size int) {
	l := s.l
	switch {
	case s.shared != nil && size > bulkBatch:
		s.leaveShared()
	case s.shared != nil || s.forwarded || len(l.r.lanes) == 1:
	case size > joinBelow:
		l.solo.Store(soloBatches)
	case l.solo.Add(-1) == 0:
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
