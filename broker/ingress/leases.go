// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// leasePoll is the interval between checks of the leases that readers depend on.
	leasePoll = 250 * time.Millisecond
	// leaseMisses is the number of consecutive failed checks that ends the readers. A change of the
	// replica set can interrupt a lease for a moment.
	leaseMisses = 3
)

// readers tracks the lanes that receive from each shard: subscriptions, watches and consumers. A
// leader without a lease delivers nothing and may not hear of its successor, so its readers would
// otherwise wait while they seem connected. The zero value is ready.
type readers struct {
	mu      sync.Mutex
	byShard map[*host.Shard]*shardReaders
	byLane  map[*lane]map[*host.Shard]struct{}
}

type shardReaders struct {
	lanes  map[*lane]struct{}
	misses int
}

// readFrom ends the lane's subscription, watches or consumer if s loses its lease. The caller must
// call stopReading when the lane ends.
func (l *lane) readFrom(s *host.Shard) {
	if l.conn.srv.cfg.Peers == nil {
		return
	}
	r := &l.conn.srv.readers
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byShard == nil {
		r.byShard, r.byLane = map[*host.Shard]*shardReaders{}, map[*lane]map[*host.Shard]struct{}{}
	}
	if r.byShard[s] == nil {
		r.byShard[s] = &shardReaders{lanes: map[*lane]struct{}{}}
	}
	if r.byLane[l] == nil {
		r.byLane[l] = map[*host.Shard]struct{}{}
	}
	r.byShard[s].lanes[l], r.byLane[l][s] = struct{}{}, struct{}{}
}

func (l *lane) stopReading() {
	r := &l.conn.srv.readers
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.byLane[l] {
		lanes := r.byShard[s].lanes
		if delete(lanes, l); len(lanes) == 0 {
			delete(r.byShard, s)
		}
	}
	delete(r.byLane, l)
}

// run ends the readers of shards without a lease, until ctx ends.
func (r *readers) run(ctx context.Context) {
	for ctx.Err() == nil {
		wait.Sleep(ctx, leasePoll)
		for l, why := range r.lapsed() {
			l.conn.cancelSubscription(l.lane, why)
		}
	}
}

// lapsed forgets the shards that have closed or lost their lease, and returns the readers of the latter.
func (r *readers) lapsed() map[*lane]*code.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	ended := map[*lane]*code.Error{}
	for s, of := range r.byShard {
		err, closed := s.CheckLease(), s.Hub().Err() != nil // a closed shard has ended its readers
		if of.misses++; err == nil {
			of.misses = 0
		}
		if !closed && of.misses < leaseMisses {
			continue
		}
		delete(r.byShard, s)
		for l := range of.lanes {
			if delete(r.byLane[l], s); !closed {
				ended[l] = err
			}
		}
	}
	return ended
}
