// SPDX-License-Identifier: Apache-2.0

package client

// Closing a consumer releases its messages without counting an attempt. A deferred Close also runs if a message
// makes the application panic, and a release would let that message crash its workers for ever.

// notePanic records that a loop's body did not return from m, unless m is nil. It must not settle m, because
// the application may recover and do that itself.
func (g *Consumer) notePanic(m *Message) {
	if m == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m.claim.Panicked = true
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
	g.crashing = g.crashing || g.buffer.Panicked()
	g.buffer.NackPanicked(closing && g.crashing)
	g.returned()
}
