// SPDX-License-Identifier: Apache-2.0

package client

import (
	"slices"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
)

// Closing a consumer releases its messages without counting an attempt. A deferred Close also runs if a message
// makes the application panic, and a release would let that message crash its workers for ever.

// reasonPanicked is kept with a message that made the body of a loop panic.
const reasonPanicked = "its consumer panicked"

// notePanic records that a loop's body did not return from m, unless m is nil. It must not settle m, because
// the application may recover and do that itself.
func (g *Consumer) notePanic(m *Message) {
	if m == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m.panicked = true
}

// noteUnwinding marks the consumers as crashing if the calling goroutine is panicking.
func noteUnwinding(consumers ...*Consumer) {
	if len(consumers) == 0 || !panicking() {
		return
	}
	for _, g := range consumers {
		g.mu.Lock()
		g.crashing = true
		g.mu.Unlock()
	}
}

// panicking reports whether a panic has called the caller as a deferred function. It reads the stack, because
// recover would end the panic, and works only in the deferred function itself.
func panicking() bool {
	return onStack(func(function string) bool { return function == "runtime.gopanic" })
}

// nackFailed nacks the unsettled messages that made a loop panic. If closing is set and the consumer is
// crashing, it also nacks the others in progress.
func (g *Consumer) nackFailed(closing bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return
	}
	running := slices.DeleteFunc(slices.Clone(g.started), func(m *Message) bool { return m.prefetched() && !m.panicked })
	g.crashing = g.crashing || slices.ContainsFunc(running, func(m *Message) bool { return m.panicked })
	// A loop that collects a batch can panic over an earlier message. This reason makes suspects of them all.
	reason := wire.ReasonLost
	if len(running) == 1 && running[0].panicked {
		reason = reasonPanicked
	}
	for _, m := range running {
		if m.panicked || closing && g.crashing {
			m.queueSettlement(settle.Token{Op: wire.SettleNack, Reason: reason})
		}
	}
}
