// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire/wait"
)

const (
	// maxSparePause limits the wait of rule 3. Until it ends, a client that awaits no response may hear late
	// of a further failure.
	maxSparePause = 4 * time.Second
	// The waits of rule 5. greetingPause lets a busy broker finish admitting the client.
	greetingPause = 4 * time.Second
	crowdPause    = 20 * time.Second
	// freshSign is how long a sign of silence justifies the dial of a publisher's third follower.
	freshSign = time.Second
)

// spares times the connections that only a follower or a detour needs. After a restart all clients return at
// once, and their handshakes are the bottleneck. Therefore:
//
//  1. A connection that exists, or that other work needs anyway, is followed at once. That includes the leader
//     that the client has used last.
//  2. While no followed broker responds, the others are dialed one stagger apart. The dials in flight cover at
//     most a majority of the brokers, because a working cluster has no more silent ones.
//  3. Once a broker responds, followers wait for about as long as the client had none, and detours for twice
//     that. A crowd thus finishes its first handshakes before it adds more. If that broker falls silent, rule 2
//     applies again.
//  4. No dial is cancelled because another has succeeded. Its broker may have done the work already.
//  5. While a broker has a dial of the client in its queue, and for greetingPause afterwards, followers and detours
//     wait. That broker is not silent. Followers then wait until crowdPause has passed, as long as a broker responds.
//
// Router.mu guards it.
type spares struct {
	signAt      time.Time // the latest sign of silence; see [Router.FollowWidely]
	isolatedAt  time.Time // the first sign at which no followed broker responded; zero if one does
	staggerFrom time.Time // when a follower last began a dial or lost a connection
	followersAt time.Time // the end of the followers' wait
	detoursAt   time.Time // the end of the detours' wait
	// changed is closed when a waiting follower may be able to proceed. It is nil if none waits.
	changed chan struct{}
}

// postpone makes the followers wait for at least d, unless no followed broker responds.
func (s *spares) postpone(d time.Duration) {
	if at := time.Now().Add(d); at.After(s.followersAt) {
		s.followersAt = at
	}
}

// pauseBefore returns how long a follower must wait before it turns to a broker. The caller holds r.mu.
func (r *Router) pauseBefore(address string) time.Duration {
	const untilChange = time.Minute
	if r.sharedConn(address) != nil || r.searching(address) || r.needsLeader(address) {
		return 0
	}
	responding, dialing := r.countBrokers()
	wantsThird := r.reads.Load() || time.Since(r.spares.signAt) < freshSign
	switch queued := r.cfg.Pacer.SinceQueued(); {
	case queued == 0: // the end of that dial wakes the followers
		return untilChange
	case queued < greetingPause:
		return greetingPause - queued
	case queued < crowdPause && responding > 0:
		return crowdPause - queued
	case responding > 0 && responding+dialing >= minFollowers && !wantsThird:
		return untilChange
	case responding > 0:
		return time.Until(r.spares.followersAt)
	case dialing > len(r.brokers)/2:
		return untilChange
	}
	return time.Until(r.spares.staggerFrom.Add(r.waitsFor(address).Plus(link.DialStagger)))
}

// countBrokers returns the number of followed brokers that respond, and of brokers that are being dialed. The
// caller holds r.mu.
func (r *Router) countBrokers() (responding, dialing int) {
	for _, address := range r.brokers {
		i := slices.IndexFunc(r.followers, func(f *follower) bool { return f.address == address })
		switch l := r.links[sharedKey(address)]; {
		case i >= 0 && r.responds(r.followers[i]):
			responding++
		case i >= 0 && !r.followers[i].connected: // its dial may not have begun yet
			dialing++
		case l != nil && l.Dialing():
			dialing++
		}
	}
	return responding, dialing
}

// responds reports whether f follows a broker that is not known to be silent. The caller holds r.mu.
func (r *Router) responds(f *follower) bool {
	if !f.connected {
		return false
	}
	conn := r.sharedConn(f.address)
	return conn != nil && !conn.SilentFor(suspectAfter)
}

// noteSilence records a sign of silence. The caller holds r.mu.
func (r *Router) noteSilence() {
	s := &r.spares
	s.signAt = time.Now()
	switch {
	case slices.ContainsFunc(r.followers, r.responds):
		s.isolatedAt = time.Time{}
	case s.isolatedAt.IsZero():
		s.isolatedAt = s.signAt
	}
	r.wakeFollowers()
}

// noteReturn applies rule 3 when f has reached a broker, but is not yet marked as connected. The caller holds
// r.mu.
func (r *Router) noteReturn(f *follower) {
	s := &r.spares
	since := s.isolatedAt
	s.isolatedAt = time.Time{}
	if since.IsZero() || !r.Clustered() || slices.ContainsFunc(r.followers, r.responds) {
		return
	}
	r.preferred = f.address
	pause := min(time.Since(since), maxSparePause)
	pause -= r.cfg.Rand.UpTo(pause / 4)
	s.postpone(pause)
	s.detoursAt = time.Now().Add(2 * pause)
	s.signAt = time.Time{} // the signs so far were those of the outage
}

// awaitChange releases r.mu, and waits for at most limit until [Router.wakeFollowers] is called.
func (r *Router) awaitChange(ctx context.Context, limit time.Duration) {
	if r.spares.changed == nil {
		r.spares.changed = make(chan struct{})
	}
	changed := r.spares.changed
	r.mu.Unlock()
	defer r.mu.Lock()
	wait.SleepOrWake(ctx, limit, changed)
}

// wakeFollowers makes the waiting followers apply the rules again. The caller holds r.mu.
func (r *Router) wakeFollowers() {
	if r.spares.changed != nil {
		close(r.spares.changed)
		r.spares.changed = nil
	}
}

// noteDialEnded lets a waiting follower use the new connection, or dial in place of the failed one.
func (r *Router) noteDialEnded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeFollowers()
}
