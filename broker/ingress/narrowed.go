// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// markConsumer records that a lane holds the claims of the named consumer, until the returned function is called.
func (c *conn) markConsumer(l *session.Lane, name string) (unmark func()) {
	c.consumers.Store(l, name)
	return func() { c.consumers.Delete(l) }
}

// rescueNarrowed is called when the connection's large packets no longer arrive. Closing the connection would
// end its claims and publish its last wills, although those need only small packets. If it has any, the
// other lanes are reset instead, and the client continues them on a new connection.
func (c *conn) rescueNarrowed() (keep bool) {
	var others []*session.Lane
	c.mu.Lock()
	control, needed := c.control, len(c.lasts) > 0
	for l := range c.open {
		if _, consumes := c.consumers.Load(l); consumes {
			needed = true
		} else if l != control {
			others = append(others, l)
		}
	}
	c.mu.Unlock()
	if !needed || len(others) == 0 {
		return false
	}
	for _, l := range others {
		l.Reset(code.Unavailable)
	}
	// Goodbye comes last, so that it shares no packet with the resent data of those lanes.
	return control.SendFrame(0, &wire.Goodbye{Code: code.Unavailable, Message: session.ErrPathNarrowed.Error()}) == nil
}
