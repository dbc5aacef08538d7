// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"errors"

	"margay.dev/client/internal/link"
	"margay.dev/wire/code"
)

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
	// A batch that is sent towards a dead leader has an unknown outcome, and cannot go to another shard.
	if class == link.Publishing && r.Clustered() && shared.SilentFor(suspectAfter) {
		return false
	}
	return shared.Admits(class)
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
	shared, err := r.connect(ctx, sharedKey(address))
	if err != nil || r.takes(shared, class) {
		return shared, err
	}
	return r.connect(ctx, further)
}

// open calls openLane with the connection for a class. If the shared one refuses the lane, it calls it
// again with the class's further connection.
func (r *Router) open(ctx context.Context, address string, class link.Class, openLane func(*link.Conn) error) error {
	conn, err := r.conn(ctx, address, class)
	if err != nil {
		return err
	}
	if err := openLane(conn); !errors.Is(err, link.ErrCrowded) {
		return err
	}
	if conn.Draining() { // its successor has space
		return r.open(ctx, address, class, openLane)
	}
	if conn, err = r.connect(ctx, furtherKey(address, class)); err != nil {
		return err
	}
	return openLane(conn)
}

// connect returns a link's connection, dialing until ctx ends if there is none.
func (r *Router) connect(ctx context.Context, key linkKey) (*link.Conn, error) {
	if conn := r.seedConn(key.address); conn != nil && !key.further {
		r.notice(conn)
		return conn, nil
	}
	r.mu.Lock()
	if r.links == nil {
		r.mu.Unlock()
		return nil, code.New(code.Closed, "the client is closed")
	}
	l := r.links[key]
	if l == nil {
		cfg := r.cfg
		cfg.Established, cfg.Shared, cfg.Forwarding = true, !key.further, key.class == link.Forwarding
		if key.address != seeds {
			cfg.Addresses, cfg.More = []string{r.scheme + key.address}, nil
		}
		l = link.New(cfg)
		r.links[key] = l
	}
	r.mu.Unlock()
	conn, err := l.Conn(ctx)
	if err == nil {
		r.notice(conn)
	}
	return conn, err
}
