// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/frames"
	"margay.dev/client/internal/routing"
	"margay.dev/client/internal/window"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// maxResponseWait is the longest timeout sent to a broker, so that a batch without a quorum is
	// retried within its delivery timeout.
	maxResponseWait = 30 * time.Second
	// responseMargin is how long after that timeout the lane is replaced if no response has arrived.
	responseMargin = 5 * time.Second
	// joinBelow is the largest batch that is copied into a combined write. Larger ones are written
	// in place.
	joinBelow = 16 << 10
)

// publishStream is a lane's current connection. lane.run writes it, and its own goroutine or that of
// its [sharedLane] reads it. A nil stream never fails.
type publishStream struct {
	*leaderLane
	l      *lane
	shared *sharedLane   // nil if the shard has a lane of its own
	share  *window.Share // nil if the log has one shard
	opened time.Time
	down   chan struct{}
	once   sync.Once
	err    error
	wg     sync.WaitGroup
	// useful is set once a batch has been stored over this stream.
	useful atomic.Bool
	// sent is the ticket of the last batch passed to the transport. No later batch can have a
	// response.
	sent atomic.Uint64
	// taken is the ticket of the last batch that run has taken. Those after sent are being encoded.
	// lane.mu guards it.
	taken uint64
	// notBefore is the earliest deadline of those batches, given the lane's progress. run owns it.
	notBefore time.Time
	// retiring is set once the only response still expected is the one to ProducerClose.
	retiring atomic.Bool
	// superseded is set once there is a better path to the leader.
	superseded atomic.Bool
	move       bulkMove

	// Buffers reused by the writer.
	buf     []byte
	batches []batch.Batch

	published wire.Published // reused by the reader
}

func openPublishStream(ctx context.Context, l *lane, target *routing.Target) (*publishStream, error) {
	s := &publishStream{l: l, down: make(chan struct{})}
	ctx = session.OnLaneLimit(ctx, l.atLaneLimit)
	open, sharded := openFunc(openSolo), len(l.r.lanes) > 1
	if sharded && l.solo.Load() <= 0 {
		open = s.openShared
	}
	var err error
	if s.leaderLane, err = openPublishLane(ctx, target, l.r.info.Log, open); err != nil {
		return nil, err
	}
	s.opened = time.Now()
	if sharded {
		s.share = l.r.brokers.acquire(s.conn).window.Join(func() { wait.Signal(l.wake) })
	}
	if s.shared == nil {
		s.wg.Go(s.read)
	}
	return s, nil
}

func (s *publishStream) broken() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.down
}

func (s *publishStream) failed() bool {
	select {
	case <-s.broken():
		return s != nil
	default:
		return false
	}
}

// draining reports whether further batches need another stream.
func (s *publishStream) draining() bool {
	return s != nil && (s.conn.Draining() || s.superseded.Load())
}

func (s *publishStream) fail(err error) {
	s.once.Do(func() {
		s.err = err
		close(s.down)
	})
}

// close ends the stream, and waits for its reader if it has its own. Only run calls it.
func (s *publishStream) close() {
	if s == nil {
		return
	}
	s.fail(errLaneEnded)
	s.leaderLane.close()
	s.wg.Wait()
	s.l.mu.Lock()
	s.releaseAll()
	s.l.mu.Unlock()
	if s.share != nil {
		s.share.Leave(time.Now())
		s.l.r.brokers.release(s.conn)
	}
}

// correlate returns the correlation id for the request with the ticket.
func (s *publishStream) correlate(ticket uint64) uint64 {
	if s.shared != nil {
		return s.shared.register(s, ticket)
	}
	return ticket
}

// send writes whole frames.
func (s *publishStream) send(parts ...[]byte) error {
	s.conn.Asked()
	if s.shared != nil {
		return s.shared.send(s, parts...)
	}
	return s.lane.Write(parts...)
}

// write encodes and sends batches, combining small ones into one write.
func (l *lane) write(s *publishStream, items []*item) error {
	s.batches = s.batches[:0]
	for _, it := range items {
		if err := it.Value.encode(it, l.r.builders, l.p.cfg.compression); err != nil {
			return err
		}
		b, err := it.Value.batchToSend()
		if err != nil {
			return fmt.Errorf("shorten the deadlines of a batch: %w", err)
		}
		s.batches = append(s.batches, b)
	}
	// From here on a response may finish a batch and recycle its buffers.
	s.sent.Store(items[len(items)-1].Ticket)
	s.buf = s.buf[:0]
	now := time.Now()
	for i, it := range items {
		head := wire.Publish{
			Log: l.r.info.Log, Shard: l.shard, Ack: l.p.cfg.ack,
			TimeoutMs: responseWait(max(it.Deadline.Sub(now), s.notBefore.Sub(now))), Batch: s.batches[i],
			Derives: it.Value.derives, External: it.Value.external.External,
		}
		it.Describe(&head, uint32(len(l.r.lanes)))
		head.Attempt = max(head.Attempt, it.Value.external.attempt)
		if marker := it.Value.external.marker; marker != 0 {
			head.Previous = marker
		}
		s.buf = it.Value.appendHead(s.buf, &head, s.correlate(it.Ticket))
		s.choosePath(len(head.Batch))
		if len(head.Batch) <= joinBelow {
			s.buf = append(s.buf, head.Batch...)
			continue
		}
		if err := s.send(s.buf, head.Batch); err != nil {
			return err
		}
		s.buf = s.buf[:0]
	}
	clear(s.batches)
	if len(s.buf) == 0 {
		return nil
	}
	return s.send(s.buf)
}

// appendHead appends the flight's frame up to its batch.
func (f *flight) appendHead(dst []byte, head *wire.Publish, corr uint64) []byte {
	if f.call.KeepMs == 0 {
		return head.AppendHead(dst, corr)
	}
	call := wire.Call{CallSettings: f.call, Publish: *head}
	return call.AppendHead(dst, corr)
}

func responseWait(left time.Duration) uint32 {
	return uint32(min(max(left, time.Millisecond), maxResponseWait) / time.Millisecond)
}

// read processes responses until the stream ends.
func (s *publishStream) read() {
	defer context.AfterFunc(s.l.p.ctx, s.leaderLane.close)() // interrupts a blocked write
	var buf []byte
	for {
		h, body, err := frames.Read(s.lane, buf)
		if buf = body; err == nil {
			err = s.handle(h, body)
		}
		if err != nil {
			s.fail(err)
			s.leaderLane.close() // run may be blocked in a write, and must reconnect
			return
		}
	}
}

// noteResponse updates the pacing with a batch's response. err is nil for an acknowledgement. The caller holds
// the lane's mu.
func (s *publishStream) noteResponse(ticket uint64, err *Error, now time.Time) {
	s.release(ticket)
	s.share.Answered(ticket, err == nil, now)
	switch {
	case err == nil:
		s.l.pace.Stored(ticket, now)
	case err.Code == code.Conflict:
		s.l.pace.Ended() // if its successors fail after all, their own responses show that
	default:
		s.l.pace.Broke()
	}
	if err != nil && err.Code == code.Overloaded {
		s.leaveShared() // the broker paces and charges a lane as a whole
	}
}

// wakeIfReady wakes run after a response if there is more to write. The caller holds mu.
func (l *lane) wakeIfReady() {
	if !l.awake && (l.ended || (l.open != nil && !l.held) || l.health.stream.draining() || lineOf(l).Unwritten() > 0) {
		l.signal()
	}
}
