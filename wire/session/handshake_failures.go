// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// failureLogInterval is the least time between two log lines about a listener's failed handshakes.
const failureLogInterval = 30 * time.Second

// handshakeFailures counts a listener's failed TLS handshakes. If the listener requires client
// certificates, it also logs them: only known peers should connect, so a failure needs attention.
type handshakeFailures struct {
	cfg    Config
	mutual bool

	mu       sync.Mutex
	loggedAt time.Time
}

func newHandshakeFailures(t *tls.Config, cfg Config) *handshakeFailures {
	return &handshakeFailures{cfg: cfg, mutual: t != nil && t.ClientAuth == tls.RequireAndVerifyClientCert}
}

func (f *handshakeFailures) add(from net.Addr, cause error) {
	total := f.cfg.Stats.FailedHandshakes.Add(1)
	f.mu.Lock()
	due := f.mutual && time.Since(f.loggedAt) >= failureLogInterval
	if due {
		f.loggedAt = time.Now()
	}
	f.mu.Unlock()
	if due {
		f.cfg.Logger.Warn("the TLS handshake of an incoming connection failed; if that continues, check that both certificates are valid and from the same CA",
			"protocol", f.cfg.ALPN, "address", from, "cause", cause, "total", total)
	}
}

// isRefusal reports whether a handshake over TCP failed because one side refused it, as opposed to
// a connection that ended or timed out, such as a port probe.
func isRefusal(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "remote error" || op.Op == "local error" // crypto/tls reports alerts this way
	}
	if _, network := errors.AsType[net.Error](err); network || err == nil {
		return false
	}
	// crypto/tls passes on the errors of a [rawConn], which has its own for the end of a connection.
	ends := []error{errCutOff, errStandstill, errGivenUp, io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe}
	return !slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) })
}
