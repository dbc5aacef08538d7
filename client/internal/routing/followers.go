// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire/wait"
)

// Routes are followed through maxFollowers brokers, so that two of them may be silent at once without delaying
// a failover. A client that only publishes notices by itself when it needs a route, because its batches get no
// response. It follows minFollowers, which saves a connection, and adds the third while something is silent.
const (
	minFollowers = 2
	maxFollowers = 3
	// widenedFor is how long the third follower outlasts the last sign of silence.
	widenedFor = 10 * time.Second
	// firstLeaderWait limits how long the followers wait to learn which leader the client needs.
	firstLeaderWait = 100 * time.Millisecond
)

// wantedFollowers returns the number of brokers to follow. The caller holds r.mu.
func (r *Router) wantedFollowers() int {
	switch {
	case r.Clustered() && (r.reads.Load() || !r.widenedUntil.IsZero()):
		return maxFollowers
	case r.Clustered():
		return minFollowers
	}
	return 1 // a single node reports added shards and deletions
}

// startFollowers does nothing if they are running. The caller holds r.mu.
func (r *Router) startFollowers() {
	if r.unwatch != nil {
		r.unwatch() // its lane would keep the seed connection from being swept
	}
	for len(r.followers) < r.wantedFollowers() && r.ctx.Err() == nil {
		ctx, stop := context.WithCancel(r.ctx)
		f := &follower{stop: stop, wake: make(chan struct{}, 1)}
		r.followers = append(r.followers, f)
		r.wg.Go(func() { r.runFollower(ctx, f) })
	}
}

// awaitFirstLeader delays a new follower until the client asks for a leader. A publisher follows its log before
// it has chosen a shard, and a follower that guessed would often cost a third connection.
func (r *Router) awaitFirstLeader(ctx context.Context) {
	if r.Clustered() {
		wait.SleepOrWake(ctx, firstLeaderWait, r.followersFree)
	}
}

// noteUse adds the third follower permanently once a leader is used for more than publishing.
func (r *Router) noteUse(class link.Class) {
	if class == link.Publishing || class == link.Forwarding || r.reads.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads.Store(true)
	r.startFollowers()
	r.wakeFollowers()
}

// FollowWidely adds the third follower for a while, because a broker is silent or a publish has stalled. It
// does nothing if the client follows no routes.
func (r *Router) FollowWidely() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.followers) > 0 {
		r.widen()
		r.noteSilence()
	}
}

// widen is called with r.mu held.
func (r *Router) widen() {
	if !r.Clustered() || r.reads.Load() || r.ctx.Err() != nil {
		return
	}
	r.freeFollowers()
	if r.widenedUntil.IsZero() {
		r.wg.Go(func() {
			for pause := widenedFor; pause > 0 && wait.Sleep(r.ctx, pause); {
				pause = r.narrow()
			}
		})
	}
	r.widenedUntil = time.Now().Add(widenedFor)
	r.startFollowers()
}

// narrow stops the third follower if that is due, and otherwise returns the time until it is.
func (r *Router) narrow() (pause time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if pause = time.Until(r.widenedUntil); pause > 0 {
		return pause
	}
	r.widenedUntil = time.Time{}
	if len(r.followers) <= r.wantedFollowers() {
		return 0
	}
	surplus := slices.MinFunc(r.followers, func(a, b *follower) int { return r.worth(a) - r.worth(b) })
	surplus.stop()
	r.followers = slices.DeleteFunc(r.followers, func(f *follower) bool { return f == surplus })
	r.startSweep()
	return 0
}

// worth ranks a follower: higher if it works, and highest if its connection is needed anyway. The caller
// holds r.mu.
func (r *Router) worth(f *follower) int {
	conn := r.sharedConn(f.address)
	switch {
	case !f.connected || conn == nil || conn.SilentFor(suspectAfter):
		return 0
	case r.leads(f.address):
		return 3
	case r.seedConn(f.address) != nil:
		return 2
	}
	return 1
}

// leads reports whether a broker leads a shard of a known log. The caller holds r.mu.
func (r *Router) leads(address string) bool {
	for _, l := range r.logs {
		for _, s := range l.shards {
			if s.Address == address {
				return true
			}
		}
	}
	return false
}
