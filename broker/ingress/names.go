// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"errors"
	"time"

	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

func (l *lane) lookup(f *wire.Lookup) (wire.Frame, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByName(f.Name)
	err := l.mayLookup(rl, found)
	switch {
	case errors.Is(err, code.NotFound):
		err = l.conn.unknownLog(m) // the table may have moved on since m
	case (err == nil || errors.Is(err, code.PermissionDenied)) && !l.conn.confirmsNames(m):
		err = code.New(code.Unavailable, "the log may have been replaced: this broker's catalog may be out of date").Retry(retryOpening)
	}
	if err != nil {
		return nil, err
	}
	out := logInfo(rl)
	out.MapVersion = m.Version()
	return out, nil
}

// confirmsNames reports whether m is recent enough to resolve a name for this client.
func (c *conn) confirmsNames(m *router.Map) bool {
	if c.srv.cfg.Peers == nil { // a single node applies each change before it reports success
		return true
	}
	if !m.Confirms(c.claims.Load().LogDeleted) {
		return false
	}
	if brokers := c.srv.brokers.Load(); c.srv.catalogCurrent() || c.cannotRoute() || brokers == nil || len(*brokers) < 2 {
		return true // there is no doubt, or no other broker that the client could ask
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.doubt.Over(time.Now())
}

// unknownLog returns the error for a log that m lacks. It is retryable if m may be out of date.
func (c *conn) unknownLog(m *router.Map) *code.Error {
	switch current := c.srv.catalogCurrent(); {
	case c.srv.cfg.Peers == nil || m.Denies(c.claims.Load().LogCreated, current):
		return code.New(code.NotFound, "there is no such log")
	case current:
		return code.New(code.Unavailable, "the log is unknown to this broker, whose catalog is older than the client's token").Retry(retryOpening)
	}
	return code.New(code.Unavailable, "the log is unknown to this broker, which cannot reach the control plane").Retry(retryOpening)
}
