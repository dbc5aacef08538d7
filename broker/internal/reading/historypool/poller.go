// SPDX-License-Identifier: Apache-2.0

package historypool

import (
	"os"
	"runtime"
	"syscall"
	"time"
)

// poller lets a goroutine wait until the Go runtime has polled the network. The zero value is ready.
//
// The runtime has no call for that. But it polls only if a core has no goroutine to run, and a goroutine
// that waits for a pipe is woken only by a poll. So the goroutine writes to a pipe, and waits for it
// without first trying to read.
type poller struct {
	r, w *os.File // nil until the first yield
	raw  syscall.RawConn
}

// yield returns after the next poll, or after the timeout.
func (p *poller) yield(timeout time.Duration) {
	if err := p.awaitPoll(timeout); err != nil {
		// Descriptors have run out, or the system cannot poll pipes. The goroutines that are already
		// runnable still go first.
		p.close()
	}
	runtime.Gosched() // the same poll may have woken others, which must run first
}

func (p *poller) awaitPoll(timeout time.Duration) error {
	if err := p.open(); err != nil {
		return err
	}
	if err := p.r.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	var token [1]byte
	var written bool
	var failed error
	_ = p.raw.Read(func(uintptr) (done bool) { // fails at the deadline, which ends the rest too
		if written {
			return true
		}
		_, failed = p.w.Write(token[:])
		written = failed == nil
		return !written
	})
	if !written {
		return failed
	}
	if err := p.r.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	_, err := p.r.Read(token[:])
	return err
}

func (p *poller) open() (err error) {
	if p.r != nil {
		return nil
	}
	if p.r, p.w, err = os.Pipe(); err != nil {
		return err
	}
	p.raw, err = p.r.SyscallConn()
	return err
}

func (p *poller) close() {
	if p.r != nil {
		_, _ = p.r.Close(), p.w.Close() // nothing is lost with them
	}
	*p = poller{}
}
