// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/client/internal/routing"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// getWindow is the number of Get frames that may be in flight per shard. While the window is
	// full, further gets are collected into the next frame.
	getWindow = 2
	// gatherKeys is the size at which a frame stops waiting for runnable callers, so that the
	// broker works on one frame while the client fills the next.
	gatherKeys = 32
	// getBytes limits the key bytes in one frame.
	getBytes = 256 << 10
)

// getter combines concurrent gets for one shard into shared frames.
type getter struct {
	c     *Client
	r     *route
	shard uint32
	stale bool
	path  atomic.Pointer[getPath]

	mu    sync.Mutex
	queue []*getGroup // not sent; the last one grows
	under int         // frames that are unanswered
	// lastKeys and lastBytes are the size of the last finished group, or zero if it failed.
	lastKeys, lastBytes int
}

// getPath is a getter's lane to the shard's leader.
type getPath struct {
	lane   *requestLane
	target *routing.Target
	unbind func()
}

// getGroup holds the gets of one frame.
type getGroup struct {
	g     *getter
	arena []byte // the keys' bytes
	keys  [][]byte
	live  int // callers that still wait; under the getter's mu
	sent  bool
	held  bool // a goroutine is yielding, so that more callers can join
	lane  *requestLane
	timer *time.Timer

	callers []context.Context // one for each key; final once the group is sent

	// done is closed when the fields below are final.
	done    chan struct{}
	entries []wire.Entry
	body    []byte // what the entries alias
	err     *Error
	// unread counts the callers that have not copied their value out of the body.
	unread atomic.Int32
}

// get makes one attempt to read a key.
func (g *getter) get(ctx context.Context, key string) (e Entry, found bool, err *Error) {
	if ctx.Err() != nil {
		return e, false, g.ended(ctx)
	}
	g.mu.Lock()
	grp, i := g.join(key)
	grp.callers = append(grp.callers, ctx)
	if i == 0 && g.lastKeys > 1 {
		g.gather(grp)
	}
	send := g.take()
	g.mu.Unlock()
	if send == grp && len(grp.keys) == 1 {
		g.open(ctx, send)
	} else if send != nil { // other callers must not depend on this one's context
		send.sendIfConnected()
	}
	select {
	case <-grp.done:
	case <-ctx.Done():
		g.leave(grp)
		return e, false, g.ended(ctx)
	}
	switch {
	case grp.err != nil && ctx.Err() != nil: // ctx may be the only cause
		return e, false, g.ended(ctx)
	case grp.err != nil:
		return e, false, grp.err
	}
	w := &grp.entries[i]
	if w.Kind == wire.EntryValue {
		found, err = true, grp.lend(&e, key, w)
	}
	if grp.unread.Add(-1) == 0 {
		putBody(grp.body)
	}
	if w.Kind == wire.EntryKey {
		return g.getLarge(ctx, key)
	}
	return e, found, err
}

// ended returns the error of a get whose context has ended.
func (g *getter) ended(ctx context.Context) *Error {
	return g.c.explain(ended(ctx, Refused, "get"), link.Requests, g.r.info.Log, g.shard)
}

// getLarge reads a key whose value the broker has withheld from the shared lane. It holds no place in the
// window, so that other gets pass it.
func (g *getter) getLarge(ctx context.Context, key string) (e Entry, found bool, err *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	ask := &wire.Get{Log: g.r.info.Log, Shard: g.shard, Stale: g.stale, Keys: [][]byte{[]byte(key)}}
	var got wire.Got
	if err := g.c.gets.call(ctx, ask, &got); err != nil {
		return e, false, err
	}
	if err := checkGot(ask.Keys, &got); err != nil || got.Entries[0].Kind != wire.EntryValue {
		return e, false, err
	}
	err = e.fill(key, &got.Entries[0])
	return e, true, err
}

// lend fills e with a copy of the value, or with the frame's own bytes if the frame has one caller.
func (grp *getGroup) lend(e *Entry, key string, w *wire.Entry) *Error {
	own := *w
	if len(grp.keys) > 1 {
		own.Value, own.Headers = append([]byte{}, w.Value...), bytes.Clone(w.Headers)
	}
	return e.fill(key, &own)
}

// join adds a key to the open frame. The caller holds mu.
func (g *getter) join(key string) (*getGroup, int) {
	var grp *getGroup
	if n := len(g.queue); n > 0 {
		grp = g.queue[n-1]
	}
	if grp == nil || len(grp.keys) == wire.MaxGetKeys || len(grp.arena)+len(key) > getBytes {
		grp = &getGroup{g: g, done: make(chan struct{}), callers: make([]context.Context, 0, g.lastKeys)}
		grp.keys, grp.arena = make([][]byte, 0, g.lastKeys), make([]byte, 0, g.lastBytes)
		grp.timer = time.AfterFunc(DefaultRequestTimeout, grp.expire)
		g.queue = append(g.queue, grp)
	}
	at := len(grp.arena)
	grp.arena = append(grp.arena, key...)
	grp.keys = append(grp.keys, grp.arena[at:len(grp.arena):len(grp.arena)])
	grp.live++
	return grp, len(grp.keys) - 1
}

// gather yields once, so that the callers woken by the last response can join a new group before
// it is sent. The caller holds mu, which is released meanwhile.
func (g *getter) gather(grp *getGroup) {
	grp.held = true
	g.mu.Unlock()
	runtime.Gosched()
	g.mu.Lock()
	grp.held = false
}

// take returns the next group to send, if the window allows one. The caller holds mu.
func (g *getter) take() *getGroup {
	if g.under >= getWindow || len(g.queue) == 0 {
		return nil
	}
	grp := g.queue[0]
	if grp.held && len(grp.keys) < gatherKeys {
		return nil
	}
	g.queue = slices.Delete(g.queue, 0, 1)
	grp.sent = true
	g.under++
	return grp
}

// leave removes a caller whose context has ended. A group without callers is not sent.
func (g *getter) leave(grp *getGroup) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if grp.live--; grp.live > 0 || grp.sent {
		return
	}
	grp.timer.Stop()
	g.queue = slices.DeleteFunc(g.queue, func(other *getGroup) bool { return other == grp })
}

// currentLane returns the lane to the shard's leader, or nil if a new one is needed.
func (g *getter) currentLane() *requestLane {
	p := g.path.Load()
	if p == nil || !p.lane.working() || p.lane.conn.Draining() || p.target.Moved() {
		return nil
	}
	return p.lane
}

// open sends a group, first connecting to the shard's leader if necessary.
func (g *getter) open(ctx context.Context, grp *getGroup) {
	if l := g.currentLane(); l != nil {
		grp.send(l)
		return
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	target, _ := g.c.router.Resolve(ctx, g.r.info.Log, g.shard)
	ctx, stop := target.Context(ctx)
	defer stop()
	l, err := g.c.gets.open(ctx, target)
	if err != nil {
		grp.finish(code.From(err))
		return
	}
	// The reset also fails gets for other shards on this lane; their callers retry.
	unbind := target.OnMove(func(uint32) { l.lane.Reset(code.Cancelled) })
	if old := g.path.Swap(&getPath{l, target, unbind}); old != nil && !old.target.Moved() {
		old.unbind()
	}
	grp.send(l)
}

// send queues the frame; it never waits.
func (grp *getGroup) send(l *requestLane) {
	grp.g.mu.Lock()
	grp.lane = l
	grp.g.mu.Unlock()
	grp.timer.Reset(DefaultRequestTimeout)
	ask := &wire.Get{Log: grp.g.r.info.Log, Shard: grp.g.shard, Stale: grp.g.stale, Keys: grp.keys[len(grp.entries):]}
	if _, err := l.send(ask, grp); err != nil {
		grp.finish(code.From(err))
	}
}

// onProgress restarts the group's timeout and the callers' stall timeouts.
func (grp *getGroup) onProgress() {
	for _, ctx := range grp.callers {
		wait.Progress(ctx)
	}
	grp.restartTimer()
}

// onQueueMoved restarts the timeouts of the group, and of those that wait for its place in the window. It
// leaves the callers' stall timeouts alone, because they bound the retries of a failing get.
func (grp *getGroup) onQueueMoved() {
	g := grp.g
	g.mu.Lock()
	defer g.mu.Unlock()
	grp.restartTimer()
	for _, queued := range g.queue {
		queued.restartTimer()
	}
}

// restartTimer does nothing if the timeout has passed and the group is being finished.
func (grp *getGroup) restartTimer() {
	if grp.timer.Stop() {
		grp.timer.Reset(DefaultRequestTimeout)
	}
}

// onReply takes the reply, in the lane's goroutine.
func (grp *getGroup) onReply(l *requestLane, r reply) {
	got, err := grp.parse(r)
	if err != nil {
		_ = grp.g.path.Load().target.Failed(err) // follows a redirect
		grp.finish(err)
		return
	}
	switch whole := len(got.Entries) == len(grp.keys); {
	case whole && len(grp.keys) > 1:
		grp.body = r.body
		grp.unread.Store(int32(len(grp.keys)))
	default: // the body is not reused: its only caller keeps it, or the response has several parts
		grp.unread.Store(int32(len(grp.keys)) + 1)
	}
	if grp.entries == nil {
		grp.entries = got.Entries
	} else {
		grp.entries = append(grp.entries, got.Entries...)
	}
	if len(grp.entries) < len(grp.keys) {
		grp.send(l)
		return
	}
	grp.finish(nil)
}

func (grp *getGroup) parse(r reply) (*wire.Got, *Error) {
	if r.err != nil {
		return nil, code.From(r.err)
	}
	got := &wire.Got{Entries: make([]wire.Entry, 0, len(grp.keys))}
	var response wire.Frame = got
	if r.head.Type == wire.TypeGotSmall {
		response = (*wire.GotSmall)(got)
	}
	if r.head.Type != response.Type() {
		return nil, code.New(code.Protocol, "get: unexpected response %s", r.head.Type)
	}
	if err := wire.ParseFrame(r.head, response, r.body); err != nil {
		return nil, code.New(code.Protocol, "get: %w", err)
	}
	return got, checkGot(grp.keys[len(grp.entries):], got)
}

// expire fails the group after the default timeout.
func (grp *getGroup) expire() {
	g := grp.g
	g.mu.Lock()
	l, sent := grp.lane, grp.sent
	if !sent {
		g.queue = slices.DeleteFunc(g.queue, func(other *getGroup) bool { return other == grp })
	}
	g.mu.Unlock()
	if sent && (l == nil || !l.forget(grp)) {
		return // already completed, or waiting for a lane with its own timeout
	}
	grp.finish(code.New(code.Timeout, "get: no response within %v", DefaultRequestTimeout).WithClass(Refused))
}

// finish wakes the group's callers and sends the next group.
func (grp *getGroup) finish(err *Error) {
	grp.timer.Stop()
	grp.err = err
	close(grp.done)
	g := grp.g
	g.mu.Lock()
	if grp.sent {
		g.under--
	}
	g.lastKeys, g.lastBytes = 0, 0
	if err == nil {
		g.lastKeys, g.lastBytes = len(grp.keys), len(grp.arena)
	}
	if g.nextCanGrow() {
		g.gather(g.queue[0])
	}
	next := g.take()
	g.mu.Unlock()
	if next != nil {
		next.sendIfConnected()
	}
}

// nextCanGrow reports whether the callers of the group that has just finished should get a chance to join the
// next one. Otherwise they would start a third, and frames would stay small. With several shards, most of them
// go elsewhere, and the lane's reader has other responses to pass on. The caller holds mu.
func (g *getter) nextCanGrow() bool {
	if g.lastKeys < 2 || len(g.queue) == 0 || len(g.r.info.Shards) > 1 {
		return false
	}
	next := g.queue[0]
	return !next.held && len(next.keys) < gatherKeys
}

// sendIfConnected sends the group on the current lane. If there is none, the group fails, and its
// callers retry and open a new lane.
func (grp *getGroup) sendIfConnected() {
	if l := grp.g.currentLane(); l != nil {
		grp.send(l)
		return
	}
	grp.finish(code.New(code.Unavailable, "get: not connected to the shard's leader"))
}
