// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// minLife is the age below which a connection is not retired. It limits the rate of new connections
// while an address keeps leading to the wrong broker.
const minLife = time.Second

// uses tracks the reasons to keep a connection open.
type uses struct {
	mu      sync.Mutex
	all     []use
	pruneAt int  // length of all at which ended uses are removed
	idle    bool // no use was active at the last check, and none has been added since
}

type use struct {
	ended  <-chan struct{}
	active func() bool // nil if the use is always active
}

func (u *uses) prune() {
	u.all = slices.DeleteFunc(u.all, func(x use) bool {
		select {
		case <-x.ended:
			return true
		default:
			return false
		}
	})
	u.pruneAt = 2*len(u.all) + 8
}

// unused reports whether no use was active at this call and the previous one.
func (u *uses) unused() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.prune()
	wasIdle := u.idle
	u.idle = !slices.ContainsFunc(u.all, func(x use) bool { return x.active == nil || x.active() })
	return wasIdle && u.idle
}

// Hold keeps [Conn.CloseIfUnused] from closing the connection until ended is closed. If active is
// not nil, the hold applies only while active returns true.
func (c *Conn) Hold(ended <-chan struct{}, active func() bool) {
	u := &c.uses
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.all) >= u.pruneAt {
		u.prune()
	}
	u.all, u.idle = append(u.all, use{ended, active}), false
}

// OpenLane opens a lane that holds the connection until it is closed or reset. A shared connection may
// return [ErrCrowded].
func (c *Conn) OpenLane(ctx context.Context, class Class) (*session.Lane, error) {
	return c.OpenSharedLane(ctx, class, nil)
}

// OpenSharedLane is like [Conn.OpenLane], but the lane holds the connection only while active returns true.
func (c *Conn) OpenSharedLane(ctx context.Context, class Class, active func() bool) (*session.Lane, error) {
	opened := make(chan struct{})
	defer close(opened)
	c.Hold(opened, nil)
	lane, err := c.openAdmitted(ctx, class)
	if err == nil {
		c.Hold(lane.Closed(), active)
	}
	return lane, err
}

// CloseIfUnused closes the connection if nothing held it at this call and the previous one. It does
// not wait.
func (c *Conn) CloseIfUnused() {
	if c.uses.unused() {
		c.Drop(code.Closed, "the connection is no longer needed")
	}
}

// Drop closes the connection without waiting. The link dials again on demand.
func (c *Conn) Drop(why code.Code, message string) {
	c.draining.Store(true)
	select {
	case c.dropped <- code.New(why, "%s", message):
	default:
	}
}

// Retire makes the link use a new connection for further lanes, unless this one is very young.
func (c *Conn) Retire() {
	if time.Since(c.dialed) >= minLife {
		c.draining.Store(true)
	}
}

// Conns returns the link's open connections, including draining ones.
func (l *Link) Conns() []*Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.open))
}
