// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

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
	if mayBeLarge(request) || l.largeReads.Load() == 0 && !l.inLargeBody.Load() {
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
		if other >= corr || awaited && arriving.sent.Sub(p.sent) <= reorderWindow {
			queued = append(queued, p.waiter)
		}
	}
	l.mu.Unlock()
	for _, w := range queued {
		w.onQueueMoved()
	}
}
