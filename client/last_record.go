// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// LastRecord is a last will: a record that the cluster publishes if this client disappears.
type LastRecord struct {
	c        *Client
	stream   string
	request  wire.SetLast
	onReturn func()

	callbacks callbacks

	ctx    context.Context //nolint:containedctx // the lifetime of the record, ended by Clear or with the client
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// LastOption configures [Client.LastRecord].
type LastOption interface{ applyLast(l *LastRecord) }

type lastOption func(l *LastRecord)

func (o lastOption) applyLast(l *LastRecord) { o(l) }

// OnReturn calls f each time the will has been registered again after a lost connection or a
// failover. The will may have been published meanwhile, so this is the time to announce the client
// again. f runs on a client goroutine and must not block.
func OnReturn(f func()) LastOption { return lastOption(func(l *LastRecord) { l.onReturn = f }) }

// LastRecord registers a last will and returns when it is durable. The cluster publishes rec once
// if the client's connection ends without [Client.Close]: because the process died, or was silent
// for the broker's session.idle setting (30 s by default). The client registers the will again
// after a lost connection or a failover.
//
// After a broker restart or failover, the client has the grace period to reconnect before its will
// is published. Make it longer than a restart takes. It is truncated to milliseconds.
//
// The record may be at most 64 KiB and cannot have a dedup id. In a memory stream it does not
// survive a broker restart.
func (c *Client) LastRecord(ctx context.Context, stream string, rec Record, grace time.Duration, opts ...LastOption) (*LastRecord, error) {
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	if ms := grace.Milliseconds(); ms < 0 || ms > math.MaxUint32 {
		return nil, code.New(code.BadRequest, "last will: grace period %v is out of range", grace)
	}
	if rec.careful() || rec.options.sequenced {
		return nil, code.New(code.BadRequest, "a last will cannot have a dedup id, conditions or a sequence")
	}
	if rec.options.isCall() {
		return nil, code.New(code.BadRequest, "a last will cannot be a call")
	}
	info, e := c.lookup(ctx, stream)
	if e != nil {
		return nil, e
	}
	if needsCacheRules(info, &rec) {
		if err := prepareForCache(info.Name, info, &rec, micros(info.DefaultTTL)); err != nil {
			return nil, err
		}
	}
	l := &LastRecord{c: c, callbacks: callbacks{client: &c.callbacks}, stream: info.Name, request: wire.SetLast{Log: info.Log, GraceMs: uint32(grace.Milliseconds())}}
	for _, o := range opts {
		o.applyLast(l)
	}
	if err := l.build(&rec, info); err != nil {
		return nil, err
	}
	c.mu.Lock()
	closing := c.closed
	c.mu.Unlock()
	if closing { // clearWills would miss this one
		return nil, errClosed("the client")
	}
	l.ctx, l.cancel = context.WithCancel(c.ctx)
	leader, e := l.set(ctx, true)
	if e != nil {
		l.cancel()
		return nil, e
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		l.cancel()
		return nil, errClosed("the client")
	}
	c.wills[l] = struct{}{}
	l.wg.Go(func() { l.keep(leader) })
	return l, nil
}

// build creates the record's batch, with its own producer id.
func (l *LastRecord) build(rec *Record, info *wire.LogInfo) error {
	if key, bound := rec.binding(); bound {
		l.request.Shard = shardOfKey(info, key)
	} else {
		l.request.Shard = uint32(l.c.rng.IntN(len(info.Shards)))
	}
	l.request.ID = l.c.rng.Uint64() // never zero
	b := batch.NewBuilder(l.c.limits())
	if err := rec.addTo(b, time.Now()); err != nil {
		return refusal(err)
	}
	built, err := b.Build(l.request.ID, 1, batch.None)
	if err != nil {
		return refusal(err)
	}
	if len(built) > batch.MaxLast {
		return code.New(code.TooLarge, "last will of %d bytes is too large", len(built)).With(code.DetailLimit, batch.MaxLast)
	}
	l.request.Batch = built
	return nil
}

// keep registers the will again whenever its connection ends or the shard's leader changes.
func (l *LastRecord) keep(leader *leaderLane) {
	for {
		ctx, cancel := leader.target.Context(l.ctx)
		leader.conn.Hold(ctx.Done(), nil) // a clean close would cancel the will
		select {
		case <-leader.conn.Done():
		case <-ctx.Done():
		}
		cancel()
		if l.ctx.Err() != nil {
			return
		}
		var err *Error
		if leader, err = l.set(l.ctx, false); err != nil {
			if l.ctx.Err() == nil {
				l.c.cfg.logger.Error("failed to register a last will again; it will not be published if this client is lost", "stream", l.stream, "error", err)
				l.forget()
			}
			return
		}
		if l.onReturn != nil {
			l.callbacks.notify(l.onReturn)
		}
	}
}

// set registers the will, retrying until ctx ends or an error is final. It returns the leader and
// connection that the will is tied to.
func (l *LastRecord) set(ctx context.Context, first bool) (*leaderLane, *Error) {
	retry := l.c.backoff()
	var last *Error
	for {
		target, _ := l.c.router.Resolve(ctx, l.request.Log, l.request.Shard)
		leader, err := openLeaderLane(ctx, target, link.Requests)
		if err == nil {
			err = leader.handshake(ctx, func() error { return ask(leader.lane, &l.request, &wire.Done{}) })
		}
		if err == nil {
			leader.close() // the will is tied to the connection, not to the lane
			return leader, nil
		}
		e := code.From(err)
		switch {
		case ctx.Err() != nil:
			e = cmp.Or(last, e) // the cause is more useful than the timeout
			e = code.New(e.Code, "last will of %s: %s (gave up: %w)", l.stream, e.Message, ctx.Err())
			return nil, l.c.explain(e.WithClass(Unknown), link.Requests, l.request.Log, l.request.Shard)
		case e.Code == code.Unauthenticated && l.c.renews():
		case e.Class == Fatal && e.Code != code.Closed && e.Code != code.Protocol, first && atLimit(e):
			return nil, e
		}
		last = e
		wait.Sleep(ctx, max(retry.Next(), e.RetryAfter))
	}
}

// Clear cancels the will, so that it is never published.
func (l *LastRecord) Clear(ctx context.Context) error {
	l.cancel()
	if !l.callbacks.inside() { // otherwise keep is in OnReturn, and ends after it
		l.wg.Wait() // so that keep cannot register it again
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	request := &wire.ClearLast{Log: l.request.Log, Shard: l.request.Shard, ID: l.request.ID}
	e := l.c.caller.call(ctx, request, &wire.Done{})
	if e != nil && e.Class != Fatal {
		return e.WithClass(Unknown) // Close tries again
	}
	l.forget()
	return orNil(e)
}

func (l *LastRecord) forget() {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	delete(l.c.wills, l)
}

// clearWills cancels all wills of a closing client, and waits for their goroutines. A clean close of
// the connection is not enough: QUIC sends it only once, and the client may be reconnecting.
func (c *Client) clearWills() {
	const patience, trips = 2 * time.Second, 8
	c.mu.Lock()
	wills := slices.Collect(maps.Keys(c.wills))
	c.mu.Unlock()
	if len(wills) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, patience+trips*c.router.Waits().RoundTrip)
	defer cancel()
	var all sync.WaitGroup
	var warn sync.Once
	for _, l := range wills {
		all.Go(func() {
			if err := l.Clear(ctx); err != nil && code.From(err).Class != Fatal {
				warn.Do(func() {
					c.cfg.logger.Warn("cancelling last wills was not confirmed; they may be published", "stream", l.stream, "error", err)
				})
			}
			l.forget()
		})
	}
	all.Wait()
}

func ask(lane *session.Lane, request, response wire.Frame) error {
	if err := lane.SendFrame(1, request); err != nil {
		return unavailable("send "+request.Type().String(), err)
	}
	h, body, err := frames.Read(lane, nil)
	for err == nil && h.Type == wire.TypeWaiting { // it precedes the response to a slow publish
		h, body, err = frames.Read(lane, nil)
	}
	switch {
	case err != nil:
		return unavailable(request.Type().String(), err)
	case h.Type == wire.TypeError:
		return frames.Error(body)
	case h.Type != response.Type():
		return frames.Unexpected(h, "request")
	}
	return wire.ParseFrame(h, response, body)
}
