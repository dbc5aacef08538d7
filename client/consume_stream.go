// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/prefetch"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// arrivalPiece is how many bytes of a frame count as progress.
const arrivalPiece = 32 << 10

// read processes frames until the lane fails, or returns nil after a clean leave. It never waits
// for the application, which may itself be waiting for a response on this lane.
func (l *consumeLane) read() error {
	for {
		h, err := l.lane.ReadSupported()
		if err != nil {
			return err
		}
		if h.Type == wire.TypeMessages {
			err = l.takeMessages(h)
		} else {
			if h.Size > frames.MaxSmall {
				return code.New(code.Protocol, "frame %s: body of %d bytes is too large", h.Type, h.Size)
			}
			if l.small, err = l.lane.AppendBody(l.small[:0]); err != nil {
				return err
			}
			var over bool
			if over, err = l.take(h, l.small); over {
				return nil
			}
		}
		if err != nil {
			return err
		}
	}
}

func (l *consumeLane) takeMessages(h wire.Header) error {
	body := l.allocate(int(h.Size))
	at, stall, err := l.readMessages(body)
	if err != nil {
		return err
	}
	var f wire.Messages
	if err := wire.ParseFrame(h, &f, body); err != nil {
		return err
	}
	d, err := prefetch.CheckDelivery(&f)
	if err != nil {
		return err
	}
	g := l.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.state.Serves(f.Shard) { // else it ended a moment ago
		l.useful = true
		s := g.shards[f.Shard]
		s.damaged = false
		s.wait.Reset()
	}
	l.state.Deliver(d, stall, at)
	return nil
}

// readMessages reads the body of a Messages frame, which may take longer than the ack wait. It returns
// the arrival time, and the longest time without progress.
func (l *consumeLane) readMessages(body []byte) (at time.Time, stall time.Duration, _ error) {
	at = time.Now()
	for {
		n := min(len(body), arrivalPiece)
		if err := l.lane.ReadBody(body[:n]); err != nil {
			return at, 0, err
		}
		took := time.Since(at)
		at = at.Add(took)
		stall = max(stall, took)
		body = body[n:]
		if len(body) == 0 {
			return at, stall, nil
		}
		l.g.mu.Lock()
		l.state.Progressed(at)
		l.g.mu.Unlock()
	}
}

// take processes a frame without messages. Over reports whether it was the last frame.
func (l *consumeLane) take(h wire.Header, body []byte) (over bool, _ error) {
	switch h.Type {
	case wire.TypeSettled:
		var f wire.Settled
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return false, err
		}
		return false, l.onResponse(func() *Error { return l.state.Settled(h.Corr, &f) })
	case wire.TypeExtended:
		var f wire.Extended
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return false, err
		}
		return false, l.onResponse(func() *Error { return l.state.Extended(h.Corr, &f, time.Now()) })
	case wire.TypeGroupChanged:
		var f wire.GroupChanged
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return false, err
		}
		return false, l.groupChanged(&f)
	case wire.TypeShardTime:
		var f wire.ShardTime
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return false, err
		}
		l.g.mu.Lock()
		l.state.ShardTime(&f, time.Now())
		l.g.mu.Unlock()
		return false, nil
	case wire.TypeProgress:
		var f wire.Progress
		return false, f.Parse(body)
	case wire.TypeConsumeEnd:
		var f wire.ConsumeEnd
		if err := wire.ParseFrame(h, &f, body); err != nil {
			return false, err
		}
		return l.takeEnd(&f)
	case wire.TypeError:
		return false, l.takeError(h.Corr, code.From(frames.Error(body)))
	default:
		return false, frames.Unexpected(h, "consume")
	}
}

// onResponse applies the response to a settlement or an extension. An error ends the lane.
func (l *consumeLane) onResponse(apply func() *Error) error {
	g := l.g
	g.mu.Lock()
	defer g.mu.Unlock()
	l.useful = true
	err := apply()
	g.finish()
	return orNil(err)
}

func (l *consumeLane) groupChanged(f *wire.GroupChanged) error {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	err := l.state.GroupChanged(f)
	l.g.recheckClaims()
	return orNil(err)
}

func (l *consumeLane) takeError(corr uint64, err *Error) error {
	if err.Code == code.Unauthenticated && l.g.c.renews() {
		l.conn.Reauthenticate() // retry with a renewed token
		err.Class = Refused
	}
	switch {
	case corr == 0 || corr == prefetch.CorrConsume || corr == prefetch.CorrLeave:
		return err
	case corr < prefetch.CorrExtend && (err.Code == code.Protocol || err.Code == code.CorruptBatch):
		return err // a refused settlement with such a code concerns the whole lane
	default:
		return l.onResponse(func() *Error { return l.state.Refused(corr, err, time.Now()) })
	}
}

func (l *consumeLane) takeEnd(f *wire.ConsumeEnd) (over bool, _ error) {
	if f.Shard == wire.AllShards && f.Code == 0 {
		return true, nil
	}
	err := code.New(code.Unavailable, "the broker ended the claims of shard %d", f.Shard)
	if f.Code != 0 {
		err = endedByBroker(f.Code, "consume "+l.g.q.name+": "+f.Message)
	}
	if f.Shard == wire.AllShards {
		return false, err
	}
	if !l.g.shardEnded(l, f.Shard, err) {
		return false, err
	}
	return false, nil
}

// allocate returns a buffer of n bytes. Small buffers share one allocation.
func (l *consumeLane) allocate(n int) []byte {
	if n > arenaBelow {
		return make([]byte, n)
	}
	if n > len(l.arena) {
		l.arena = make([]byte, arenaChunk)
	}
	out := l.arena[:n:n]
	l.arena = l.arena[n:]
	return out
}

// keepWriteBuffer is the largest write buffer that is reused.
const keepWriteBuffer = 256 << 10

// write sends pending frames until the lane ends.
func (l *consumeLane) write(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var buf []byte
	for {
		var at time.Time
		if buf, at = l.gather(buf[:0], time.Now()); len(buf) > 0 {
			if l.lane.Write(buf) != nil {
				return
			}
			if cap(buf) > keepWriteBuffer {
				buf = nil
			}
			continue
		}
		resetTimer(timer, at)
		select {
		case <-l.wake:
		case <-timer.C:
		case <-l.down:
			return
		case <-ctx.Done():
			return
		}
		if l.overdue(time.Now()) {
			return // Leave went unanswered; closing the lane releases the messages too
		}
	}
}

// gather appends the frames to send now, and returns when to call it again.
func (l *consumeLane) gather(buf []byte, now time.Time) (_ []byte, at time.Time) {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	return l.state.Gather(buf, now)
}

// overdue reports whether the response to Leave is late.
func (l *consumeLane) overdue(now time.Time) bool {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	return l.state.Overdue(now)
}
