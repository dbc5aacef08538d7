// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/internal/clock/idletimer"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	coalesce  = 64 << 10  // small frames are joined up to this size
	stepBytes = 256 << 10 // approximate bytes per step, which limits the delay of responses
)

// Serve writes frames until the consumer leaves, the lane breaks or ctx is done. It returns the
// final frame for the caller to send, or nil if the lane is broken.
func (l *Lane) Serve(ctx context.Context) *wire.ConsumeEnd {
	progress := time.NewTimer(idletimer.Shorten(ProgressEvery))
	defer progress.Stop()
	for {
		more, over, end := l.Step(ctx)
		if over {
			return end
		}
		if more {
			select {
			case <-progress.C:
				l.progressIfDue()
				progress.Reset(idletimer.Shorten(ProgressEvery))
			default:
			}
			continue
		}
		select {
		case <-l.wake:
		case <-l.later():
		case <-ctx.Done():
		case <-progress.C:
			l.progressIfDue()
			progress.Reset(idletimer.Shorten(ProgressEvery))
		}
	}
}

// later returns a timer for retrying overloaded shards, or a nil channel if there are none.
func (l *Lane) later() <-chan time.Time {
	if !l.retrying {
		return nil
	}
	return time.After(retryPost)
}

// Step writes some queued frames and reports whether more are ready. If over is true, the consumer
// has left its group and end is the result described at [Lane.Serve].
func (l *Lane) Step(ctx context.Context) (more, over bool, end *wire.ConsumeEnd) {
	leaving := l.takeReplies()
	l.releaseAgain()
	l.retrying = l.pool.again()
	if leaving {
		l.retrying = l.leaveAll() || l.retrying
	}
	more, err := l.writeDeliveries(ctx)
	if len(l.failing) > 0 {
		l.retrying = l.leaveFailed() || l.retrying
	}
	if e := l.flush(); err == nil {
		err = e
	}
	why, told := errors.AsType[*code.Error](context.Cause(ctx)) // if the broker ends the lane, no attempt counts
	switch {
	case err != nil:
		if errors.Is(err, code.ShuttingDown) && !told { // a reset with this code means Leave
			l.Leave()
		}
		l.end(told)
		return false, true, nil
	case ctx.Err() != nil:
		l.end(told)
		end = &wire.ConsumeEnd{Shard: wire.AllShards}
		if told {
			end.Code, end.Message = why.Code, why.Message
		}
		return false, true, end
	case leaving && l.hasLeft():
		l.end(true)
		return false, true, &wire.ConsumeEnd{Shard: wire.AllShards}
	}
	return more, false, nil
}

func (l *Lane) end(orderly bool) {
	l.mu.Lock()
	orderly = orderly || l.leaving
	l.mu.Unlock()
	l.close()
	l.depart(orderly)
	l.cfg.Stats.Lanes.Add(-1)
}

// hasLeft reports whether all members have left and all responses are written.
func (l *Lane) hasLeft() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.staying == 0 && l.asking == 0 && len(l.replies) == 0 && len(l.ends) == 0
}

// takeReplies moves responses and end frames to the output ahead of further messages, since the
// consumer may be waiting for them.
func (l *Lane) takeReplies() (leaving bool) {
	l.mu.Lock()
	l.out = append(l.out, l.replies...)
	if cap(l.replies) > 2*coalesce {
		l.replies = nil
	}
	l.replies = l.replies[:0]
	replyWeight := l.replyWeight
	l.replyWeight = 0
	ends := l.ends
	l.ends = nil
	leaving = l.leaving
	l.mu.Unlock()
	if replyWeight > 0 {
		l.requests.Release(replyWeight)
	}
	for i := range ends {
		l.out = wire.AppendFrame(l.out, 0, &ends[i])
	}
	return leaving
}

// nextDelivery returns the oldest unwritten delivery, and whether it must be discarded.
func (l *Lane) nextDelivery() (h *delivery, over bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.deliveries) == 0 {
		return nil, false
	}
	return l.deliveries[0], l.deliveries[0].m.over
}

func (l *Lane) popDelivery() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.deliveries) > 0 { // else the lane is closed
		l.deliveries[0] = nil
		l.deliveries = l.deliveries[1:]
	}
}

// writeDeliveries writes about stepBytes of messages and reports whether more remain.
func (l *Lane) writeDeliveries(ctx context.Context) (more bool, err error) {
	for written := 0; ; {
		h, over := l.nextDelivery()
		switch {
		case h == nil:
			return false, nil
		case ctx.Err() != nil: // h may be from after the end of the consumer's grant
			return false, nil //nolint:nilerr // the end of the lane is no failure to write
		case l.brokerStops():
			return false, nil
		case over:
			l.fetch = tierread.Waiter{}
			l.pool.addUnwritten(-len(h.Items))
			l.popDelivery()
			continue
		case h.stale():
			l.pool.narrow()
			l.releaseUnwritten()
			return true, nil
		case h.ages() && l.pool.bytesSpent(): // the messages were larger than estimated
			l.releaseUnwritten()
			return true, nil
		case written >= stepBytes:
			return true, nil
		}
		switch waiting, late := l.fetch.Waiting(); {
		case waiting:
			return false, nil
		case late != nil:
			l.fail(h.m, late) // the fetch continues, so the consumer's next attempt gets further
			continue
		}
		n, err := l.writeRun(h)
		if err != nil {
			return false, err
		}
		written += n
		if len(h.Items) == 0 {
			l.popDelivery()
		}
	}
}

func (l *Lane) brokerStops() bool {
	select {
	case <-l.cfg.Stopping:
		return true
	default:
		return false
	}
}

// write sends bytes of frames in order, joining small ones.
func (l *Lane) write(head, body []byte) error {
	if len(l.out)+len(head)+len(body) > coalesce && len(l.out) > 0 && len(body) <= coalesce/4 {
		if err := l.flush(); err != nil {
			return err
		}
	}
	l.out = append(l.out, head...)
	if len(l.out)+len(body) <= coalesce {
		l.out = append(l.out, body...)
		return nil
	}
	err := l.w.Write(l.out, body)
	l.out = l.out[:0]
	l.pool.written()
	return err
}

func (l *Lane) flush() error {
	if len(l.out) == 0 {
		return nil
	}
	err := l.w.Write(l.out)
	l.out = l.out[:0]
	if cap(l.out) > 2*coalesce {
		l.out = nil
	}
	l.pool.written()
	return err
}
