// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// maxPollLead is the longest time before a caller's deadline at which it asks for its call's last error.
const maxPollLead = 500 * time.Millisecond

// lastError is the error of a pending call's last failed attempt, as far as its caller knows. A call expires
// just after its caller's deadline, so the outcome would report that error too late.
type lastError struct{ text atomic.Pointer[string] }

func (e *lastError) note(got *wire.CallOutcome) {
	if got.State == batch.CallPending && len(got.Value) > 0 {
		e.text.Store(new(string(got.Value)))
	}
}

func (e *lastError) get() string {
	if text := e.text.Load(); text != nil {
		return *text
	}
	return ""
}

// pollBeforeDeadline asks for the error shortly before the deadline of ctx, unless stop is called first. The
// request ends with ctx.
func (e *lastError) pollBeforeDeadline(ctx context.Context, c *Client, ask wire.AwaitCall) (stop func() bool) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return func() bool { return false }
	}
	left := time.Until(deadline)
	return time.AfterFunc(left-min(left/8, maxPollLead), func() {
		poll := ask
		poll.Wait = false
		var got wire.CallOutcome
		if c.awaits.call(ctx, &poll, &got) == nil {
			e.note(&got)
		}
	}).Stop
}

// afterFailure returns the end of an error's text that reports a call's last error, if it has one.
func afterFailure(reason string) string {
	if reason == "" {
		return ""
	}
	return "; its last attempt failed: " + reason
}
