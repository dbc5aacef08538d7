// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Shards are added in two commits, because brokers learn of a commit at different times:
//
//  1. The first announces the new count in NextShards, and stores the original one in FirstShards. A
//     broker that has applied it no longer assumes that a key has one shard.
//  2. Every broker applies and saves that commit.
//  3. The second adds the shards. No broker can now serve a read that overlooks their records.
//
// If step 3 does not follow, the announcement is withdrawn, because reads by key wait for it.

const (
	// growWait bounds each wait for the brokers.
	growWait = 8 * time.Second
	// abandonedAfter is the age at which an announcement has certainly lost its request.
	abandonedAfter = 2 * growWait
)

// errBehind means that a heartbeat may soon let a step proceed.
var errBehind = errors.New("has not confirmed the change")

// growth is one request that may add shards.
type growth struct {
	c       *Coordinator
	name    catalog.Name
	version uint64 // version that the log must have; 0 for any
	change  func(*control.Log) error

	wanted int         // the new number of shards; 0 if the request adds none
	log    control.Log // the log as last stored
}

// Grow is like [catalog.Logs.Update], but change may add shards.
func (c *Coordinator) Grow(ctx context.Context, n catalog.Name, version uint64, change func(*control.Log) error) (control.Log, error) {
	g := &growth{c: c, name: n, version: version, change: change}
	// The audit entry belongs to the commit that completes the request.
	err := c.transactWhenReady(store.WithIntent(ctx, nil), g.announce)
	switch {
	case err != nil:
	case g.wanted == 0:
		g.log, err = c.store.Update(ctx, n, version, change)
	default:
		err = g.finish(ctx)
	}
	if err != nil {
		return control.Log{}, err
	}
	c.awaitVersion(ctx, g.log.Version)
	return g.log, nil
}

// finish is steps 2 and 3.
func (g *growth) finish(ctx context.Context) error {
	if g.version != 0 {
		g.version = g.log.Version
	}
	g.c.awaitVersion(ctx, g.log.Version)
	err := g.c.transactWhenReady(ctx, g.add)
	if err != nil {
		g.c.withdraw(context.WithoutCancel(ctx), g.log.ID, func(l *control.Log) bool { return l.NextShards == g.wanted })
	}
	return err
}

// announce is step 1. It does nothing if the request adds no shards.
func (g *growth) announce(tx *store.Tx) error {
	have, next, err := g.apply(tx)
	if err != nil {
		return err
	}
	g.log, g.wanted = have, 0
	if next.Shards == have.Shards {
		return nil
	}
	if err := tx.CheckWritable(); err != nil { // the store would refuse only step 3
		return err
	}
	if err := tx.CheckLogFormat(&next); err != nil {
		return err
	}
	if err := g.c.checkBrokers(tx.State, 0); err != nil {
		return err
	}
	if err := checkAccepting(tx.State, next.Replicas); err != nil {
		return err
	}
	g.wanted = next.Shards
	if have.NextShards < g.wanted {
		have.FirstShards, have.NextShards = next.FirstShards, g.wanted
		g.log = tx.ChangeLog(have)
	}
	return nil
}

// add is step 3.
func (g *growth) add(tx *store.Tx) error {
	have, next, err := g.apply(tx)
	switch {
	case err != nil:
		return err
	case have.ID != g.log.ID || max(have.Shards, have.NextShards) < g.wanted:
		return code.New(code.Unavailable, "add shards to %s: a concurrent request interrupted the change; repeat it", g.name)
	case next == have: // a concurrent request has done the same
		g.log = have
		return nil
	}
	// The current version, because the announcement may have been withdrawn and made again.
	if err := g.c.checkBrokers(tx.State, have.Version); err != nil {
		return err
	}
	if err := g.c.placeFrom(tx, &next, have.Shards); err != nil {
		return err
	}
	if next.NextShards <= next.Shards {
		next.NextShards = 0
	}
	g.log = tx.ChangeLog(next)
	return nil
}

// apply returns the log as it is, and as the request wants it.
func (g *growth) apply(tx *store.Tx) (have, next control.Log, err error) {
	if have, err = tx.NamedAt(g.name, g.version); err != nil {
		return have, have, err
	}
	next = have
	err = g.change(&next)
	return have, next, err
}

// checkBrokers requires that every broker is up, and has applied and saved version.
func (c *Coordinator) checkBrokers(st *store.State, version uint64) error {
	if c.local != nil { // a single node changes the count for all requests at once
		return nil
	}
	live := c.fleet().live(st)
	for _, n := range st.NodeList() {
		switch r, up := live[n.ID]; {
		case !up && !c.expected(st.Nodes[n.ID]):
			return code.New(code.Unavailable, "adding shards needs every broker, and %s is down: start it, or remove it from the cluster", n.ID)
		case !up || min(r.Applied, r.Saved) < version:
			return code.New(code.Unavailable, "adding shards needs every broker, and %s %w", n.ID, errBehind)
		}
	}
	return nil
}

// transactWhenReady repeats a transaction after each heartbeat while it fails with errBehind.
func (c *Coordinator) transactWhenReady(ctx context.Context, step func(*store.Tx) error) error {
	timeout := time.After(growWait)
	for {
		heard := c.nextHeartbeat()
		err := c.store.Transact(ctx, step)
		if !errors.Is(err, errBehind) {
			return err
		}
		select {
		case <-heard:
		case <-timeout:
			return err
		case <-ctx.Done():
			return err
		}
	}
}

// awaitVersion waits, for a bounded time, until the brokers have applied version.
func (c *Coordinator) awaitVersion(ctx context.Context, version uint64) {
	switch {
	case c.local == nil:
		c.AwaitApplied(ctx, version)
	case c.AwaitLocal != nil:
		c.AwaitLocal(ctx, version)
	}
}

// withdraw takes back a log's announcement if still returns true for the log. A failure is only
// logged, because [Coordinator.withdrawAbandoned] or a restart tries again.
func (c *Coordinator) withdraw(ctx context.Context, id batch.LogID, still func(*control.Log) bool) {
	ctx, cancel := context.WithTimeout(store.WithIntent(ctx, nil), growWait)
	defer cancel()
	err := c.store.Transact(ctx, func(tx *store.Tx) error {
		l := tx.Logs[id].Log
		if l.NextShards == 0 || l.Deleted || !still(&l) {
			return nil
		}
		tx.ChangeLog(Withdrawn(l))
		return nil
	})
	if err != nil {
		c.log.Warn("cannot withdraw an unfinished addition of shards", "log", id, "error", err)
	}
}

// Withdrawn returns l without an unfinished addition of shards.
func Withdrawn(l control.Log) control.Log {
	l.NextShards = 0
	if !l.Grown() { // no key has moved
		l.FirstShards = 0
	}
	return l
}

// announcement identifies one state of a log with announced shards.
type announcement struct {
	log     batch.LogID
	version uint64
}

// withdrawAbandoned withdraws the announcements that were first seen at least age ago, according to
// seen. It returns the value of seen for the next call.
func (c *Coordinator) withdrawAbandoned(ctx context.Context, seen map[announcement]time.Time, age time.Duration) map[announcement]time.Time {
	open := map[announcement]time.Time{}
	c.store.Cached(func(st *store.State) {
		for id := range st.Logs {
			if l := st.Logs[id]; l.NextShards != 0 && !l.Deleted {
				open[announcement{id, l.Version}] = time.Now()
			}
		}
	})
	for a := range open {
		if first, ok := seen[a]; ok {
			open[a] = first
		}
		if time.Since(open[a]) >= age {
			c.withdraw(ctx, a.log, func(l *control.Log) bool { return l.Version == a.version })
		}
	}
	return open
}

// WithdrawAnnounced withdraws every unfinished addition of shards. A single node calls it at its start.
func (c *Coordinator) WithdrawAnnounced(ctx context.Context) { c.withdrawAbandoned(ctx, nil, 0) }
