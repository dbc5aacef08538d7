// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A connection with [wire.FeatureSuspension] is suspended instead of closed when its token is revoked or
// expires. It loses all access at that moment, but still gets the responses to its earlier requests.
// Without those, a Kafka producer would send stored records again.

// suspension is why a connection's requests are refused.
type suspension struct {
	reason  int // for the metric of ended connections
	refusal *code.Error
}

// inProcess reports whether the client is a part of this process. Only such a client may be suspended,
// because it has to close the connection itself.
func (c *conn) inProcess() bool { return c.c.LocalAddr().Network() == "memory" }

func (c *conn) maySuspend() bool {
	return c.agreed().Has(wire.FeatureSuspension)
}

// suspend ends the subscriptions, and refuses further requests until the client presents a valid token.
// The caller holds c.mu.
func (c *conn) suspend(reason int, message string) {
	if c.suspended.Load() != nil {
		return
	}
	refusal := code.New(code.Unauthenticated, "%s", message)
	c.suspended.Store(&suspension{reason: reason, refusal: refusal})
	for _, stop := range c.cancels {
		stop(refusal)
	}
	if c.control.SendFrame(0, &wire.Goodbye{Code: refusal.Code, Message: message}) != nil {
		c.evict(reason, refusal.Code, message) // the client would never learn of it
	}
}

// countSuspended counts a connection that has ended while it was suspended. The caller holds c.mu.
func (c *conn) countSuspended() {
	if s := c.suspended.Load(); s != nil && !c.evicted {
		c.srv.metrics.ended[s.reason].Inc()
	}
}
