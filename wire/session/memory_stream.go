// SPDX-License-Identifier: Apache-2.0

package session

import (
	"io"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// pipe is one direction of an in-memory lane. The reader copies straight from the writer's slice.
type pipe struct {
	readable, drained chan struct{} // wake the reader and the writer; capacity 1
	done              chan struct{} // closed when writeErr is set

	mu                sync.Mutex
	offered           []byte // the unread part of the current write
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
		if err == nil && len(p.offered) > 0 {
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

func (s *memoryStream) Write(src []byte, _ bool) (int, error) {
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
}

func (s *memoryStream) Done() <-chan struct{} { return s.out.done }
