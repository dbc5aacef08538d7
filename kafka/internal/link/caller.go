// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/memory"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Lane matches the responses on one lane to their requests. It is safe for concurrent use.
type Lane struct {
	lane       *session.Lane
	suspension *Suspension // the connection's; may be nil
	ended      chan struct{}
	arrivals   atomic.Uint64 // counts responses, and the parts of large ones

	mu      sync.Mutex
	last    uint64 // the correlation id of the latest request
	waiting map[uint64]chan response
}

type response struct {
	header wire.Header
	body   []byte
}

// Call is a request in flight. Its owner must call Wait once.
type Call struct {
	caller      *Lane
	correlation uint64
	response    chan response
}

// Pending reports whether k is a request in flight, and not the zero value.
func (k Call) Pending() bool { return k.caller != nil }

func (c *Lane) receive() {
	for {
		h, err := c.lane.ReadHeader()
		if err != nil {
			return
		}
		c.arrivals.Add(1)
		body, err := c.lane.AppendBodyInSteps(nil, func() { c.arrivals.Add(1) })
		if err != nil {
			return
		}
		if to := c.forget(h.Corr); to != nil {
			to <- response{h, body}
		} else if c.suspension != nil && isSuspension(h, body) {
			c.suspension.notice()
		}
	}
}

func isSuspension(h wire.Header, body []byte) bool {
	var notice wire.Goodbye
	return h.Type == wire.TypeGoodbye && wire.ParseFrame(h, &notice, body) == nil && notice.Code == code.Unauthenticated
}

func (c *Lane) forget(correlation uint64) chan response {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := c.waiting[correlation]
	delete(c.waiting, correlation)
	return to
}

// expect registers a request that is about to be sent.
func (c *Lane) expect() Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	k := Call{c, c.last, make(chan response, 1)}
	c.waiting[k.correlation] = k.response
	return k
}

// Start sends a request. It blocks while the broker does not read the lane, at most until writeGrace
// after ctx ends. A frame cannot be abandoned halfway, so the lane ends then. Wait reports that, like
// any other failure.
func (c *Lane) Start(ctx context.Context, request wire.Frame) Call {
	k := c.expect()
	if p, ok := request.(*wire.Publish); ok {
		c.write(ctx, p.AppendHead(nil, k.correlation), p.Batch)
	} else {
		c.write(ctx, wire.AppendFrame(nil, k.correlation, request))
	}
	return k
}

// write sends whole frames. A failure ends the lane, which the calls report.
func (c *Lane) write(ctx context.Context, parts ...[]byte) {
	var written atomic.Bool
	defer written.Store(true)
	abandon := func() {
		if !written.Load() {
			c.lane.Reset(code.Timeout)
		}
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(writeGrace, abandon) })()
	_ = c.lane.Write(parts...)
}

// Wait parses the response into out. If none arrives, the error has the class unknown.
func (k Call) Wait(ctx context.Context, out wire.Frame) *code.Error {
	select {
	case r := <-k.response:
		return r.parse(out)
	case <-ctx.Done():
	case <-k.caller.ended:
	}
	waiting := k.caller.forget(k.correlation)
	if waiting == nil {
		// The receiver has claimed the call, and is about to deliver. A known outcome is better.
		return (<-k.response).parse(out)
	}
	return code.New(code.OutcomeUnknown, "the broker did not respond in time")
}

func (r response) parse(out wire.Frame) *code.Error {
	var refusal wire.Error
	switch {
	case r.header.Type == out.Type() && wire.ParseFrame(r.header, out, r.body) == nil:
		return nil
	case r.header.Type == wire.TypeError && refusal.Parse(r.body) == nil:
		return refusal.Err()
	}
	return code.New(code.Internal, "cannot read the broker's %s frame", r.header.Type)
}

// Call sends a request and waits for its response. If the connection is suspended, Call repeats the
// request with the next token. The error is a *code.Error.
func (c *Lane) Call(ctx context.Context, request, out wire.Frame) error {
	for {
		err := c.Start(ctx, request).Wait(ctx, out)
		if err == nil {
			return nil
		}
		if !c.Suspended(err) {
			return err
		}
		if resumed := c.AwaitToken(ctx); !resumed {
			return err
		}
	}
}

// Suspended reports whether a request was refused because the connection was suspended. It has then had
// no effect.
func (c *Lane) Suspended(refusal *code.Error) bool {
	return c.suspension != nil && refusal.Code == code.Unauthenticated
}

// AwaitToken waits for the connection's next token, after a request was refused as [Lane.Suspended]. It
// reports false if there is none.
func (c *Lane) AwaitToken(ctx context.Context) bool {
	c.suspension.notice() // the refusal may have overtaken the broker's notice
	return c.suspension.Await(ctx) == nil
}

// callWithProgress is like Call, and reports any response on the lane as progress to ctx. The awaited
// one may be queued behind them.
func (c *Lane) callWithProgress(ctx context.Context, request, out wire.Frame) error {
	waiting, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	seen := c.arrivals.Load()
	watcher.Go(func() {
		for more := true; more; {
			more = wait.Sleep(waiting, brokerWait/8)
			if now := c.arrivals.Load(); now != seen {
				seen = now
				wait.Progress(ctx)
			}
		}
	})
	return c.Call(ctx, request, out)
}

// writeGrace keeps a request that is cancelled or late from ending a lane that the broker is reading.
const writeGrace = 500 * time.Millisecond

// StartImports is like [Lane.Start] for one or more requests, of which each succeeds only after its
// predecessor. It discards the responses between the first and the last. If there is only one request, first
// is the zero value.
func (c *Lane) StartImports(ctx context.Context, requests []wire.Import) (first, last Call) {
	size := 0
	for i := range requests {
		size += wire.HeaderSize + requests[i].Size()
	}
	buf := memory.GetBuffer(size)
	defer memory.PutBuffer(buf)
	for i := range requests {
		var correlation uint64
		switch i {
		case len(requests) - 1:
			last = c.expect()
			correlation = last.correlation
		case 0:
			first = c.expect()
			correlation = first.correlation
		default:
			correlation = c.unawaited()
		}
		*buf = wire.AppendFrame(*buf, correlation, &requests[i])
	}
	c.write(ctx, *buf)
	return first, last
}

// unawaited returns a correlation id whose response is discarded.
func (c *Lane) unawaited() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	return c.last
}
