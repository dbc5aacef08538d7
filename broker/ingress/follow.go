// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// maxFollowed is the number of logs whose routes one connection may follow.
	maxFollowed = 65536
	// followPause is the shortest time between two scans of a lane's followed logs.
	followPause = 10 * time.Millisecond
)

// SetBrokers sets the brokers that the next routing snapshot announces to clients.
func (s *Server) SetBrokers(nodes []brokerapi.Node) {
	var addresses []string
	for i := range nodes {
		if a := nodes[i].Address; a != "" {
			addresses = append(addresses, a)
		}
	}
	slices.Sort(addresses)
	s.brokers.Store(&addresses)
}

// routeFeed pushes route changes to one lane. It has a goroutine only while it has work, because routes
// rarely change.
type routeFeed struct {
	lane    *lane
	start   func()        // starts the goroutine
	due     chan struct{} // has an element if the routes must be compared again
	running atomic.Bool   // the goroutine exists, or has ended with the lane

	mu       sync.Mutex
	logs     map[batch.LogID]*wire.Routes // routes last sent for each log; the map is nil once the feed has ended
	brokers  *wire.Brokers                // the list of brokers last sent
	features wire.Features                // the features last granted, on this lane or in the handshake
}

// follow adds a log to the lane's route feed, or removes it.
func (l *lane) follow(ctx context.Context, corr uint64, f *wire.Follow) error {
	if l.routes == nil {
		r := &routeFeed{lane: l, due: make(chan struct{}, 1), logs: map[batch.LogID]*wire.Routes{}}
		r.features = wire.Features(l.conn.greeted.Load())
		r.start = func() { l.conn.lanes.Go(func() { r.run(ctx) }) }
		l.routes = r
		l.conn.srv.followers.join(r)
		r.wake()
	}
	if err := l.routes.apply(f); err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	return nil
}

func (r *routeFeed) apply(f *wire.Follow) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	followed, followers := &r.lane.conn.followed, r.lane.conn.srv.followers
	if _, ok := r.logs[f.Log]; ok {
		delete(r.logs, f.Log)
		followers.unfollow(r, f.Log)
		followed.Add(-1)
	}
	if f.Stop || f.Log == (batch.LogID{}) {
		return nil
	}
	if followed.Add(1) > maxFollowed {
		followed.Add(-1)
		return code.New(code.TooMany, "the connection has reached its limit of %d followed logs (logs "+
			"whose leader changes it receives)", maxFollowed).
			With(code.DetailLimit, maxFollowed)
	}
	r.logs[f.Log] = nil
	followers.follow(r, f.Log)
	r.wake()
	return nil
}

// wake makes the feed compare the routes. It does not block.
func (r *routeFeed) wake() {
	wait.Signal(r.due)
	if wasRunning := r.running.Swap(true); !wasRunning {
		r.start()
	}
}

// run sends changes until none is due.
func (r *routeFeed) run(ctx context.Context) {
	var changed <-chan struct{}
	for {
		select {
		case <-changed:
		case <-r.due:
		case <-r.lane.lane.Done():
			return
		case <-ctx.Done():
			return
		}
		changed = r.lane.conn.srv.cfg.Table.Changed()
		out, withheld := r.changes()
		if r.lane.lane.Write(out) != nil {
			return
		}
		time.Sleep(followPause)
		if !withheld { // followers wakes the feed if its routes change
			changed = nil
			if rests := r.rest(); rests {
				return
			}
		}
	}
}

// rest reports whether the goroutine must end, because nothing is due or another goroutine has started.
func (r *routeFeed) rest() bool {
	r.running.Store(false) // first, so that a later wake starts a goroutine
	if len(r.due) == 0 {
		return true
	}
	return r.running.Swap(true)
}

// end stops following all logs. The lane must call it before its goroutine ends: nothing wakes the feed
// afterwards, so no goroutine starts once the connection has waited for all.
func (r *routeFeed) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	followers := r.lane.conn.srv.followers
	followers.leave(r)
	for id := range r.logs {
		followers.unfollow(r, id)
	}
	r.lane.conn.followed.Add(-int64(len(r.logs)))
	r.logs = nil
}

// changes encodes whatever differs from the frames sent so far. withheld reports that a frame waits for
// a grant or for a current catalog. Neither changes a route, so the caller must try again with every map.
func (r *routeFeed) changes() (out []byte, withheld bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	srv := r.lane.conn.srv
	m, addresses := srv.followers.current()
	if r.brokers == nil || !slices.Equal(r.brokers.Addresses, addresses) {
		r.brokers = &wire.Brokers{Addresses: addresses}
		out = wire.AppendFrame(out, 0, r.brokers)
	}
	if conn := r.lane.conn; r.features != conn.grantedFeatures() { // the format version has risen
		greeting := conn.greeting()
		r.features = greeting.Features
		out = wire.AppendFrame(out, 0, greeting)
	}
	for id, sent := range r.logs {
		rl, found := m.ByID(router.LogID(id))
		if found && sent != nil && slices.EqualFunc(sent.Shards, rl.Shards, sameRoute) {
			continue
		}
		next := &wire.Routes{Log: id, MapVersion: m.Version()}
		granted := r.lane.mayLookup(rl, found) == nil
		withheld = withheld || (found && !granted)
		switch {
		case granted:
			next.Shards = routesOf(rl)
		case sent != nil && len(sent.Shards) == 0: // the client knows that it has no routes
			continue
		case !srv.catalogCurrent(): // the log may be newer than the catalog
			withheld = true
			continue
		}
		r.logs[id] = next
		out = wire.AppendFrame(out, 0, routeUpdate(sent, next))
	}
	return out, withheld
}

// routeUpdate returns the frame that takes the client from the routes sent, which may be nil, to next.
func routeUpdate(sent, next *wire.Routes) wire.Frame {
	// Only Routes reports a log's number of shards, or its deletion.
	if sent == nil || len(sent.Shards) != len(next.Shards) {
		return next
	}
	f := &wire.RouteChanges{Log: next.Log, MapVersion: next.MapVersion}
	for i, route := range next.Shards {
		if route != sent.Shards[i] {
			f.Changes = append(f.Changes, wire.RouteChange{Shard: uint32(i), Address: route.Address, Generation: route.Generation})
		}
	}
	return f
}

func sameRoute(r wire.Route, s router.Shard) bool {
	return r.Address == s.Address && r.Generation == s.Generation
}

func routesOf(rl *router.Log) []wire.Route {
	routes := make([]wire.Route, len(rl.Shards))
	for i := range routes {
		routes[i] = wire.Route{Address: rl.Shards[i].Address, Generation: rl.Shards[i].Generation}
	}
	return routes
}
