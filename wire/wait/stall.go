// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"context"
	"errors"
	"io"
	"time"
)

// Step is the number of bytes that count as progress of a transfer. A peer that trickles fewer within a
// timeout has stalled.
const Step = 16 << 10

type stallKey struct{}

var errStalled = errors.New("stalled")

// stallContext takes its deadline and values from the parent, and its end from ended. If Value exposed
// ended, derived contexts would attach to that, and report a stall as a cancellation.
type stallContext struct {
	context.Context                 //nolint:containedctx // the parent
	ended           context.Context //nolint:containedctx // a child of the parent
	timeout         time.Duration
	timer           *time.Timer
}

// WithStallTimeout is like [context.WithTimeout], except that [Progress] restarts the timeout. The
// context's Deadline is that of its parent.
func WithStallTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ended, end := context.WithCancelCause(parent)
	timer := time.AfterFunc(timeout, func() { end(errStalled) })
	return &stallContext{Context: parent, ended: ended, timeout: timeout, timer: timer}, func() {
		end(nil)
		timer.Stop()
	}
}

func (c *stallContext) Done() <-chan struct{} { return c.ended.Done() }

func (c *stallContext) Err() error {
	err := c.ended.Err()
	if err != nil && errors.Is(context.Cause(c.ended), errStalled) {
		return context.DeadlineExceeded
	}
	return err
}

func (c *stallContext) Value(key any) any {
	if key == (stallKey{}) {
		return c
	}
	return c.Context.Value(key)
}

// AfterFunc saves package context a goroutine for each derived context.
func (c *stallContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.ended, f) }

// Progress restarts every stall timeout from which ctx derives. It is safe for concurrent use.
func Progress(ctx context.Context) {
	if c, ok := ctx.Value(stallKey{}).(*stallContext); ok && c.ended.Err() == nil {
		c.timer.Reset(c.timeout)
		Progress(c.Context)
	}
}

// Body returns body with its [Progress] reported to ctx.
func Body(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	return OnStep(body, func() { Progress(ctx) })
}

// OnStep returns a reader that calls progress after each [Step] of body. It does not call it for a read
// that has failed or reached the end.
func OnStep(body io.ReadCloser, progress func()) io.ReadCloser {
	return &stepReader{ReadCloser: body, progress: progress}
}

type stepReader struct {
	io.ReadCloser
	progress func()
	pending  int // bytes since the last step
}

func (r *stepReader) Read(p []byte) (int, error) {
	// Some readers return only when p is full, such as that of a chunked HTTP body.
	n, err := r.ReadCloser.Read(p[:min(len(p), Step)])
	r.pending += n
	if r.pending >= Step && err == nil {
		r.pending -= Step
		r.progress()
	}
	return n, err
}
