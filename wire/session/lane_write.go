// SPDX-License-Identifier: Apache-2.0

package session

import (
	"cmp"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// rare is the idle time after which a woken writer exits again instead of waiting for more.
	rare = time.Second
	// keepBuffer is the largest outbound buffer that is reused.
	keepBuffer = 2 << 20
	// maxGrown is the size beyond which a queue begins another buffer. Growing one would copy the
	// backlog again and again, into memory that is too large to reuse.
	maxGrown = 256 << 10
	// maxDirect limits the bytes that bypass the writer between two blocking writes. QUIC would
	// buffer as much as the peer's window allows, even if the peer acknowledges nothing.
	maxDirect = 32 << 10
)

// outbound is the queue of Send and the state of the goroutine that empties it.
type outbound struct {
	mu sync.Mutex
	// queued fills while the writer writes an earlier buffer, whose size is busy. All buffers are pooled,
	// so an idle lane holds none; queued is nil when empty. The queue owns a buffer until the writer
	// takes it, and the writer recycles it once the transport has copied it.
	queued *[]byte
	busy   int
	// remainder is the size of what a direct write has left in the transport, until the writer drains it.
	remainder int
	// filled holds the buffers that precede queued, oldest first. Each has whole frames, because a
	// [Lane.Write] may come between two. It is empty unless the writer is awake.
	filled      []*[]byte
	filledBytes int
	// awake is set while the writer runs or has been woken.
	awake     bool
	started   bool
	finishing bool
	err       error
	// idleAt is when the writer last became idle, and often whether it was needed again within rare.
	// Otherwise it exits when idle, because most lanes send a few frames and then wait for hours.
	idleAt time.Time
	often  bool
	// drained, if set, is called once the lane holds at most drainedAt bytes.
	drained   func()
	drainedAt int

	gather atomic.Bool

	wake    chan struct{}
	stopped chan struct{}
}

var outBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Send queues whole frames, all or none, without blocking. Frames that queue up are written together.
// It returns [ErrLaneFull] if the queue is not empty and would exceed [Config.OutboundBytes], and the
// lane's error if it is finished or broken. The caller may reuse the frames.
func (l *Lane) Send(frames ...[]byte) error { return l.send(frames, true) }

// SendLater is like [Lane.Send], but leaves any system call to the lane's writer. Use it if the caller
// has many more lanes to serve.
func (l *Lane) SendLater(frames ...[]byte) error {
	_, overTCP := l.stream.(*tlsStream) // QUIC's direct write only copies
	return l.send(frames, !overTCP)
}

func (l *Lane) send(frames [][]byte, direct bool) error {
	size := 0
	for _, f := range frames {
		size += len(f)
	}
	o := &l.out
	o.mu.Lock()
	if err := l.admit(size); err != nil {
		o.mu.Unlock()
		return err
	}
	for _, f := range frames {
		*o.queued = append(*o.queued, f...)
	}
	l.shared.cfg.Stats.Outbound.Add(int64(size))
	return l.dispatch(direct)
}

// SendFrame is like [Lane.Send], but encodes one frame directly into the queue.
func (l *Lane) SendFrame(corr uint64, f wire.Frame) error {
	o := &l.out
	o.mu.Lock()
	size := wire.HeaderSize + f.Size()
	if err := l.admit(size); err != nil {
		o.mu.Unlock()
		return err
	}
	l.shared.cfg.Stats.Outbound.Add(int64(size))
	*o.queued = wire.AppendFrame(*o.queued, corr, f)
	return l.dispatch(true)
}

// SetGather sets whether [Lane.Send] and [Lane.SendFrame] let other runnable goroutines add their
// frames before the write. That saves packets and system calls if many goroutines send, and costs a
// wake-up otherwise. It never waits for a timer. The default is false.
func (l *Lane) SetGather(on bool) { l.out.gather.Store(on) }

// HoldsAtMost reports whether at most n bytes from [Lane.Send] await a write. If more do, the lane's
// writer calls drained once that is no longer so, unless the lane ends first. drained must not block.
// It replaces the function of an earlier call.
func (l *Lane) HoldsAtMost(n int, drained func()) bool {
	o := &l.out
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.held() <= n {
		return true
	}
	o.drained, o.drainedAt = drained, n
	return false
}

// held returns the bytes that await a write. The caller holds mu.
func (o *outbound) held() int {
	n := o.remainder + o.busy + o.filledBytes
	if o.queued != nil {
		n += len(*o.queued)
	}
	return n
}

// take removes the oldest buffer from the queue, or returns nil if it is empty. The caller holds mu.
func (o *outbound) take() *[]byte {
	if len(o.filled) == 0 {
		b := o.queued
		o.queued = nil
		return b
	}
	b := o.filled[0]
	o.filled = slices.Delete(o.filled, 0, 1)
	o.filledBytes -= len(*b)
	return b
}

// admit checks the queue's bound and provides a buffer. The caller holds out.mu.
func (l *Lane) admit(size int) error {
	o := &l.out
	if o.err != nil {
		return o.err
	}
	if o.finishing {
		return code.New(code.Closed, "lane send: the lane is already closed for writing")
	}
	if held := o.held(); held > 0 && held+size > l.shared.cfg.OutboundBytes {
		return ErrLaneFull
	}
	if q := o.queued; q != nil && len(*q) > 0 && len(*q)+size > max(cap(*q), maxGrown) {
		o.filled = append(o.filled, q)
		o.filledBytes += len(*q)
		o.queued = nil
	}
	if o.queued == nil {
		o.queued = outBuffers.Get().(*[]byte)
	}
	return nil
}

// dispatch passes the queue to the transport or to the writer, and releases out.mu.
func (l *Lane) dispatch(direct bool) error {
	o := &l.out
	if direct && !o.awake && !o.gather.Load() && l.tryWrite(*o.queued) {
		if o.remainder == 0 {
			l.dropQueue()
			return nil
		}
		l.recycle(o.take())
	}
	if !o.started {
		o.stopped = make(chan struct{})
		if !l.shared.spawn(l.writeLoop) {
			l.dropQueue()
			return code.New(code.Closed, "lane send: the connection is closed")
		}
		o.started, o.awake, o.often = true, true, time.Since(o.idleAt) < rare
	}
	l.wakeWriter()
	return nil
}

// dropQueue empties the queue and releases out.mu.
func (l *Lane) dropQueue() {
	queued := l.out.queued
	l.out.queued = nil
	l.out.mu.Unlock()
	l.recycle(queued)
}

// tryWrite writes p if that is possible without blocking, which saves a wake-up of the writer. It may
// set out.remainder. The caller holds out.mu.
func (l *Lane) tryWrite(p []byte) bool {
	q, ok := l.stream.(interface{ tryWrite(p []byte) bool })
	if !ok {
		return false
	}
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	default:
		return false
	}
	taken := false
	if s, ok := l.stream.(*tlsStream); ok { // the kernel bounds these bytes itself
		taken, l.out.remainder = s.writeDirect(p)
	}
	if !taken {
		if l.direct+len(p) > maxDirect || !q.tryWrite(p) {
			return false
		}
		l.direct += len(p)
	}
	l.shared.cfg.Stats.BytesOut.Add(uint64(len(p)))
	return true
}

// wakeWriter releases out.mu and wakes the writer unless it is awake.
func (l *Lane) wakeWriter() {
	o := &l.out
	wake := !o.awake
	o.awake = true
	o.mu.Unlock()
	if wake {
		o.wake <- struct{}{} // never blocks: the writer receives before it clears awake
	}
}

// writeLoop writes the queue until the lane ends or is rarely used.
func (l *Lane) writeLoop() {
	o := &l.out
	defer close(o.stopped)
	for {
		if o.gather.Load() {
			runtime.Gosched()
		}
		o.mu.Lock()
		if o.busy = 0; o.drained != nil && o.held() <= o.drainedAt {
			drained := o.drained
			o.drained = nil
			o.mu.Unlock()
			drained()
			continue
		}
		if o.remainder > 0 {
			o.busy, o.remainder = o.remainder, 0
			o.mu.Unlock()
			l.drainRemainder()
			continue
		}
		batch := o.take()
		if o.err != nil || (batch == nil && o.finishing) {
			for ; batch != nil; batch = o.take() {
				l.recycle(batch)
			}
			o.mu.Unlock()
			l.endStream()
			return
		}
		if batch == nil {
			stay := o.often
			o.awake, o.started, o.idleAt = false, stay, time.Now()
			o.mu.Unlock()
			if !stay {
				return
			}
			select {
			case <-o.wake:
				o.often = time.Since(o.idleAt) < rare
			case <-l.stream.Done(): // the lane is broken, and its owner may never close it
				_, err := l.stream.Write(nil, false) // returns the cause
				l.fail(cmp.Or(err, error(code.Closed)))
			}
			continue
		}
		o.busy = len(*batch)
		o.mu.Unlock()
		_ = l.Write(*batch) // records a failure, which ends the next iteration
		l.recycle(batch)
	}
}

func (l *Lane) recycle(b *[]byte) {
	if b == nil {
		return
	}
	l.shared.cfg.Stats.Outbound.Add(-int64(len(*b)))
	if cap(*b) <= keepBuffer {
		*b = (*b)[:0]
		outBuffers.Put(b)
	}
}

// endStream finishes the outbound direction once everything queued is written, or cannot be.
func (l *Lane) endStream() {
	l.turn <- struct{}{}
	_ = l.stream.Finish() // fails only on a stream that is cancelled
	<-l.turn
}

// fail records why nothing can be written any more.
func (l *Lane) fail(err error) {
	l.out.mu.Lock()
	if l.out.err == nil {
		l.out.err = err
	}
	l.out.mu.Unlock()
}

// Write writes the parts contiguously and returns when the transport has accepted them. If it makes
// no progress for [Config.WriteTimeout], it resets the lane. After an error, read the lane: the peer
// may have sent its reason. Write and [Lane.Send] are not ordered relative to each other.
func (l *Lane) Write(parts ...[]byte) error {
	last := len(parts) - 1
	for last >= 0 && len(parts[last]) == 0 {
		last--
	}
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	for i, p := range parts[:last+1] {
		if len(p) == 0 {
			continue // QUIC would report the expired deadline of an earlier write
		}
		n, err := l.stream.Write(p, i < last)
		l.shared.cfg.Stats.BytesOut.Add(uint64(n))
		if err != nil {
			l.writeFailed(err)
			return err
		}
		l.direct = 0 // the transport now buffers at most one packet
	}
	return nil
}

// writeFailed records a failed write, and resets the lane if the peer has stopped reading.
func (l *Lane) writeFailed(err error) {
	l.fail(err)
	if errors.Is(err, code.Timeout) {
		l.stream.Cancel(code.Timeout)
	} // otherwise the outbound direction has ended already, and the peer's last response may be in flight
}

// drainRemainder completes a direct write over TLS.
func (l *Lane) drainRemainder() {
	l.turn <- struct{}{}
	defer func() { <-l.turn }()
	if err := l.stream.(*tlsStream).drain(); err != nil {
		l.writeFailed(err)
	}
}

// finish ends the outbound direction after the queued frames, and waits for that.
func (l *Lane) finish() error {
	o := &l.out
	o.mu.Lock()
	first := !o.finishing
	o.finishing = true
	started := o.started
	if started {
		l.wakeWriter()
		<-o.stopped
	} else {
		o.mu.Unlock()
		if first {
			l.endStream()
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}
