// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// Class is a kind of traffic. The classes share one connection to a broker. Each can also have a further
// connection, which it prefers if the shared one is crowded; see [Conn.Admits] and [Conn.Tolerate].
type Class uint8

// The traffic classes.
const (
	Requests Class = iota
	Publishing
	Subscribing
	Watching
	Consuming
	// Forwarding carries publishes to a broker that passes them on to the leader. It never uses the shared
	// connection, because its Hello differs.
	Forwarding
)

const (
	// maxSharedLanes is the number of lanes from which a shared connection admits only [Requests]. Those
	// need few lanes, and must not find the broker's limit used up.
	maxSharedLanes = 64
	// maxSharedPublishes is the size in bytes of unanswered publishes from which a shared connection takes no
	// more. A broker without memory budget leaves them unread, and they then occupy its connection window
	// (16 MiB by default), which every other lane needs too.
	maxSharedPublishes = 3 << 20
)

// ErrCrowded means that a lane must open on the further connection of its class.
var ErrCrowded = errors.New("the shared connection does not admit the lane")

// sharing tracks which classes use a shared connection.
type sharing struct {
	unanswered atomic.Int64                // bytes reserved by [Conn.ReservePublish]
	excluded   [Forwarding + 1]atomic.Bool // classes that the connection admits no more; written under mu
	evicted    [Forwarding + 1]atomic.Bool // excluded classes whose lanes were reset
	bulk       atomic.Bool                 // see [Conn.NoteBulk]
	bulkFailed atomic.Bool                 // see [Conn.NoteBulkFailed]

	mu    sync.Mutex
	lanes []*classLane
	// toleratedUntil is when each class must try its further connection again; see [Conn.Tolerate].
	toleratedUntil [Forwarding + 1]time.Time
}

// classLane is a lane that is open or being opened. sharing.mu guards it.
type classLane struct {
	class Class
	lane  *session.Lane // nil while it is being opened
}

// prune forgets the lanes that have been closed. The caller holds mu.
func (s *sharing) prune() {
	s.lanes = slices.DeleteFunc(s.lanes, func(l *classLane) bool {
		if l.lane == nil {
			return false
		}
		select {
		case <-l.lane.Closed():
			return true
		default:
			return false
		}
	})
}

// admits is called with mu held.
func (s *sharing) admits(class Class) bool {
	s.prune()
	hasSpace := class == Requests || len(s.lanes) < maxSharedLanes
	return hasSpace && !s.excluded[class].Load()
}

// tolerates is called with mu held.
func (s *sharing) tolerates(class Class) bool { return time.Now().Before(s.toleratedUntil[class]) }

// reserve counts a lane before it opens, so that concurrent callers cannot exceed the limit. It returns
// nil if the class is neither admitted nor tolerated. alone reports whether no other class has a lane.
func (s *sharing) reserve(class Class) (_ *classLane, alone bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.admits(class) && !s.tolerates(class) {
		return nil, false
	}
	alone = !slices.ContainsFunc(s.lanes, func(l *classLane) bool { return l.class != class })
	reserved := &classLane{class: class}
	s.lanes = append(s.lanes, reserved)
	return reserved, alone
}

// settle ends a reservation. lane is nil if it failed to open. The result is false if the connection does not
// keep the lane, which includes an eviction during the opening.
func (s *sharing) settle(reserved *classLane, lane *session.Lane) (kept bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lane == nil || s.evicted[reserved.class].Load() {
		s.lanes = slices.DeleteFunc(s.lanes, func(l *classLane) bool { return l == reserved })
		return false
	}
	reserved.lane = lane
	return true
}

// Shared reports whether the connection is for all classes.
func (c *Conn) Shared() bool { return c.link.cfg.Shared }

// Admits reports whether a shared connection takes another lane of a class.
func (c *Conn) Admits(class Class) bool {
	s := &c.sharing
	if class == Requests { // every request asks, so it takes no lock
		return !s.excluded[class].Load()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.admits(class)
}

// Tolerate lets a class open lanes on a shared connection that does not admit it, because its further
// connection is unavailable. That lasts for a dial's timeout, so that the lanes do not each wait for a dial.
func (c *Conn) Tolerate(class Class) {
	until := time.Now().Add(c.Waits().Timeout())
	s := &c.sharing
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Draining() { // under mu, so that an eviction from a narrowed path stays in force
		return
	}
	s.toleratedUntil[class] = until
	s.evicted[class].Store(false)
}

// Tolerates reports whether [Conn.Tolerate] still applies to a class.
func (c *Conn) Tolerates(class Class) bool {
	s := &c.sharing
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tolerates(class)
}

// openAdmitted opens a lane. A shared connection returns [ErrCrowded] if it does not take the class, or
// if it is at the broker's lane limit while other classes have lanes.
func (c *Conn) openAdmitted(ctx context.Context, class Class) (*session.Lane, error) {
	if !c.Shared() {
		return c.Conn.OpenLane(ctx)
	}
	s := &c.sharing
	reserved, alone := s.reserve(class)
	if reserved == nil {
		return nil, ErrCrowded
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !alone { // a class that has the connection to itself waits, as it would on its own connection
		ctx = session.OnLaneLimit(ctx, func() { cancel(ErrCrowded) })
	}
	lane, err := c.Conn.OpenLane(ctx)
	switch kept := s.settle(reserved, lane); {
	case kept:
		return lane, nil
	case err == nil:
		lane.Reset(code.Cancelled)
		return nil, ErrCrowded
	case errors.Is(context.Cause(ctx), ErrCrowded):
		s.mu.Lock()
		defer s.mu.Unlock()
		s.exclude(class)
		return nil, ErrCrowded
	}
	return nil, err
}

// exclude makes a class try its further connection, even if that has just failed. The caller holds mu.
func (s *sharing) exclude(class Class) {
	s.excluded[class].Store(true)
	s.toleratedUntil[class] = time.Time{}
}

// YieldSubscriptions handles a lane that the broker has refused at its limit on a connection's
// subscriptions, which counts watches and consumers too. If other classes use a part of that limit, the
// connection stops admitting the lane's class, and the result is true.
func (c *Conn) YieldSubscriptions(class Class) (yielded bool) {
	s := &c.sharing
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prune()
	yielded = slices.ContainsFunc(s.lanes, func(l *classLane) bool {
		return l.class != class && l.class != Requests && l.class != Publishing
	})
	if yielded {
		s.exclude(class)
	}
	return yielded
}

// Evict resets a shared connection's lanes of some classes, and admits no more of them. It replaces
// [Conn.Drop], which would also end the connection's claims and publish its last wills.
func (c *Conn) Evict(classes ...Class) {
	s := &c.sharing
	var lanes []*session.Lane
	s.mu.Lock()
	for _, class := range classes {
		s.exclude(class)
		s.evicted[class].Store(true)
	}
	for _, l := range s.lanes {
		if l.lane != nil && slices.Contains(classes, l.class) {
			lanes = append(lanes, l.lane)
		}
	}
	s.mu.Unlock()
	for _, lane := range lanes {
		lane.Reset(code.Cancelled)
	}
}

// Evicted reports whether [Conn.Evict] has reset the lanes of a class.
func (c *Conn) Evicted(class Class) bool { return c.sharing.evicted[class].Load() }

// ReservePublish counts size bytes as unanswered, unless the shared connection has too many already. It
// admits a batch of any size below that limit, so that small batches cannot starve a large one.
func (c *Conn) ReservePublish(size int64) (reserved bool) {
	if before := c.sharing.unanswered.Add(size) - size; before >= maxSharedPublishes {
		c.ReleasePublish(size)
		return false
	}
	return true
}

// ReleasePublish undoes [Conn.ReservePublish].
func (c *Conn) ReleasePublish(size int64) { c.sharing.unanswered.Add(-size) }

// NoteBulk records that the broker of a shared connection has a connection for bulk publishes.
func (c *Conn) NoteBulk() {
	c.sharing.bulk.Store(true)
	c.sharing.bulkFailed.Store(false)
}

// NoteBulkFailed records that a dial of that connection has failed.
func (c *Conn) NoteBulkFailed() { c.sharing.bulkFailed.Store(true) }

// BulkFailed reports whether [Conn.NoteBulkFailed] was called since the last [Conn.NoteBulk].
func (c *Conn) BulkFailed() bool { return c.sharing.bulkFailed.Load() }

// HasBulk reports whether [Conn.NoteBulk] was called.
func (c *Conn) HasBulk() bool { return c.sharing.bulk.Load() }

// leaveNarrowedPath keeps a shared connection whose large packets no longer arrive for its claims and last
// wills, which need only small ones. The other lanes continue on a new connection.
func (c *Conn) leaveNarrowedPath() {
	c.draining.Store(true)
	c.Evict(Requests, Publishing, Subscribing, Watching)
	c.link.cfg.PathNarrowed()
}
