// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"cmp"
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

const (
	// electionWait is how long Resolve waits for a leader before it settles for any broker.
	electionWait = 500 * time.Millisecond
	// propagation is the time allowed for a catalog change to reach all brokers.
	propagation = 2 * time.Second
)

// logRoutes holds the cached routes of one log. Router.mu guards it.
type logRoutes struct {
	shards   map[uint32]*shardRoute
	version  uint64 // highest catalog version at which the log was seen
	count    int    // number of shards
	followed bool
	deleted  bool
	changed  chan struct{} // closed and replaced when a leader changes
}

// shardRoute is one broker's tenure as a shard's leader, or a period without a leader.
type shardRoute struct {
	wire.Route
	since  time.Time
	tenure context.Context //nolint:containedctx // ends when the leader's address changes
	end    context.CancelFunc
}

func (r *Router) routesOf(log batch.LogID) *logRoutes {
	l := r.logs[log]
	if l == nil {
		l = &logRoutes{shards: map[uint32]*shardRoute{}, changed: make(chan struct{})}
		r.logs[log] = l
	}
	return l
}

// followed is like routesOf, and also asks the brokers for the log's changes.
func (r *Router) followed(log batch.LogID) *logRoutes {
	l := r.routesOf(log)
	if !l.followed {
		l.followed = true
		r.announce(wire.Follow{Log: log})
	}
	return l
}

func (l *logRoutes) shard(n uint32) *shardRoute {
	s := l.shards[n]
	if s == nil {
		s = &shardRoute{since: time.Now()}
		s.tenure, s.end = context.WithCancel(context.Background())
		l.shards[n] = s
	}
	return s
}

// set replaces a shard's route and reports whether the leader changed.
func (l *logRoutes) set(n uint32, route wire.Route) (moved bool) {
	if old := l.shard(n); old.Address != route.Address {
		old.end()
		delete(l.shards, n)
		l.notify()
		moved = true
	}
	l.shard(n).Route = route
	return moved
}

func (l *logRoutes) notify() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// supersedes reports whether next is more recent than old. Generations decide, because catalog
// versions can go back after a restore. Within a generation the election precedes its result, and
// a later catalog may hold a new address for the same leader.
func supersedes(next, old wire.Route, laterCatalog bool) bool {
	if next.Generation != old.Generation {
		return next.Generation > old.Generation
	}
	return next.Address != "" && (old.Address == "" || laterCatalog)
}

func (l *logRoutes) merge(version uint64, routes []wire.Route) (moved bool) {
	for i, route := range routes {
		moved = l.mergeRoute(version, uint32(i), route) || moved
	}
	l.version = max(l.version, version)
	return moved
}

// mergeRoute takes one route of a catalog version, and reports whether the leader changed. The caller
// raises l.version only after the last one, or the others would not count as later.
func (l *logRoutes) mergeRoute(version uint64, n uint32, route wire.Route) (moved bool) {
	if !supersedes(route, l.shard(n).Route, version > l.version) {
		return false
	}
	return l.set(n, route)
}

// Learn adds the result of a lookup to the cache.
func (r *Router) Learn(info *wire.LogInfo) {
	if !r.Clustered() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.routesOf(info.Log)
	r.noteCount(info.Log, l, info.MapVersion, len(info.Shards))
	if l.merge(info.MapVersion, info.Shards) && l.followed {
		r.startSweep()
	}
}

// update applies routes that the broker at from pushed. The first broker to report a change is
// alive and current, so it becomes the preferred one.
func (r *Router) update(from string, f *wire.Routes) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch l := r.logs[f.Log]; {
	case l == nil:
	case !r.Clustered():
		r.updateSingle(l, f)
	case len(f.Shards) > 0:
		r.noteCount(f.Log, l, f.MapVersion, len(f.Shards))
		if l.merge(f.MapVersion, f.Shards) {
			r.preferred = from
			r.startSweep()
		}
	case f.MapVersion >= l.version:
		r.preferred, l.deleted = from, true
		r.startSweep()
		delete(r.logs, f.Log)
		r.announce(wire.Follow{Log: f.Log, Stop: true})
		l.notify()
		for _, s := range l.shards {
			time.AfterFunc(propagation, s.end) // let a live leader report the deletion itself
		}
	}
}

// applyChanges is like [Router.update], for the routes of some shards.
func (r *Router) applyChanges(from string, f *wire.RouteChanges) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.logs[f.Log]
	if l == nil || !r.Clustered() { // a single node is reached only through the seeds
		return
	}
	moved := false
	for _, c := range f.Changes {
		moved = l.mergeRoute(f.MapVersion, c.Shard, wire.Route{Address: c.Address, Generation: c.Generation}) || moved
	}
	l.version = max(l.version, f.MapVersion)
	if moved {
		r.preferred = from
		r.startSweep()
	}
}

// Resolve returns the leader of the first of the shards that has one. The target covers all given
// shards with that leader; others holds the rest. If no shard has a leader, Resolve waits briefly
// for an election and then returns any broker, whose refusal gives the reason.
func (r *Router) Resolve(ctx context.Context, log batch.LogID, shards ...uint32) (t *Target, others []uint32) {
	if !r.Clustered() {
		return &Target{r: r, Shards: shards}, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.followed(log)
	r.usedLeader = cmp.Or(l.firstLeader(shards), r.usedLeader)
	r.freeFollowers()
	if l.firstLeader(shards) == "" {
		r.awaitLeader(ctx, l, shards)
	}
	t = &Target{r: r, log: log, Address: l.firstLeader(shards)}
	for _, n := range shards {
		if s := l.shard(n); s.Address == t.Address {
			t.Shards, t.tenures = append(t.Shards, n), append(t.tenures, s.tenure)
		} else {
			others = append(others, n)
		}
	}
	if t.leads = t.Address != ""; !t.leads {
		t.Address = r.responsive()
	}
	return t, others
}

func (l *logRoutes) firstLeader(shards []uint32) string {
	for _, n := range shards {
		if address := l.shard(n).Address; address != "" {
			return address
		}
	}
	return ""
}

// awaitLeader releases r.mu while it waits. It leaves the caller half of its remaining time.
func (r *Router) awaitLeader(ctx context.Context, l *logRoutes, shards []uint32) {
	ctx, cancel := halfOf(ctx, electionWait)
	defer cancel()
	for l.firstLeader(shards) == "" && !l.deleted && ctx.Err() == nil {
		changed := l.changed
		r.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		r.mu.Lock()
	}
}
