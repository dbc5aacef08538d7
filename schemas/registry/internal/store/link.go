// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// leaderWait is how long a request is repeated. It covers an election.
	leaderWait  = 4 * time.Second
	leaderRetry = 50 * time.Millisecond
	dialTimeout = 4 * time.Second
	// callTimeout allows for a page of 4 MiB over a slow link.
	callTimeout = 30 * time.Second
	// maxCalls limits the requests in flight, each of which has a lane.
	maxCalls = 16

	// Without routing, a broker that has lost the lead would forward a write instead of refusing it.
	features = wire.FeatureRouting
)

// Route locates the cache's leader.
type Route struct {
	Term
	Leader string // the broker's name
}

// Link is the [Cache] on the brokers. It speaks the native protocol to the leader, over one connection.
type Link struct {
	locate  func() (Route, error)
	connect func(ctx context.Context, leader string) (_ session.Conn, token string, _ error)
	limits  batch.Limits
	calls   chan struct{} // a semaphore
	dialing chan struct{} // a lock, held while a connection is opened

	mu      sync.Mutex
	current *connection // nil if none is open
	closed  bool
}

type connection struct {
	session.Conn
	route Route
	idle  chan *session.Lane
}

// NewLink returns a link that connects on its first use. The caller must close it.
func NewLink(locate func() (Route, error), connect func(context.Context, string) (session.Conn, string, error), limits batch.Limits) *Link {
	return &Link{locate: locate, connect: connect, limits: limits, calls: make(chan struct{}, maxCalls), dialing: make(chan struct{}, 1)}
}

// Get implements [Cache].
func (l *Link) Get(ctx context.Context, key string) (Item, Term, error) {
	var got wire.Got
	log, err := l.call(ctx, &got, func(log batch.LogID) wire.Frame { return &wire.Get{Log: log, Keys: [][]byte{[]byte(key)}} })
	if err != nil {
		return Item{}, Term{}, err
	}
	if len(got.Entries) != 1 {
		return Item{}, Term{}, code.New(code.Protocol, "read key %q: the leader returned %d entries", key, len(got.Entries))
	}
	return itemOf(&got.Entries[0]), Term{log, got.Generation}, nil
}

func itemOf(e *wire.Entry) Item {
	if e.Kind == wire.EntryNone {
		return Item{}
	}
	return Item{Key: string(e.Key), Value: e.Value, Fence: Fence{e.Version(), e.Generation}}
}

// List implements [Cache].
func (l *Link) List(ctx context.Context, prefix, after string) (Page, error) {
	var listed wire.Listed
	log, err := l.call(ctx, &listed, func(log batch.LogID) wire.Frame {
		return &wire.List{Log: log, Filter: wire.Filter{Kind: wire.FilterPrefix, Value: prefix}, HasAfter: true, After: after, Limit: wire.MaxEntries}
	})
	if err != nil {
		return Page{}, err
	}
	page := Page{Next: listed.Next, Term: Term{log, listed.Generation}}
	for i := range listed.Entries {
		page.Items = append(page.Items, itemOf(&listed.Entries[i]))
	}
	return page, nil
}

// Write implements [Cache].
func (l *Link) Write(ctx context.Context, items []Item) (Fence, error) {
	builder, now := batch.NewBuilder(l.limits), time.Now().UnixMicro()
	for _, item := range items {
		if err := builder.Add(batch.Record{Key: []byte(item.Key), Value: item.Value, Timestamp: now}); err != nil {
			return Fence{}, code.New(code.TooLarge, "the change exceeds the broker's limits for records: %w", err)
		}
	}
	built, err := builder.Build(0, 0, batch.None)
	if err != nil {
		return Fence{}, err
	}
	var done wire.Published
	conditions := []wire.Condition{{Version: items[0].Fence.Version, Generation: items[0].Fence.Generation}}
	_, err = l.call(ctx, &done, func(log batch.LogID) wire.Frame { return &wire.Publish{Log: log, Conditions: conditions, Batch: built} })
	return Fence{done.BaseOffset + 1, done.Generation}, err
}

// call repeats a request until a leader serves it. Even a write is safe to repeat, because it is conditional.
func (l *Link) call(ctx context.Context, response wire.Frame, request func(batch.LogID) wire.Frame) (batch.LogID, error) {
	select {
	case l.calls <- struct{}{}:
		defer func() { <-l.calls }()
	case <-ctx.Done():
		return batch.LogID{}, code.New(code.Overloaded, "too many requests are waiting for the registry's cache")
	}
	for until := time.Now().Add(leaderWait); ; {
		c, err := l.open(ctx)
		if err == nil {
			err = c.exchange(ctx, request(c.route.Log), response)
		}
		if err == nil {
			return c.route.Log, nil
		}
		if isVerdict(err) || time.Now().After(until) || !wait.Sleep(ctx, leaderRetry) {
			return batch.LogID{}, err
		}
	}
}

// isVerdict reports whether the leader has refused a request for a reason that an election does not change.
func isVerdict(err error) bool {
	return slices.Contains([]code.Code{code.Conflict, code.TooLarge, code.StorageFull, code.ReadOnly}, code.From(err).Code)
}

func (c *connection) exchange(ctx context.Context, request, response wire.Frame) (err error) {
	timed, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var lane *session.Lane
	select {
	case lane = <-c.idle:
	default:
		if lane, err = c.OpenLane(timed); err != nil {
			return err
		}
	}
	stop := context.AfterFunc(timed, func() { lane.Reset(code.Timeout) }) // reads of a lane take no context
	err = lane.Call(request, response)
	if stop() && (err == nil || errors.Is(err, code.Conflict)) {
		c.idle <- lane // its capacity is maxCalls
		return err
	}
	lane.Reset(code.Cancelled)
	if timed.Err() != nil && ctx.Err() == nil {
		c.close()
	}
	return err
}

func (c *connection) close() { _ = c.Close(0, "") } // the connection ends either way

// open returns the connection to the present leader.
func (l *Link) open(ctx context.Context) (*connection, error) {
	select {
	case l.dialing <- struct{}{}:
		defer func() { <-l.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c := l.refresh(); c != nil {
		return c, nil
	}
	route, err := l.locate()
	if err != nil {
		return nil, err
	}
	c, err := l.dial(ctx, route)
	if err != nil {
		return nil, code.New(code.Unavailable, "connect to broker %s, which leads the registry's cache: %s", route.Leader, code.From(err).Message)
	}
	l.mu.Lock()
	l.current = c
	l.mu.Unlock()
	if l.refresh() == nil {
		return nil, code.New(code.Unavailable, "the leader of the registry's cache has changed")
	}
	return c, nil
}

func (l *Link) dial(ctx context.Context, route Route) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, token, err := l.connect(ctx, route.Leader)
	if err != nil {
		return nil, err
	}
	c := &connection{Conn: conn, route: route, idle: make(chan *session.Lane, maxCalls)}
	defer context.AfterFunc(ctx, c.close)()
	conn.SetMaxFrame(wire.MaxFrame)
	control, err := session.Greet(ctx, conn, "margay-schema-registry", features)
	if err == nil {
		err = control.Call(&wire.Auth{Token: token}, &wire.AuthOk{})
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// refresh returns the connection if it is still of use, and otherwise closes it.
func (l *Link) refresh() *connection {
	route, err := l.locate()
	l.mu.Lock()
	c := l.current
	if c == nil || (err == nil && c.route == route && c.Err() == nil && !l.closed) {
		l.mu.Unlock()
		return c
	}
	l.current = nil
	l.mu.Unlock()
	c.close()
	return nil
}

// Reroute ends the requests that wait for a former leader, which may never respond. Call it after each change of the
// routes.
func (l *Link) Reroute() { l.refresh() }

// Close ends the connection. Later requests fail.
func (l *Link) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.refresh()
}
