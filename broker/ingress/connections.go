// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Revoker is implemented by a [Verifier] whose tokens can be revoked before they expire.
type Revoker interface {
	// Revoked reports whether a verified token has been revoked since. It must not block.
	Revoked(*token.Claims) bool
}

// CloseRevoked closes or suspends the connections whose tokens the [Revoker] now rejects. It does not wait.
func (s *Server) CloseRevoked() {
	for _, c := range s.connections() {
		c.mu.Lock()
		c.checkRevoked()
		c.mu.Unlock()
	}
}

// checkRevoked closes or suspends the connection if its token is revoked. The caller holds c.mu.
func (c *conn) checkRevoked() {
	r, ok := c.srv.cfg.Verifier.(Revoker)
	switch claims := c.claims.Load(); {
	case !ok || claims == nil || !r.Revoked(claims):
	case c.maySuspend():
		c.suspend(endRevoked, revokedMessage)
	default:
		c.evict(endRevoked, code.Unauthenticated, revokedMessage)
	}
}

const revokedMessage = "the token has been revoked"

// evict closes the connection in the background, because closing may wait for the client. The
// caller holds c.mu.
func (c *conn) evict(reason int, why code.Code, message string) {
	if c.evicted {
		return
	}
	c.evicted = true
	c.srv.metrics.ended[reason].Inc()
	c.srv.wg.Go(func() { c.close(why, message) })
}

// chargeConnection counts the connection towards the quota of the token's tenant. Operators are
// exempt, so that a quota cannot lock them out. The caller holds c.mu.
func (c *conn) chargeConnection(claims *token.Claims) *code.Error {
	tenant := claims.Tenant
	if claims.Operator() {
		tenant = ""
	}
	if tenant == c.charged {
		return nil
	}
	if tenant != "" {
		if err := c.srv.cfg.Quotas.Connect(tenant); err != nil {
			return err
		}
	}
	c.releaseConnection()
	c.charged = tenant
	return nil
}

func (c *conn) releaseConnection() {
	if c.charged != "" {
		c.srv.cfg.Quotas.Disconnect(c.charged)
	}
}

// mayAdminister authorizes a request about a tenant's connections, or all if tenant is empty. The
// default tenant holds the operators' keys, so only operators administer it.
func (l *lane) mayAdminister(tenant string) error {
	claims := l.conn.claims.Load()
	if claims.Operator() || (tenant != "" && tenant != control.DefaultTenant && claims.Administers(tenant)) {
		return nil
	}
	return code.New(code.PermissionDenied, "the token does not grant admin on these connections")
}

// claimsIn returns the connection's claims if it is open and authenticated for the tenant, or for
// any if tenant is empty.
func (c *conn) claimsIn(tenant string) *token.Claims {
	if claims := c.claims.Load(); claims != nil && c.c.Err() == nil && (tenant == "" || claims.Tenant == tenant) {
		return claims
	}
	return nil
}

// listConnections describes the connections other than the caller's own.
func (l *lane) listConnections(f *wire.ConnectionList) (wire.Frame, error) {
	if err := l.mayAdminister(f.Tenant); err != nil {
		return nil, err
	}
	conns := l.conn.srv.connections()
	slices.SortFunc(conns, func(a, b *conn) int { return strings.Compare(a.id, b.id) })
	out := &wire.Connections{}
	for _, c := range conns {
		claims := c.claimsIn(f.Tenant)
		if claims == nil || c == l.conn || c.id <= f.After {
			continue
		}
		if out.Connections = append(out.Connections, c.describe(claims)); len(out.Connections) == int(f.Limit) {
			break
		}
	}
	return out, nil
}

func (c *conn) describe(claims *token.Claims) wire.ConnectionInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	return wire.ConnectionInfo{
		ID: c.id, Tenant: claims.Tenant, Subject: cmp.Or(claims.Name, claims.Subject), Remote: c.c.RemoteAddr().String(),
		Client: c.client + c.consumerNames(), Connected: c.connected.UnixMicro(), Subscriptions: uint32(c.subs.Load()), PublishedBytes: c.published.Load(),
	}
}

// consumerNames lists the connection's named consumers in parentheses, or returns "" if it has none. Workers
// usually share a key and a library, so only these names tell their connections apart.
func (c *conn) consumerNames() string {
	const maxNames = 5 // a page of connections must fit in a frame
	var names []string
	for _, name := range c.consumers.Range {
		if name != "" {
			names = append(names, printable(name.(string)))
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if more := len(names) - maxNames; more > 0 {
		names = append(names[:maxNames], fmt.Sprint(more, " more"))
	}
	return " (" + strings.Join(names, ", ") + ")"
}

// setClient records the client's name for itself.
func (c *conn) setClient(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.client = printable(name)
}

// printable shortens a name that a client has chosen, and makes it safe to print.
func printable(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("%.64s", name))
}

func (l *lane) closeConnection(f *wire.ConnectionClose) (wire.Frame, error) {
	if err := l.mayAdminister(f.Tenant); err != nil {
		return nil, err
	}
	conns := l.conn.srv.connections()
	i := slices.IndexFunc(conns, func(c *conn) bool { return c.id == f.ID && c.claimsIn(f.Tenant) != nil })
	if i < 0 {
		return nil, code.New(code.NotFound, "there is no such connection")
	}
	c := conns[i]
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(endAdministrator, code.Unavailable, "an administrator closed the connection")
	return &wire.Done{}, nil
}

// Refusal returns why a new connection would be refused from any address, or "".
func (s *Server) Refusal() string {
	if err := s.cfg.Memory.AdmitConnection(); err != nil {
		return err.Message
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.conns) >= s.cfg.MaxConnections {
		return fmt.Sprintf("the broker has reached its limit of %d connections (limits.connections)", s.cfg.MaxConnections)
	}
	return ""
}
