// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
)

// callbacks runs the application's functions on the goroutines of a client or of one of its objects.
//
// Close waits for those goroutines, so that no callback runs after it. A Close inside a callback would wait for
// itself. It therefore leaves the work to another goroutine, for which any later Close waits in effect, because it
// waits for the same things.
type callbacks struct {
	client  *callbacks   // the client's, which also count these; nil for the client's own
	running atomic.Int32 // calls that have not returned
	closing atomic.Bool  // a callback has closed the object
}

// run calls f. [callbacks.inside] looks for its name on the stack.
func (k *callbacks) run(f func()) {
	k.running.Add(1)
	defer k.running.Add(-1)
	if k.client != nil {
		k.client.run(f)
		return
	}
	f()
}

// notify is run for an object's notification, of which there is none after a Close has returned.
func (k *callbacks) notify(f func()) {
	if !k.closing.Load() && !k.client.closing.Load() {
		k.run(f)
	}
}

// inside reports whether the caller may be one of these callbacks. It reads the stack, because Close has no
// argument that could tell a callback from another goroutine, which must still wait.
func (k *callbacks) inside() bool {
	if k.running.Load() == 0 {
		return false
	}
	return onStack(func(function string) bool { return strings.HasSuffix(function, "/client.(*callbacks).run") })
}

// onStack reports whether the name of any function that the goroutine is in matches.
func onStack(matches func(function string) bool) bool {
	callers := make([]uintptr, 64)
	for runtime.Callers(0, callers) == len(callers) {
		callers = make([]uintptr, 2*len(callers))
	}
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, more := frames.Next()
		if matches(frame.Function) {
			return true
		}
		if !more {
			return false
		}
	}
}

// closeLater starts closeNow on another goroutine, and ends the notifications.
func (k *callbacks) closeLater(closeNow func()) {
	k.closing.Store(true)
	go closeNow()
}

// drainLater is closeLater for Drain, and returns Drain's error. The drain keeps only the deadline of ctx,
// because the callback is likely to cancel ctx as it returns.
func (k *callbacks) drainLater(ctx context.Context, what string, drain func(context.Context) error) error {
	deadline, limited := ctx.Deadline()
	k.closeLater(func() {
		detached := context.WithoutCancel(ctx)
		if limited {
			var cancel context.CancelFunc
			detached, cancel = context.WithDeadline(detached, deadline)
			defer cancel()
		}
		_ = drain(detached) // its caller has been told that the outcome is unknown
	})
	err := code.New(code.Cancelled, "drain %s: a callback cannot wait for the drain, which continues in the background", what)
	return err.WithClass(Unknown)
}

// calledCredential runs a credential as a callback, because it calls token sources and observers.
type calledCredential struct {
	credential
	callbacks *callbacks
}

func (c calledCredential) Token(ctx context.Context) (token string, expires time.Time, err error) {
	c.callbacks.run(func() { token, expires, err = c.credential.Token(ctx) })
	return token, expires, err
}

func (c calledCredential) Renew(ctx context.Context, old string) (token string, expires time.Time, err error) {
	c.callbacks.run(func() { token, expires, err = c.credential.Renew(ctx, old) })
	return token, expires, err
}

// linkCredential returns the credential for the client's connections, or nil if it has none.
func (c *Client) linkCredential() credential {
	if c.cfg.credential == nil {
		return nil
	}
	return calledCredential{c.cfg.credential, &c.callbacks}
}
