// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/session"
)

const (
	// The broker's queue for a subscription is small. If it overflows, the subscription reads the log.
	queueRecords = 4096
	queueBytes   = 256 << 10
	// pooledFrame is the size from which a frame's buffer comes from the pool.
	pooledFrame = 32 << 10
	// frameOverhead is counted for each queued frame, so that empty frames are bounded too.
	frameOverhead = 64
)

// frame is a frame of a subscription.
type frame struct {
	header wire.Header
	body   []byte
	pooled *[]byte
}

func (f *frame) release() {
	if f.pooled != nil {
		putBuffer(f.pooled)
	}
	*f = frame{}
}

// subscription reads one shard ahead of its consumer, on a goroutine of its own.
type subscription struct {
	lane    *session.Lane
	started wire.Started
	memory  *fetchMemory
	space   chan struct{} // signals that accepts may have changed
	stopped chan struct{}
	// finished reports that the subscription reached its requested end. Read it only after take has
	// reported the end.
	finished bool

	mu     sync.Mutex
	queue  []frame
	queued int  // bytes in queue, with frameOverhead
	limit  int  // maximum of queued, unless the frame is wanted
	wanted bool // take has found the queue empty
	ended  bool
}

// subscribe starts a subscription to one shard. It signals wake after each frame and at its end.
func (n *native) subscribe(ctx context.Context, request *wire.Subscribe, memory *fetchMemory, wake chan<- struct{}) (*subscription, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	lane, err := n.conn.OpenLane(ctx)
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
	return startSubscription(lane, ok.Shards[0], memory, wake), nil
}

func startSubscription(lane *session.Lane, started wire.Started, memory *fetchMemory, wake chan<- struct{}) *subscription {
	s := &subscription{lane: lane, started: started, memory: memory, space: make(chan struct{}, 1), stopped: make(chan struct{})}
	go func() {
		defer close(s.stopped)
		for s.receive() {
			signal(wake)
		}
		s.mu.Lock()
		s.ended = true
		s.mu.Unlock()
		signal(wake)
	}()
	return s
}

// receive queues the next frame once there is space, and reports whether more can follow.
func (s *subscription) receive() bool {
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
	f := frame{header: h}
	if h.Size >= pooledFrame {
		f.pooled = getBuffer(int(h.Size))
		f.body = (*f.pooled)[:h.Size]
	} else {
		f.body = make([]byte, h.Size)
	}
	if err := s.lane.ReadBody(f.body); err != nil {
		f.release()
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = append(s.queue, f)
	s.wanted = false
	s.count(len(f.body) + frameOverhead)
	return true
}

// count adds to the size of the queue. The caller holds mu.
func (s *subscription) count(bytes int) {
	s.queued += bytes
	s.memory.add(bytes)
}

// accepts reports whether to read a frame of the given size now.
func (s *subscription) accepts(size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wanted { // a fetch is waiting, and must progress whatever the frame's size
		return true
	}
	return s.queued+size <= s.limit && !s.memory.exhausted()
}

// setLimit sets how many bytes to read ahead.
func (s *subscription) setLimit(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = bytes
	signal(s.space)
}

// take returns the next frame, which the caller releases. If there is none, ended reports whether
// that is final.
func (s *subscription) take() (f frame, ok, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer signal(s.space)
	if len(s.queue) == 0 {
		s.queue = nil
		s.wanted = true
		return frame{}, false, s.ended
	}
	f = s.queue[0]
	s.queue[0] = frame{} // the array would keep the body alive
	s.queue = s.queue[1:]
	s.count(-len(f.body) - frameOverhead)
	return f, true, false
}

func (s *subscription) close() {
	s.lane.Reset(0)
	<-s.stopped
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue = nil
	s.count(-s.queued)
}
