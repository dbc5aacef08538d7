// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"sync"

	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// queueRecords and queueBytes limit the broker's queue for a subscription. They can be small: if
	// the queue overflows, the subscription catches up from the log.
	queueRecords = 4096
	queueBytes   = 256 << 10
	// pooledFrame is the size from which a frame's buffer comes from the pool.
	pooledFrame = 32 << 10
	// frameOverhead is counted for each queued frame, so that empty frames are bounded too.
	frameOverhead = 64
)

// Frame is a frame of a subscription.
type Frame struct {
	Header wire.Header
	Body   []byte
	pooled *[]byte
}

// Release empties the frame, and recycles its buffer.
func (f *Frame) Release() {
	if f.pooled != nil {
		memory.PutBuffer(f.pooled)
	}
	*f = Frame{}
}

// Subscription reads one shard ahead of its consumer, on a goroutine of its own.
type Subscription struct {
	lane    *session.Lane
	Started wire.Started
	Memory  *memory.Fetch
	space   chan struct{} // wakes the goroutine if the queue may have space for the next frame
	stopped chan struct{}
	// finished reports that the subscription reached its requested end. Read it only after Take has
	// reported the end.
	finished bool

	mu     sync.Mutex
	queue  []Frame
	queued int // bytes in queue, with frameOverhead
	limit  int // the most bytes to read ahead
	// wanted is set if Take has found the queue empty. A frame above the limit would block the consumer
	// permanently, so the next one is then read whatever its size.
	wanted bool
	ended  bool
}

// Subscribe starts a subscription to one shard. It signals wake after each frame and at its end.
func (n *Conn) Subscribe(ctx context.Context, request *wire.Subscribe, shared *memory.Fetch, wake chan<- struct{}) (*Subscription, error) {
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	lane, err := n.Session.OpenLane(ctx)
	if err != nil {
		return nil, err
	}
	request.Policy = wire.PolicyCatchUp // a consumer that is slow must lose nothing
	request.QueueRecords = queueRecords
	request.QueueBytes = queueBytes
	var ok wire.Subscribed
	stop := context.AfterFunc(ctx, func() { lane.Reset(0) })
	err = lane.Call(request, &ok)
	stop()
	if err != nil {
		lane.Reset(0)
		return nil, err
	}
	return startSubscription(lane, ok.Shards[0], shared, wake), nil
}

func startSubscription(lane *session.Lane, started wire.Started, shared *memory.Fetch, wake chan<- struct{}) *Subscription {
	s := &Subscription{lane: lane, Started: started, Memory: shared, space: make(chan struct{}, 1), stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		for s.receive() {
			wait.Signal(wake)
		}
		s.mu.Lock()
		s.ended = true
		s.mu.Unlock()
		wait.Signal(wake)
	}()
	return s
}

// receive queues the next frame once there is space, and reports whether more can follow.
func (s *Subscription) receive() bool {
	h, err := s.lane.ReadHeader()
	if err != nil {
		return false
	}
	if h.Type == wire.TypeEnd {
		var end wire.End
		body, err := s.lane.AppendBody(nil)
		s.finished = err == nil && end.Parse(body) == nil && end.Code == 0
		return false
	}
	// The body stays unread meanwhile, so the lane's flow control holds the broker back.
	for !s.accepts(int(h.Size)) {
		select {
		case <-s.space:
		case <-s.lane.Done():
			return false
		}
	}
	f := Frame{Header: h}
	if h.Size >= pooledFrame {
		f.pooled = memory.GetBuffer(int(h.Size))
		f.Body = (*f.pooled)[:h.Size]
	} else {
		f.Body = make([]byte, h.Size)
	}
	if err := s.lane.ReadBody(f.Body); err != nil {
		f.Release()
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, f)
	s.wanted = false
	s.count(len(f.Body) + frameOverhead)
	return true
}

// count adds to the size of the queue. The caller holds mu.
func (s *Subscription) count(bytes int) {
	s.queued += bytes
	s.Memory.Add(bytes)
}

// accepts reports whether to read a frame of the given size now.
func (s *Subscription) accepts(size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wanted { // a fetch is waiting, and must progress whatever the frame's size
		return true
	}
	return s.queued+size <= s.limit && !s.Memory.Exhausted()
}

// SetLimit sets how many bytes to read ahead.
func (s *Subscription) SetLimit(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = bytes
	wait.Signal(s.space)
}

// Take returns the next frame, which the caller releases. If there is none, ended reports whether
// that is final.
func (s *Subscription) Take() (f Frame, ok, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer wait.Signal(s.space)
	if len(s.queue) == 0 {
		s.queue = nil
		s.wanted = true
		return Frame{}, false, s.ended
	}
	f = s.queue[0]
	s.queue[0] = Frame{} // the array would keep the body alive
	s.queue = s.queue[1:]
	s.count(-len(f.Body) - frameOverhead)
	return f, true, false
}

// Close ends the subscription, and waits for its goroutine.
func (s *Subscription) Close() {
	s.lane.Reset(0)
	<-s.stopped
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = nil
	s.count(-s.queued)
}
