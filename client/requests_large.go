// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"math/bits"
	"sync"
	"time"

	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// A client cannot know how large a response will be, so the broker keeps large ones off the shared lane:
//
//  1. The client sets a [wire.ResponseLimit] when it opens the lane.
//  2. The broker withholds a response, or a value of a combined get, that exceeds the limit.
//  3. The client repeats that request on the lane for large responses. The two lanes share the link.
//
// A repeat costs a round trip and a second read. The limit therefore rises while large responses arrive
// quickly, so that a fast link seldom pays for it.

const (
	// minResponseLimit is the initial limit, in bytes. It takes 130 ms at 4 Mbit/s.
	minResponseLimit = 64 << 10
	// maxLaneHold is how long one response should occupy the shared lane.
	maxLaneHold = 100 * time.Millisecond
	// limitGrowth bounds a rise, relative to the measured response. A response that a proxy or the kernel has
	// buffered seems to arrive at once.
	limitGrowth = 4
	// raisedFor is how long a higher limit outlasts its last measurement, because a link can change.
	raisedFor = 2 * time.Second
)

// responseLimit keeps the limit of a shared lane in line with the link's speed. It is safe for concurrent use.
type responseLimit struct {
	lane     *session.Lane
	perValue bool

	mu    sync.Mutex
	bytes uint32      // as last sent
	decay *time.Timer // restores minResponseLimit; nil before the first change
}

// limitResponses sets the initial limit of a new lane.
func (c *caller) limitResponses(l *requestLane) *responseLimit {
	limit := &responseLimit{lane: l.lane, perValue: c.combinesGets}
	limit.reset()
	return limit
}

// nextResponseLimit returns the limit after a body of size bytes has taken a given time to arrive. It is a
// power of two, so that it seldom changes.
func nextResponseLimit(current uint32, size int, took time.Duration) uint32 {
	perHold := int64(size) * int64(maxLaneHold) / int64(max(took, 1))
	ceiling := max(int64(current), limitGrowth*int64(size))
	next := max(min(perHold, ceiling, wire.MaxFrame), minResponseLimit)
	return 1 << (bits.Len64(uint64(next)) - 1)
}

// observe adjusts the limit to a large response.
func (r *responseLimit) observe(size int, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setForAWhile(nextResponseLimit(r.bytes, size, took))
}

// lift admits every response for a while.
func (r *responseLimit) lift() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setForAWhile(wire.MaxFrame)
}

func (r *responseLimit) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.send(minResponseLimit)
}

// setForAWhile requires mu. The timer may outlast the lane, whose send then fails.
func (r *responseLimit) setForAWhile(bytes uint32) {
	r.send(bytes)
	if r.decay == nil {
		r.decay = time.AfterFunc(raisedFor, r.reset)
		return
	}
	r.decay.Reset(raisedFor)
}

// send requires mu. Any limit yields correct responses, so a failure needs no report.
func (r *responseLimit) send(bytes uint32) {
	if bytes != r.bytes && r.lane.SendFrame(0, &wire.ResponseLimit{Bytes: bytes, PerValue: r.perValue}) == nil {
		r.bytes = bytes
	}
}

// readBody reads a response's body into buf, and measures the link with a large one.
func (l *requestLane) readBody(h wire.Header, buf []byte) ([]byte, error) {
	if h.Size <= minResponseLimit {
		return l.lane.AppendBody(buf[:0])
	}
	start := time.Now()
	body, err := l.lane.AppendBodyInSteps(buf[:0], func() { l.onBodyStep(h.Corr) })
	if shared := l.shared.lane.Load(); err == nil && shared != nil {
		shared.limit.observe(len(body), time.Since(start))
	}
	return body, err
}

// largeLane returns the lane for responses that the broker has withheld.
func (c *caller) largeLane(ctx context.Context, target *routing.Target) (*requestLane, error) {
	shared, err := c.open(ctx, target)
	if err != nil {
		return nil, err
	}
	l := c.openBeside(ctx, shared, laneKey{address: target.Address, kind: largeResponses})
	if l == shared {
		shared.limit.lift()
	}
	return l, nil
}

// askForLarge sends a request whose response the broker has withheld.
func (c *caller) askForLarge(ctx context.Context, target *routing.Target, request wire.Frame, isRetry bool) reply {
	l, err := c.largeLane(ctx, target)
	if err != nil {
		return reply{err: err}
	}
	r := l.askCounted(ctx, request, isRetry)
	if r.head.Type == wire.TypeOversized || r.head.Type == wire.TypeGotSmall { // a lifted limit has returned
		return reply{err: code.New(code.Unavailable, "%s: no lane is available for a large response", request.Type())}
	}
	return r
}

// A lane's responses arrive one after the other, and on a thin link a large one takes minutes. A
// [responseLimit] gives those a lane of their own, but they still queue there. Two rules keep the
// other requests from timing out meanwhile:
//
//   - A request with a small response does not join a lane that may be busy with a large one.
//   - A large read counts the responses that may be ahead of its own as progress.

// reorderWindow is how much later than a request another may be sent, and still be answered first by a
// broker that is not stalled.
const reorderWindow = time.Second

// mayBeLarge reports whether the response to a request can take long to arrive.
func mayBeLarge(request wire.Frame) bool {
	switch request.(type) {
	case *wire.Get, *wire.List, *wire.GetNewest, *wire.ListNewest, *wire.Browse, *wire.GroupQuery, *wire.CursorList, *wire.AwaitCall:
		return true
	}
	return false
}

// listsPages reports whether a request is likely to be one of many with full responses.
func listsPages(request wire.Frame) bool {
	switch f := request.(type) {
	case *wire.List:
		return f.Limit != 1 // one key is a probe
	case *wire.ListNewest:
		return true
	}
	return false
}

// laneFor returns the lane on which to send a request.
func (c *caller) laneFor(ctx context.Context, target *routing.Target, request wire.Frame) (*requestLane, error) {
	l, err := c.open(ctx, target)
	if err != nil {
		return nil, err
	}
	if listsPages(request) {
		l.lane.ExpectBulk()
	}
	if mayBeLarge(request) || (l.largeReads.Load() == 0 && !l.inLargeBody.Load()) {
		return l, nil
	}
	return c.openBeside(ctx, l, laneKey{address: target.Address, kind: smallRequests}), nil
}

// openBeside returns a further lane on the connection of the shared one, or else the shared one.
func (c *caller) openBeside(ctx context.Context, shared *requestLane, key laneKey) *requestLane {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l, err := c.openOn(session.OnLaneLimit(ctx, cancel), shared.conn, key)
	if err != nil {
		return shared // at the lane limit, waiting for a large response is better than failing
	}
	return l
}

// onBodyStep runs on the lane's reader after each part of a large response.
func (l *requestLane) onBodyStep(corr uint64) {
	l.inLargeBody.Store(true)
	l.mu.Lock()
	w, awaited := l.pending[corr]
	l.mu.Unlock()
	if awaited {
		w.onProgress()
	}
	l.notifyQueued(corr)
}

// onBody runs on the lane's reader after each response. Many small ones take time too.
func (l *requestLane) onBody(corr uint64, size int) {
	l.inLargeBody.Store(false)
	l.arrived += size
	if l.arrived >= wait.Step {
		l.arrived = 0
		l.notifyQueued(corr)
	}
}

// notifyQueued reports to the waiters that may be behind a response that it is arriving. It leaves out much
// older requests, so that a steady flow of responses cannot keep a stalled one waiting.
func (l *requestLane) notifyQueued(corr uint64) {
	const interval = 100 * time.Millisecond // spares a fast link the work
	now := time.Now()
	if now.Sub(l.notifiedAt) < interval {
		return
	}
	l.notifiedAt = now
	var queued []waiter
	l.mu.Lock()
	arriving, awaited := l.pending[corr]
	for other, p := range l.pending {
		if other >= corr || (awaited && arriving.sent.Sub(p.sent) <= reorderWindow) {
			queued = append(queued, p.waiter)
		}
	}
	l.mu.Unlock()
	for _, w := range queued {
		w.onQueueMoved()
	}
}
