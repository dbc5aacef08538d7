// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// ErrLaneFull means that [Lane.Send] would exceed [Config.OutboundBytes], because the peer reads
// too slowly. Nothing was queued. The caller decides whether to drop the frame, wait or reset the
// lane.
var ErrLaneFull = errors.New("lane send: outbound buffer is full")

// stream is a lane's transport: one byte stream in each direction. Each direction can be finished,
// which delivers all bytes first, or cancelled immediately with a code. All errors except io.EOF
// are of type *code.Error.
type stream interface {
	Read(p []byte) (int, error)
	// Write blocks until the peer accepts p. If it makes no progress for Config.WriteTimeout, it
	// fails with code.Timeout, and so ends the outbound direction. If more is set, another write
	// follows immediately, and p may be buffered until then.
	Write(p []byte, more bool) (int, error)
	SetReadDeadline(t time.Time) error
	// Finish ends the outbound direction cleanly.
	Finish() error
	// CancelRead ends the inbound direction at once; the peer's writes fail with the code.
	CancelRead(c code.Code)
	// Cancel ends both directions immediately. Bytes in flight are lost, even after Finish.
	Cancel(c code.Code)
	// Release frees the stream, which must not be used again.
	Release()
	// Done is closed when nothing can be written any more.
	Done() <-chan struct{}
}

// Lane is one bidirectional stream of frames. One goroutine may read it, and any number may write
// to it. Its owner must call [Lane.Close] or [Lane.Reset].
type Lane struct {
	shared *shared
	stream stream
	in     inbound

	// turn is the write lock, which keeps the bytes of one call together. It is a channel rather
	// than a mutex because it is held across writes.
	turn   chan struct{}
	direct int // bytes written without blocking since the last blocking write; guarded by turn
	out    outbound

	closing sync.Once
	closed  chan struct{}
}

func newLane(s *shared, st stream) *Lane {
	s.cfg.Stats.OpenLanes.Add(1)
	l := &Lane{shared: s, stream: st, turn: make(chan struct{}, 1), closed: make(chan struct{})}
	l.in.small = make([]byte, firstBuffer)
	l.out.wake = make(chan struct{}, 1)
	return l
}

// Done is closed when nothing can be sent any more: after CloseWrite, Close or Reset, after a write has
// failed, when the peer stops reading, and when the connection ends.
func (l *Lane) Done() <-chan struct{} { return l.stream.Done() }

// Closed is closed once the lane's owner has called [Lane.Close] or [Lane.Reset].
func (l *Lane) Closed() <-chan struct{} { return l.closed }

// CloseWrite sends the queued frames and ends the outbound direction. The peer reads [io.EOF] after
// the last frame. The lane can still be read.
func (l *Lane) CloseWrite() error { return l.finish() }

// Close sends the queued frames, ends both directions and waits for the lane's goroutine. It stops
// waiting if the peer reads nothing for [Config.WriteTimeout]. Further data from the peer is
// discarded. Calling Close after Close or Reset does nothing.
func (l *Lane) Close() error {
	err := l.finish()
	l.end(0)
	return err
}

// Reset ends both directions immediately, drops the queued frames and sends c to the peer. It waits
// for the lane's goroutine.
func (l *Lane) Reset(c code.Code) {
	l.stream.Cancel(c)
	_ = l.finish() // the stream is cancelled: this only waits
	l.end(c)
}

func (l *Lane) end(c code.Code) {
	l.closing.Do(func() {
		l.stream.CancelRead(c)
		l.stream.Release()
		l.shared.cfg.Stats.OpenLanes.Add(-1)
		close(l.closed)
	})
	<-l.closed
}

// Refuse responds with err to the frame whose header was just read. The next read skips the frame's
// body, and the lane stays open. Use it with [wire.Header.Supported] to reject frames from a newer
// peer.
func (l *Lane) Refuse(h wire.Header, err error) error {
	return l.SendFrame(h.Corr, wire.NewError(err))
}

// ReadSupported is like [Lane.ReadHeader], but skips frames with a type or flag that this build
// does not know. It responds to each with [code.Unsupported].
func (l *Lane) ReadSupported() (wire.Header, error) {
	for {
		h, err := l.ReadHeader()
		if err != nil {
			return h, err
		}
		unsupported := h.Supported()
		if unsupported == nil {
			return h, nil
		}
		if err := l.Refuse(h, unsupported); err != nil {
			return h, err
		}
	}
}

const laneLimitInterval = 100 * time.Millisecond

type laneLimitKey struct{}

// OnLaneLimit returns a context with which [Conn.OpenLane] calls relieve while it waits at the peer's lane
// limit: at once, and then every 100 ms. relieve can close other lanes, and must not block.
func OnLaneLimit(ctx context.Context, relieve func()) context.Context {
	return context.WithValue(ctx, laneLimitKey{}, relieve)
}

// reportLaneLimit calls the function of [OnLaneLimit] until stop is called.
func reportLaneLimit(ctx context.Context) (stop func()) {
	relieve, ok := ctx.Value(laneLimitKey{}).(func())
	if !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for ctx.Err() == nil {
			relieve()
			wait.Sleep(ctx, laneLimitInterval)
		}
	})
	return func() {
		cancel()
		reporter.Wait()
	}
}
