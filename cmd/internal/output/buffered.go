// SPDX-License-Identifier: Apache-2.0

package output

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"sync"
	"syscall"
	"time"
)

// flushAfter bounds how long a line stays in the buffer. It is too short for a person to notice,
// and long enough to combine many lines into one write.
const flushAfter = 20 * time.Millisecond

// Buffered combines small writes. It flushes 20 ms after a write even if nothing follows, so the
// tail of a quiet stream is never late.
type Buffered struct {
	mu    sync.Mutex
	w     *bufio.Writer
	timer *time.Timer
	armed bool
	err   error // the first failure; later writes would leave a hole in the output
}

// NewBuffered buffers writes to w until Close.
func NewBuffered(w io.Writer) *Buffered {
	b := &Buffered{w: bufio.NewWriterSize(w, 64<<10)}
	b.timer = time.AfterFunc(time.Hour, func() { _ = b.Flush() }) // the error is kept for the next write
	b.timer.Stop()
	return b
}

// With calls write with exclusive use of the buffer, so that its output is not interleaved.
func (b *Buffered) With(write func(io.Writer) error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return b.err
	}
	if b.err = write(b.w); b.err != nil {
		return b.err
	}
	if !b.armed && b.w.Buffered() > 0 {
		b.armed = true
		b.timer.Reset(flushAfter)
	}
	return nil
}

// Flush writes out the buffer.
func (b *Buffered) Flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.armed = false
	if b.err == nil {
		b.err = b.w.Flush()
	}
	return b.err
}

// Close stops the timer and writes out the buffer; it leaves the file open.
func (b *Buffered) Close() error {
	b.timer.Stop()
	return b.Flush()
}

// ReaderLeft reports whether err is from a write to a pipe that its reader has closed, as head does. Only a
// command that survives SIGPIPE sees such an error on standard output.
func ReaderLeft(err error) bool {
	write, ok := errors.AsType[*fs.PathError](err) // a socket's EPIPE is no such error
	return ok && errors.Is(write.Err, syscall.EPIPE)
}
