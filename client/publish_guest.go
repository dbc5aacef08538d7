// SPDX-License-Identifier: Apache-2.0

package client

import "margay.dev/client/internal/routing"

// admitGuest makes the first publisher of a distant client a guest: it uses the connections for requests,
// and saves the round trips of dialing its own. It leaves them permanently as soon as it could hold up a
// request: before it sends a large batch, or when it meets a limit.
func (c *Client) admitGuest(p *Publisher) {
	if !c.router.Distant() {
		return
	}
	if taken := c.hasGuest.Swap(true); !taken {
		p.guest.Store(true)
	}
}

// class returns the kind of connection that the stream uses, unless it is forwarded.
func (s *publishStream) class() routing.Class {
	if s.guest {
		return routing.Requests
	}
	return routing.Publishing
}

// leaveRequests moves a guest's next batches to a connection for publishing.
func (s *publishStream) leaveRequests() {
	if s.guest {
		s.l.p.guest.Store(false)
		s.superseded.Store(true)
	}
}
