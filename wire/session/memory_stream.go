// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"io"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// pipe is one direction of an in-memory lane. The reader copies straight from the writer's slice,
// unless the write fits in the buffer.
type pipe struct {
	readable, drained chan struct{} // wake the reader and the writer; capacity 1
	done              chan struct{} // closed when writeErr is set

	mu                sync.Mutex
	buffered          *bytes.Buffer // finished writes, which precede offered and readErr; pooled, and nil if empty
	offered           []byte        // the unread part of the current write
	readErr, writeErr error
}

func newPipe() *pipe {
	return &pipe{readable: make(chan struct{}, 1), drained: make(chan struct{}, 1), done: make(chan struct{})}
}

// fail sets the errors of later reads and writes. A nil error changes nothing, and the first wins.
func (p *pipe) fail(readErr, writeErr error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.readErr == nil && readErr != nil {
		p.readErr = readErr
		wait.Signal(p.readable)
	}
	if p.writeErr == nil && writeErr != nil {
		p.writeErr = writeErr
		close(p.done)
	}
}

var pipeBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// readBuffered moves buffered bytes to dst. The caller holds mu.
func (p *pipe) readBuffered(dst []byte) int {
	n := copy(dst, p.buffered.Next(len(dst)))
	if p.buffered.Len() == 0 {
		p.buffered.Reset()
		pipeBuffers.Put(p.buffered)
		p.buffered = nil
	}
	return n
}

// memoryStream is one end of an in-memory lane.
type memoryStream struct {
	conn     *memoryConn
	in, out  *pipe
	deadline time.Time // owned by the reader
}

func (s *memoryStream) Read(dst []byte) (int, error) {
	p := s.in
	var late <-chan time.Time
	for {
		p.mu.Lock()
		n, err := 0, p.readErr
		if p.buffered != nil {
			n, err = p.readBuffered(dst), nil
		} else if err == nil && len(p.offered) > 0 {
			n = copy(dst, p.offered)
			if p.offered = p.offered[n:]; len(p.offered) == 0 {
				wait.Signal(p.drained)
			}
		}
		p.mu.Unlock()
		if n > 0 || err != nil {
			return n, err
		}
		if late == nil && !s.deadline.IsZero() {
			late = time.After(time.Until(s.deadline))
		}
		select {
		case <-p.readable:
		case <-late:
			return 0, code.New(code.Timeout, "lane read: the rest of the frame did not arrive in time")
		}
	}
}

// tryWrite buffers all of src, or returns false.
func (s *memoryStream) tryWrite(src []byte) bool {
	p, capacity := s.out, s.conn.link.buffer
	if len(src) == 0 || len(src) > capacity {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writeErr != nil {
		return false
	}
	if p.buffered == nil {
		p.buffered = pipeBuffers.Get().(*bytes.Buffer)
	}
	if p.buffered.Len()+len(src) > capacity {
		return false
	}
	p.buffered.Write(src)
	wait.Signal(p.readable)
	return true
}

func (s *memoryStream) Write(src []byte, _ bool) (int, error) {
	if s.tryWrite(src) {
		return len(src), nil
	}
	p := s.out
	p.mu.Lock()
	if p.writeErr != nil || len(src) == 0 {
		defer p.mu.Unlock()
		return 0, p.writeErr
	}
	p.offered = src
	p.mu.Unlock()
	wait.Signal(p.readable)
	limit := s.conn.shared.cfg.WriteTimeout
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for before := len(src); ; {
		late := false
		select {
		case <-p.drained:
		case <-p.done:
		case <-timer.C:
			late = true
		}
		p.mu.Lock()
		left, err := len(p.offered), p.writeErr
		if err == nil && late && left == before {
			err = code.New(code.Timeout, "lane write: the peer has read nothing for %v", limit)
		}
		if left == 0 || err != nil {
			p.offered = nil
		}
		p.mu.Unlock()
		switch {
		case left == 0:
			return len(src), nil
		case err != nil:
			return len(src) - left, err
		case late:
			before = left
			timer.Reset(limit)
		}
	}
}

func (s *memoryStream) SetReadDeadline(t time.Time) error {
	s.deadline = t
	return nil
}

func (s *memoryStream) Finish() error {
	s.out.fail(io.EOF, laneError("lane write", 0, false))
	return nil
}

func (s *memoryStream) CancelRead(c code.Code) {
	s.in.fail(laneError("lane read", c, false), laneError("lane write", c, true))
	s.in.mu.Lock()
	defer s.in.mu.Unlock()
	s.in.buffered = nil
}

func (s *memoryStream) Cancel(c code.Code) {
	s.out.fail(laneError("lane read", c, true), laneError("lane write", c, false))
	s.CancelRead(c)
}

func (s *memoryStream) Release() {
	k := s.conn.link
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.streams, s)
	wait.Signal(k.freed)
}

func (s *memoryStream) Done() <-chan struct{} { return s.out.done }
