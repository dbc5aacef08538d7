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
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// maxResponseWait is the longest timeout sent to a broker, so that a batch without a quorum is
	// retried within its delivery timeout.
	maxResponseWait = 30 * time.Second
	// responseMargin is how long after that timeout the lane is replaced if no response has arrived.
	responseMargin = 5 * time.Second
	// joinBelow is the largest batch that is copied into a combined write on a shard's own lane. Larger
	// ones are written in place.
	joinBelow = 16 << 10
)

// publishStream is a lane's current connection. lane.run writes it and its own goroutine reads it,
// unless the goroutines of a [sharedLane] do both. A nil stream never fails.
type publishStream struct {
	*leaderLane
	l      *lane
	shared *sharedLane // nil if the shard has a lane of its own
	rider  rider
	opened time.Time
	down   chan struct{}
	once   sync.Once
	err    error
	wg     sync.WaitGroup
	// writing is held by a shared lane's sender from taking batches until it has copied their frames. run
	// holds it to finish batches or end the stream, which would recycle or renumber them meanwhile.
	writing sync.Mutex
	// useful is set once a batch has been stored over this stream.
	useful atomic.Bool
	// sent is the ticket of the last batch passed to the transport. No later batch can have a
	// response.
	sent atomic.Uint64
	// taken is the ticket of the last batch that the writer has taken. Those after sent are being encoded.
	// lane.mu guards it.
	taken uint64
	// notBefore is the earliest deadline of those batches, given the lane's progress. The writer owns it.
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
	open := openFunc(openSolo)
	if len(l.r.lanes) > 1 && l.solo.Load() <= 0 {
		open = s.openShared
	}
	var err error
	if s.leaderLane, err = openPublishLane(ctx, target, l.r.info.Log, open); err != nil {
		return nil, err
	}
	s.opened = time.Now()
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
	s.writing.Lock() // waits for the sender's turn; its later ones find the stream failed
	defer s.writing.Unlock()
	s.leaderLane.close()
	s.wg.Wait()
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.releaseAll()
}

// correlate returns the correlation id for the request with the ticket.
func (s *publishStream) correlate(ticket uint64) uint64 {
	if s.shared != nil {
		return s.shared.register(s, ticket)
	}
	return ticket
}

// send writes whole frames. On a shared lane they pass its sender, so they must not contain a batch.
func (s *publishStream) send(parts ...[]byte) error {
	s.conn.Asked()
	if s.shared != nil {
		return s.shared.lane.Send(parts...)
	}
	return s.lane.Write(parts...)
}

// writeOwn sends batches on the shard's own lane.
func (l *lane) writeOwn(s *publishStream, items []*item) (err error) {
	s.countSolo(len(items))
	if s.buf, err = l.write(s, items, s.buf[:0]); err != nil || len(s.buf) == 0 {
		return err
	}
	return s.send(s.buf)
}

func (l *lane) encode(items []*item) error {
	for _, it := range items {
		if err := it.Value.encode(it, l.r.builders, l.p.cfg.compression); err != nil {
			return err
		}
	}
	return nil
}

// prepare encodes batches into s.batches.
func (l *lane) prepare(s *publishStream, items []*item) error {
	// From then on a response may finish a batch and recycle its buffers.
	defer s.sent.Store(items[len(items)-1].Ticket)
	if err := l.encode(items); err != nil {
		return err
	}
	s.batches = s.batches[:0]
	for _, it := range items {
		b, err := it.Value.batchToSend()
		if err != nil {
			return fmt.Errorf("shorten the deadlines of a batch: %w", err)
		}
		s.batches = append(s.batches, b)
	}
	return nil
}

// write encodes batches and appends their frames to buf, which the caller must send. On the shard's own lane,
// it sends a large batch itself, together with the frames before it.
func (l *lane) write(s *publishStream, items []*item, buf []byte) ([]byte, error) {
	if err := l.prepare(s, items); err != nil {
		return buf, err
	}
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
		buf = it.Value.appendHead(buf, &head, s.correlate(it.Ticket))
		if len(head.Batch) <= joinBelow || s.shared != nil {
			buf = append(buf, head.Batch...)
			continue
		}
		if err := s.send(buf, head.Batch); err != nil {
			return buf, err
		}
		buf = buf[:0]
	}
	clear(s.batches)
	return buf, nil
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

// wakeIfReady tells the writer after a response if there is more to write. The caller holds mu.
func (l *lane) wakeIfReady() {
	more := l.open != nil || lineOf(l).Unwritten() > 0
	switch s := l.sharedStream(); {
	case l.awake:
	case l.ended, l.health.stream.draining(), more && s == nil:
		l.wakeRun()
	case s != nil:
		now := time.Now()
		if more {
			l.offer(s, now)
		}
		l.wakeRunForLine(now) // a refusal may have begun a pause, which a later record must not outsleep
	}
}
