// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// clusterRetryCap is lower than [backoff.Cap] so that work resumes promptly after an election.
	clusterRetryCap = 200 * time.Millisecond
	// takeoverRetryCap must be several times the length of a slow commit. Each attempt takes the name from
	// the commits in flight, so with shorter pauses none of them would end.
	takeoverRetryCap = 5 * time.Second
	// lookupPatience is how long the first attempt of a lookup waits before another broker is
	// tried. Each further attempt waits that much longer.
	lookupPatience = 500 * time.Millisecond
)

// caller sends idempotent requests and retries them. Concurrent requests share one lane per broker.
type caller struct {
	client *Client
	wg     sync.WaitGroup
	// combinesGets is set for the caller of the getters. They return their response bodies to a pool, and
	// use [caller.call] only for a value that the broker has withheld.
	combinesGets bool

	mu    sync.Mutex
	lanes map[laneKey]*laneEntry
}

// laneKey identifies a request lane to a broker.
type laneKey struct {
	address string
	kind    laneKind
}

type laneKind uint8

const (
	sharedRequests laneKind = iota
	smallRequests           // they bypass the shared lane while it has reads
	largeResponses          // those that exceed the shared lane's limit
)

// laneEntry holds a request lane.
type laneEntry struct {
	lane    atomic.Pointer[requestLane]
	opening chan struct{} // held while a lane is opened
}

// requestLane is a lane with its pending requests.
type requestLane struct {
	conn   *link.Conn
	lane   *session.Lane
	lends  bool           // response bodies come from a pool
	limit  *responseLimit // nil if responses may have any size
	shared *laneEntry     // entry of the shared lane to the same broker, which may be this one

	largeReads  atomic.Int32 // pending requests whose response may be large
	inLargeBody atomic.Bool  // a large response is arriving, perhaps for an abandoned request

	// Owned by the reader.
	arrived    int       // bytes of responses that have not counted as progress yet
	notifiedAt time.Time // when notifyQueued last ran

	mu      sync.Mutex
	next    uint64
	checked uint64 // next at the last call of active
	pending map[uint64]pendingRequest
	err     error // why the lane is of no more use
}

type pendingRequest struct {
	waiter
	sent time.Time
}

// waiter receives a response on the lane's reading goroutine. It must not block.
type waiter interface {
	onReply(l *requestLane, r reply)
	// onProgress reports that a part of a large response has arrived.
	onProgress()
	// onQueueMoved reports the same of a response that may be ahead of the waiter's.
	onQueueMoved()
}

// oneReply waits for one response.
type oneReply struct {
	ctx     context.Context //nolint:containedctx // context of the waiting call
	replies chan reply
	isRetry bool
}

func (w *oneReply) onReply(_ *requestLane, r reply) { w.replies <- r }

func (w *oneReply) onProgress() { wait.Progress(w.ctx) }

// onQueueMoved ignores a retry, or the responses of other shards would keep a failing call alive.
func (w *oneReply) onQueueMoved() {
	if !w.isRetry {
		wait.Progress(w.ctx)
	}
}

// withTransferTimeout is [withDefaultTimeout] for a read of any size. The default restarts as data arrives.
func withTransferTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return wait.WithStallTimeout(ctx, DefaultRequestTimeout)
}

type reply struct {
	head wire.Header
	body []byte
	err  error
}

// keepBody is the largest response buffer that is reused.
const keepBody = 1 << 20

var bodies = sync.Pool{New: func() any { return new([]byte) }}

func getBody() []byte { return *bodies.Get().(*[]byte) }

// putBody takes a body back that nothing aliases any more.
func putBody(b []byte) {
	if cap(b) > 0 && cap(b) <= keepBody {
		bodies.Put(&b)
	}
}

func newCaller(c *Client) *caller { return &caller{client: c, lanes: map[laneKey]*laneEntry{}} }

func (c *caller) wait() { c.wg.Wait() }

// call sends a request to the leader of its shard, retrying until it succeeds, fails permanently
// or ctx ends. ctx must have a deadline or a stall timeout.
func (c *caller) call(ctx context.Context, request, response wire.Frame) *Error {
	return c.callAndNote(ctx, request, response, func(*Error) {})
}

// callAndNote is like call, and passes the error of each attempt that may be retried to note.
func (c *caller) callAndNote(ctx context.Context, request, response wire.Frame, note func(*Error)) *Error {
	retry := c.client.backoff()
	var last *Error
	var change leaderChange
	inDoubt := false // an earlier attempt may have been applied
	for attempt := 1; ; attempt++ {
		err := c.attempt(ctx, attempt, request, response)
		if inDoubt && err != nil && err.Code == code.ReadOnly {
			unknown := *err
			return unknown.WithClass(Unknown)
		}
		if err == nil || err.Class == Fatal || atLimit(err) {
			return err
		}
		note(err)
		inDoubt = inDoubt || (err.Code != code.NotLeader && err.Code != code.Opening) // a lost connection has any class
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !wait.Sleep(ctx, change.pause(c.client, err, max(retry.Next(), err.RetryAfter))) {
			log, shard, _ := shardOfRequest(request)
			return c.client.explain(gaveUp(ctx, last), link.Requests, log, shard)
		}
	}
}

func (c *caller) attempt(ctx context.Context, n int, request, response wire.Frame) *Error {
	router := c.client.router
	if log, shard, ok := shardOfRequest(request); ok {
		// A batch would hold up the requests of a shared lane, and its leader may be reachable only by forwarding.
		t := request.Type()
		if isForwarded := t == wire.TypeProducerState || t == wire.TypeKeptRequest; t == wire.TypePublish || (isForwarded && router.Clustered()) {
			return c.client.askAsPublisher(ctx, log, shard, request, response)
		}
		target, _ := router.Resolve(ctx, log, shard)
		ctx, cancel := target.Context(ctx)
		defer cancel()
		return target.Failed(orNil(c.exchange(ctx, n, target, request, response)))
	}
	target := router.Any()
	if router.Clustered() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, target.Waits().Plus(time.Duration(n)*lookupPatience))
		defer cancel()
	}
	err := c.exchange(ctx, n, target, request, response)
	if info, ok := response.(*wire.LogInfo); ok && err == nil && router.Outdated(info) {
		err = code.New(code.Unavailable, "look up %s: the broker does not know the added shards yet", info.Name)
	}
	if err != nil && err.Class != Fatal {
		router.Avoid(target.Address)
	}
	return err
}

// shardOfRequest returns the shard whose leader must serve a request, if there is one.
func shardOfRequest(request wire.Frame) (log batch.LogID, shard uint32, ok bool) {
	switch f := request.(type) {
	case *wire.HoleList:
		return f.Log, f.Shard, true
	case *wire.Offsets:
		return f.Log, f.Shard, true
	case *wire.FindLoss:
		return f.Log, f.Shard, true
	case *wire.AcceptLoss:
		return f.Log, f.Shard, true
	case *wire.Compact:
		return f.Log, f.Shard, true
	case *wire.Trim:
		return f.Log, f.Shard, true
	case *wire.ProducerState:
		return f.Log, f.Shard, true
	case *wire.Publish:
		return f.Log, f.Shard, true
	case *wire.KeptRequest:
		return f.Log, f.Shard, true
	case *wire.ClearLast:
		return f.Log, f.Shard, true
	case *wire.Get:
		return f.Log, f.Shard, true
	case *wire.List:
		return f.Log, f.Shard, true
	case *wire.GetNewest:
		return f.Log, f.Shard, true
	case *wire.ListNewest:
		return f.Log, f.Shard, true
	case *wire.Count:
		return f.Log, f.Shard, true
	case *wire.GroupCommand:
		return f.Log, f.Shard, true
	case *wire.GroupQuery:
		return f.Log, f.Shard, true
	case *wire.Browse:
		return f.Log, f.Shard, true
	case *wire.AwaitCall:
		return f.Log, f.Shard, true
	case *wire.ScheduleCommand:
		return f.Log, f.Shard, true
	case *wire.ScheduleQuery:
		return f.Log, f.Shard, true
	case *wire.CursorList:
		return f.Log, f.Shard, f.HasShard
	case *wire.CursorDelete:
		return f.Log, f.Shard, f.HasShard
	}
	return log, 0, false
}

func (c *caller) exchange(ctx context.Context, attempt int, target *routing.Target, request, response wire.Frame) *Error {
	if request.Type() == wire.TypePing { // brokers accept it only on the control lane
		return code.From(target.Open(ctx, link.Requests, func(conn *link.Conn) error { return conn.AwaitPong(ctx) }))
	}
	r := c.ask(ctx, target, request, attempt > 1)
	if r.err != nil {
		return code.From(r.err)
	}
	if r.head.Type != response.Type() {
		return code.New(code.Protocol, "%s: unexpected response %s", request.Type(), r.head.Type)
	}
	if err := wire.ParseFrame(r.head, response, r.body); err != nil {
		return code.New(code.Protocol, "%s: %w", request.Type(), err)
	}
	return nil
}

// ask sends a request on the lane that suits the size of its response.
func (c *caller) ask(ctx context.Context, target *routing.Target, request wire.Frame, isRetry bool) reply {
	if c.combinesGets {
		return c.askForLarge(ctx, target, request, isRetry)
	}
	l, err := c.laneFor(ctx, target, request)
	if err != nil {
		return reply{err: err}
	}
	r := l.askCounted(ctx, request, isRetry)
	if r.head.Type == wire.TypeOversized {
		return c.askForLarge(ctx, target, request, isRetry)
	}
	return r
}

// askCounted sends a request, and counts it among the lane's large reads if it may be one.
func (l *requestLane) askCounted(ctx context.Context, request wire.Frame, isRetry bool) reply {
	if mayBeLarge(request) {
		l.largeReads.Add(1)
		defer l.largeReads.Add(-1)
	}
	return l.ask(ctx, request, isRetry)
}

// open returns the shared lane to the target, opening one if necessary.
func (c *caller) open(ctx context.Context, target *routing.Target) (l *requestLane, err error) {
	err = target.Open(ctx, link.Requests, func(conn *link.Conn) (err error) {
		l, err = c.openOn(ctx, conn, laneKey{address: target.Address})
		return err
	})
	return l, err
}

func (c *caller) openOn(ctx context.Context, conn *link.Conn, key laneKey) (_ *requestLane, err error) {
	c.mu.Lock()
	cached := c.lanes[key]
	if cached == nil {
		cached = &laneEntry{opening: make(chan struct{}, 1)}
		c.lanes[key] = cached
	}
	shared := c.lanes[laneKey{address: key.address}] // it is opened first
	c.mu.Unlock()
	if l := cached.lane.Load(); l.usable(conn) {
		return l, nil
	}
	select {
	case cached.opening <- struct{}{}:
		defer func() { <-cached.opening }()
	case <-ctx.Done():
		return nil, unavailable("open lane", ctx.Err())
	}
	if l := cached.lane.Load(); l.usable(conn) {
		return l, nil
	}
	l := &requestLane{conn: conn, pending: map[uint64]pendingRequest{}, shared: shared}
	if l.lane, err = conn.OpenSharedLane(ctx, link.Requests, l.active); err != nil {
		return nil, openError(err)
	}
	if key.kind == sharedRequests {
		l.lends = c.combinesGets
		l.limit = c.limitResponses(l)
	}
	c.wg.Go(l.read)
	cached.lane.Store(l)
	return l, nil
}

// usable reports whether the lane works and belongs to conn, rather than to a draining connection.
func (l *requestLane) usable(conn *link.Conn) bool {
	return l != nil && l.conn == conn && l.working()
}

// active reports whether a request is pending or was sent since the last call.
func (l *requestLane) active() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	sent := l.next != l.checked
	l.checked = l.next
	return sent || len(l.pending) > 0
}

func (l *requestLane) working() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil
}

func (l *requestLane) ask(ctx context.Context, request wire.Frame, isRetry bool) reply {
	w := &oneReply{ctx: ctx, replies: make(chan reply, 1), isRetry: isRetry}
	corr, err := l.send(request, w)
	if err != nil {
		return reply{err: err}
	}
	select {
	case r := <-w.replies:
		if len(r.body) >= wait.Step {
			wait.Progress(ctx)
		}
		return r
	case <-ctx.Done():
		l.forgetNumber(corr)
		return reply{err: ended(ctx, Refused, "%s", request.Type())}
	}
}

// send sends a request without blocking, and returns its correlation id. Its response goes to w exactly
// once, unless send fails or the request is forgotten.
func (l *requestLane) send(request wire.Frame, w waiter) (uint64, error) {
	l.mu.Lock()
	if l.err != nil {
		l.mu.Unlock()
		return 0, l.err
	}
	l.next++
	corr := l.next
	l.pending[corr] = pendingRequest{w, time.Now()}
	l.mu.Unlock()
	l.conn.Asked()
	if err := l.lane.SendFrame(corr, request); err != nil && l.forgetNumber(corr) {
		return 0, unavailable("send "+request.Type().String(), err)
	}
	return corr, nil
}

// forgetNumber is like forget, and does not search the pending requests.
func (l *requestLane) forgetNumber(corr uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, pending := l.pending[corr]
	delete(l.pending, corr)
	return pending
}

// forget stops waiting for a response. It returns false if the response has already arrived.
func (l *requestLane) forget(w waiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for corr, other := range l.pending {
		if other.waiter == w {
			delete(l.pending, corr)
			return true
		}
	}
	return false
}

// read dispatches responses until the lane ends.
func (l *requestLane) read() {
	err := l.readAll()
	l.mu.Lock()
	l.err = unavailable("the connection was lost", err)
	pending := l.pending
	l.pending = nil
	l.mu.Unlock()
	for _, w := range pending {
		w.onReply(l, reply{err: l.err})
	}
	l.lane.Reset(code.Cancelled)
}

func (l *requestLane) readAll() error {
	for {
		var buf []byte
		if l.lends {
			buf = getBody()
		}
		h, err := frames.ReadHeader(l.lane)
		if err != nil {
			return err
		}
		body, err := l.readBody(h, buf)
		if err != nil {
			return err
		}
		l.conn.Heard()
		l.onBody(h.Corr, len(body))
		r := reply{head: h, body: body}
		if h.Type == wire.TypeError {
			var e wire.Error
			if err := e.Parse(body); err != nil {
				return err
			}
			if h.Corr == 0 {
				return e.Err() // about the lane as a whole
			}
			r.err = e.Err()
		}
		l.mu.Lock()
		w, awaited := l.pending[h.Corr]
		delete(l.pending, h.Corr)
		l.mu.Unlock()
		if awaited {
			w.onReply(l, r)
		}
	}
}

// commandKey returns the key of [control.WithIdempotencyKey], or else a random one.
func commandKey(ctx context.Context) string {
	if key := control.IdempotencyKey(ctx); key != "" {
		return key
	}
	return rand.Text()
}

// commandID returns the id by which a shard recognizes the retries of a command. It covers the target, so
// that one key serves all commands of a call. Gateways of all releases must agree on it.
func commandID(key, kind string, op uint8, name string, offsets []uint64) [16]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %s %d %q %d", key, kind, op, name, offsets))
	return [16]byte(sum[:])
}
