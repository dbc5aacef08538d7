// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"

	"margay.dev/wire/code"
)

// socketLimit returns an error if the listener has no socket left for the purpose. As sockets run out, it
// refuses first what hurts least. The caller holds mu.
func (l *tlsListener) socketLimit(purpose prefaceKind) error {
	limit := l.cfg.MaxSockets
	var reserved int
	switch purpose {
	case prefaceMove: // the lane continues on the link
		reserved = limit / 4
	case prefaceNew:
		reserved = limit / 8
	case prefaceJoin: // a connected client needs it; the rest lets further clients be sent a refusal
		reserved = min(limit/8, max(1, limit/16))
	}
	if len(l.admitted) < limit-reserved {
		return nil
	}
	return code.New(code.TooMany, "the node has too many TCP connections; raise its limits.tls_sockets, which is %d", limit).
		With(code.DetailLimit, uint64(limit))
}

// countAdmitted counts a socket against socketLimit until it closes. The caller holds mu, and has not
// released it since the check. A client can dial again as soon as it has the response, and would otherwise
// take the sockets that are reserved for refusals.
func (l *tlsListener) countAdmitted(raw *rawConn) {
	if !raw.isClosed() { // its closing function may have run already
		l.admitted[raw] = struct{}{}
	}
}

// sessionLimit returns an error if a limit allows no new session from the address. The caller holds mu.
func (l *tlsListener) sessionLimit(from netip.Addr) error {
	if err := l.socketLimit(prefaceNew); err != nil {
		return err
	}
	if len(l.sessions) >= l.cfg.MaxConns || (l.cfg.MaxConnsPerAddress > 0 && l.from[from] >= l.cfg.MaxConnsPerAddress) {
		return code.New(code.Unavailable, "too many connections")
	}
	return nil
}

// refuses reports whether a new session from the address would be refused now.
func (l *tlsListener) refuses(from netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessionLimit(from) != nil
}

// OutOfSockets reports whether [Config.MaxSockets] makes the listener refuse new connections.
func (l *tlsListener) OutOfSockets() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.socketLimit(prefaceNew) != nil
}
