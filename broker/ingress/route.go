// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/host"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// Peers configures a server that is part of a cluster.
type Peers struct {
	// Dial connects to another broker's client address. If it is nil, publishes are not forwarded.
	Dial func(ctx context.Context, address string) (session.Conn, error)
	// CatalogCurrent reports whether the broker is in contact with the control plane. It must not
	// block. If it is nil, the catalog always counts as current.
	CatalogCurrent func() bool
	// TokenGrace is how long a connection may outlive its token while the catalog is not current.
	TokenGrace time.Duration
	// Outage returns how long the control plane has been unreachable, or zero. A token that expired
	// within that time, and within TokenGrace, may open a connection. If it is nil, none may.
	Outage func() time.Duration
	// RelayToken returns the token with which another broker accepts Scatter, Survey and an adoption's GroupQuery.
	// met is false until that broker has been reached.
	RelayToken func(node string) (token string, met bool)
	// InTransit reports whether a shard's batches wait for a link that makes progress. It may be nil.
	InTransit func(shard host.Ref) bool
}

func (s *Server) catalogCurrent() bool {
	p := s.cfg.Peers
	return p == nil || p.CatalogCurrent == nil || p.CatalogCurrent()
}

// cannotRoute reports whether the client has reached a cluster and has asked it to forward.
func (c *conn) cannotRoute() bool {
	return c.srv.cfg.Peers != nil && !c.agreed().Has(wire.FeatureRouting)
}

// led resolves a shard for a client's request. A client that cannot route would retry NotLeader
// here forever, so it gets a fatal error instead.
func (l *lane) led(m *router.Map, id batch.LogID, n uint32) (*host.Shard, *code.Error) {
	s, err := led(m, id, n)
	if err != nil && err.Code == code.NotLeader && l.conn.cannotRoute() {
		return nil, code.New(code.Unsupported, "shard %d is led by the broker at %s, and only publishes are forwarded", n, err.Address).
			At(err.Address, err.Generation).With(code.DetailShard, uint64(n))
	}
	return s, err
}

// led returns the shard if this broker leads it and has opened it.
func led(m *router.Map, id batch.LogID, n uint32) (*host.Shard, *code.Error) {
	r := m.Resolve(router.LogID(id), n)
	if s, ok := r.Shard.(*host.Shard); ok && r.Outcome == router.Local {
		return s, nil
	}
	var err *code.Error
	switch {
	case r.Outcome == router.Forward:
		err = code.New(code.NotLeader, "another broker leads shard %d", n).At(r.Address, r.Generation)
	case r.Reason == router.UnknownLog:
		return nil, code.New(code.NotFound, "there is no such log")
	case r.Reason == router.NoSuchShard && int64(n) < int64(logOf(m, id).NextShards):
		err = code.New(code.Unavailable, "shard %d is being added", n).Retry(retryOpening)
	case r.Reason == router.NoSuchShard:
		return nil, code.New(code.NotFound, "the log has no shard %d", n)
	case r.Reason == router.Exhausted:
		err = code.New(code.TooMany, "shard %d is not open: %s", n, r.Fault).Retry(time.Second)
	case r.Reason == router.Quarantined:
		err = code.New(code.Quarantined, "shard %d stays closed: %s", n, r.Fault)
	case r.Reason == router.Opening:
		err = code.New(code.Opening, "shard %d is being opened", n).Retry(retryOpening)
	case r.Fault != "":
		err = code.New(code.Unavailable, "shard %d has no leader: %s", n, r.Fault).Retry(retryOpening)
	default:
		err = code.New(code.Unavailable, "shard %d has no leader", n).Retry(retryOpening)
	}
	return nil, err.With(code.DetailShard, uint64(n))
}

// checkRead returns the error to report for a completed read of s. If the lease has lapsed, another
// broker may have accepted writes meanwhile, so neither the result nor err can be trusted.
func checkRead(s *host.Shard, err error) error {
	if lapsed := s.CheckLease(); lapsed != nil {
		return lapsed
	}
	return err
}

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
