// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"errors"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/link"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// openAttempts allows for a shared connection that is being replaced, and for a successor that is crowded.
const openAttempts = 3

// linkKey identifies the shared connection to a broker, or the further connection of a class.
type linkKey struct {
	address string
	further bool
	class   link.Class // zero unless further is set
}

func sharedKey(address string) linkKey { return linkKey{address: address} }

func furtherKey(address string, class link.Class) linkKey {
	return linkKey{address: address, further: true, class: class}
}

// current returns a link's live connection, or nil. The caller holds r.mu.
func (r *Router) current(key linkKey) *link.Conn {
	if l := r.links[key]; l != nil {
		return l.Current()
	}
	return nil
}

// sharedConn returns the live shared connection to a broker, or nil. The caller holds r.mu.
func (r *Router) sharedConn(address string) *link.Conn {
	if conn := r.seedConn(address); conn != nil {
		return conn
	}
	return r.current(sharedKey(address))
}

// seedConn returns the seed connection if it is connected to address.
func (r *Router) seedConn(address string) *link.Conn {
	if conn := r.seed.Current(); conn != nil && conn.Address == r.scheme+address {
		return conn
	}
	return nil
}

// takes reports whether a shared connection should get another lane of a class.
func (r *Router) takes(shared *link.Conn, class link.Class) bool {
	return !r.tooSilent(shared, class) && shared.Admits(class)
}

// tooSilent reports whether a class must avoid a shared connection until its broker responds. A batch that is
// sent towards a dead leader has an unknown outcome, and cannot go to another shard.
func (r *Router) tooSilent(shared *link.Conn, class link.Class) bool {
	return class == link.Publishing && r.Clustered() && shared.SilentFor(suspectAfter)
}

// conn returns the connection for a class's next lane to a broker, dialing until ctx ends if there is none.
func (r *Router) conn(ctx context.Context, address string, class link.Class) (*link.Conn, error) {
	further := furtherKey(address, class)
	if class == link.Forwarding {
		return r.connect(ctx, further)
	}
	if class == link.Publishing { // once there is bulk, the shards of a publisher gather on its connection
		r.mu.Lock()
		bulk := r.current(further)
		r.mu.Unlock()
		if bulk != nil {
			return bulk, nil
		}
	}
	retry := backoff.Backoff{Rand: r.cfg.Rand, Base: backoff.Base, Cap: suspectAfter}
	for {
		shared, err := r.connect(ctx, sharedKey(address))
		if err != nil || r.takes(shared, class) {
			return shared, err
		}
		conn, err := r.furtherOrShared(ctx, further, shared)
		if err == nil || code.From(err).Class == code.ClassFatal || !wait.Sleep(ctx, retry.Next()) {
			return conn, err
		}
	}
}

// furtherOrShared returns a further connection if it exists or one dial provides it. That is only a
// preference, because the broker may be at a limit, or the client without a valid token. The result is
// otherwise the shared connection, or an error if that is silent or draining.
func (r *Router) furtherOrShared(ctx context.Context, further linkKey, shared *link.Conn) (*link.Conn, error) {
	l, err := r.linkOf(further)
	if err != nil {
		return nil, err
	}
	if conn := l.Current(); conn != nil {
		return conn, nil
	}
	class := further.class
	if shared.Tolerates(class) && !r.tooSilent(shared, class) {
		return shared, nil
	}
	dialing, cancel := halfOf(ctx, shared.Waits().Patience())
	defer cancel()
	conn, err := l.Try(dialing)
	if err == nil || ctx.Err() != nil || shared.Draining() || r.tooSilent(shared, class) {
		return conn, err
	}
	shared.Tolerate(class)
	return shared, nil
}

// halfOf returns a context that ends after limit, or after half of ctx's remaining time if that is sooner.
func halfOf(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// open calls openLane with the connection for a class. If the shared one refuses the lane, it calls it
// again with the connection that the class needs from then on.
func (r *Router) open(ctx context.Context, address string, class link.Class, openLane func(*link.Conn) error) error {
	for range openAttempts {
		conn, err := r.conn(ctx, address, class)
		if err != nil {
			return err
		}
		if err := openLane(conn); !errors.Is(err, link.ErrCrowded) {
			return err
		}
	}
	return code.New(code.Unavailable, "open lane: the connection has reached the broker's limit on lanes, and a further one is unavailable")
}

// connect returns a link's connection, dialing until ctx ends if there is none.
func (r *Router) connect(ctx context.Context, key linkKey) (*link.Conn, error) {
	if conn := r.seedConn(key.address); conn != nil && !key.further {
		r.notice(conn)
		return conn, nil
	}
	l, err := r.linkOf(key)
	if err != nil {
		return nil, err
	}
	conn, err := l.Conn(ctx)
	if err == nil {
		r.notice(conn)
	}
	return conn, err
}

// linkOf returns a link, which it creates if necessary.
func (r *Router) linkOf(key linkKey) (*link.Link, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.links == nil {
		return nil, code.New(code.Closed, "the client is closed")
	}
	if r.links[key] == nil {
		cfg := r.cfg
		cfg.Established, cfg.Shared, cfg.Forwarding = true, !key.further, key.class == link.Forwarding
		if key.address != seeds {
			cfg.Addresses, cfg.More = []string{r.scheme + key.address}, nil
		}
		r.links[key] = link.New(cfg)
	}
	return r.links[key], nil
}
