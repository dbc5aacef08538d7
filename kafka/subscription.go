// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"slices"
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
	space   chan struct{} // signals that the queue has shrunk
	stopped chan struct{}
	// finished reports that the subscription reached its requested end. Read it only after take has
	// reported the end.
	finished bool

	mu     sync.Mutex
	queue  []frame
	queued int // bytes
	limit  int // the size of the queue at which reading pauses
	ended  bool
}

// subscribe starts a subscription to one shard. It signals wake after each frame and at its end.
func (n *native) subscribe(ctx context.Context, request *wire.Subscribe, wake chan<- struct{}) (*subscription, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	lane, err := n.conn.OpenLane(ctx)
	if err != nil {
		return nil, err
	}
	request.Policy, request.QueueRecords, request.QueueBytes = wire.PolicyCatchUp, queueRecords, queueBytes
	var ok wire.Subscribed
	stop := context.AfterFunc(ctx, func() { lane.Reset(0) })
	err = lane.Call(request, &ok)
	if stop(); err != nil {
		lane.Reset(0)
		return nil, err
	}
	s := &subscription{lane: lane, started: ok.Shards[0], space: make(chan struct{}, 1), stopped: make(chan struct{}), limit: 1}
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
	return s, nil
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
	for s.full() {
		select {
		case <-s.space:
		case <-s.lane.Done():
			return false
		}
	}
	f := frame{header: h}
	if h.Size >= pooledFrame {
		f.pooled = getBuffer()
		*f.pooled = slices.Grow(*f.pooled, int(h.Size))
		f.body = (*f.pooled)[:h.Size]
	} else {
		f.body = make([]byte, h.Size)
	}
	if s.lane.ReadBody(f.body) != nil {
		f.release()
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queue, s.queued = append(s.queue, f), s.queued+len(f.body)+frameOverhead
	return true
}

func (s *subscription) full() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queued >= s.limit
}

// setLimit sets how many bytes to read ahead. One frame is always allowed.
func (s *subscription) setLimit(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = max(bytes, 1)
	signal(s.space)
}

// take returns the next frame, which the caller releases. If there is none, ended reports whether
// that is final.
func (s *subscription) take() (f frame, ok, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 {
		s.queue = nil
		return frame{}, false, s.ended
	}
	f, s.queue[0] = s.queue[0], frame{}
	s.queue, s.queued = s.queue[1:], s.queued-len(f.body)-frameOverhead
	signal(s.space)
	return f, true, false
}

func (s *subscription) close() {
	s.lane.Reset(0)
	<-s.stopped
}
