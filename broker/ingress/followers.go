// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"slices"
	"sync"

	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// followers wakes the route feeds that a new routing map concerns. Most changes of the catalog concern
// none, and must not cost more with each idle client.
//
// A feed must take its maps from [followers.current], and not from the table. Otherwise it could send the
// routes of a map that is replaced before it is compared, and miss their end.
type followers struct {
	srv *Server

	mu       sync.Mutex
	feeds    feedSet
	byLog    map[batch.LogID]feedSet
	routes   *router.Map   // the latest map that was compared; nil before the first
	brokers  []string      // the brokers' addresses at that time
	withheld wire.Features // the server's withheld features at that time
}

type feedSet map[*routeFeed]struct{}

func (s feedSet) wake() {
	for r := range s {
		r.wake()
	}
}

func newFollowers(s *Server) *followers {
	return &followers{srv: s, feeds: feedSet{}, byLog: map[batch.LogID]feedSet{}}
}

// run compares each new map with the previous one, until ctx ends.
func (f *followers) run(ctx context.Context) {
	for {
		changed := f.srv.cfg.Table.Changed()
		f.current()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// current returns the routing map and the brokers' addresses. It first wakes the feeds for which they have
// changed since the last call.
func (f *followers) current() (*router.Map, []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.srv.cfg.Table.Load()
	if f.routes != nil && f.routes != m {
		for id, feeds := range f.byLog {
			if routesDiffer(f.routes, m, id) {
				feeds.wake()
			}
		}
	}
	f.routes = m
	if known := f.srv.brokers.Load(); known != nil && !slices.Equal(f.brokers, *known) {
		f.brokers = *known
		f.feeds.wake()
	}
	if withheld := f.srv.withheldFeatures(); withheld != f.withheld {
		f.withheld = withheld
		f.feeds.wake()
	}
	return m, f.brokers
}

// routesDiffer reports whether clients would get different routes of a log from two maps.
func routesDiffer(a, b *router.Map, id batch.LogID) bool {
	x, _ := a.ByID(router.LogID(id))
	y, _ := b.ByID(router.LogID(id))
	if x == y {
		return false
	}
	return x == nil || y == nil || !slices.EqualFunc(x.Shards, y.Shards, func(s, t router.Shard) bool {
		return s.Address == t.Address && s.Generation == t.Generation
	})
}

// join makes a change of the brokers or the features wake a feed.
func (f *followers) join(r *routeFeed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.feeds[r] = struct{}{}
}

// leave undoes join.
func (f *followers) leave(r *routeFeed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.feeds, r)
}

// follow makes a change of a log's routes wake a feed.
func (f *followers) follow(r *routeFeed, id batch.LogID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byLog[id] == nil {
		f.byLog[id] = feedSet{}
	}
	f.byLog[id][r] = struct{}{}
}

// unfollow undoes follow.
func (f *followers) unfollow(r *routeFeed, id batch.LogID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byLog[id], r)
	if len(f.byLog[id]) == 0 {
		delete(f.byLog, id)
	}
}
