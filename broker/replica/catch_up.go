// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"margay.dev/wire/batch"
)

// History is the part of [Env] that makes the catch-up of a follower yield to live traffic, unless writes
// wait for that follower.
type History interface {
	// MayReadHistory reports whether the leader may read its log for such a follower now. If it returns
	// false, the owner of the [Core] must call [Core.Advance] once it may.
	MayReadHistory() bool
	// HasLiveTraffic reports whether the broker has lately appended to any shard that it leads.
	HasLiveTraffic() bool
	// ReadUpTo is like [Log.Read], but returns about bytes at most, unless the first batch is larger.
	ReadUpTo(sequence uint64, bytes int) ([]batch.Batch, error)
}

const (
	minCopyWindow = 64 << 10
	// copyQueueing is how long a copy's bytes may wait in queues, in addition to a quarter of the round
	// trip. Live batches wait about as long wherever they share a core, a link or a disk with them.
	// More makes the copy faster, but at 12 ms publishes were as slow as with the whole window.
	copyQueueing = 4 * time.Millisecond

	// A copy is owed creditPerByte bytes for each that the leader appends, which bounds its disk use
	// under any load. It ignores its window while it is owed more than owedSlack. Without that
	// slack it would press hardest right after a stall, when live traffic has its own backlog.
	owedSlack = 16 << 20
	maxOwed   = 2 * owedSlack // bounds the burst after a long stall
)

// catchUp limits the bytes in flight to a follower that catches up. With the whole [Config.Window] in
// flight, the copy would keep a queue of that size at the bottleneck, and live batches would wait in it.
//
// The leader times one append per round trip. It then sets the window to the bytes that the follower can
// take in the shortest round trip plus the allowed queueing. That keeps the bottleneck busy on a link of
// any length.
type catchUp struct {
	active bool  // the follower has lagged, and has not been sent the log's end since
	window int   // zero before the first round trip
	last   int   // size of the latest append, as an estimate of the next
	owed   int64 // bytes by which the copy falls short of its least rate

	shortest time.Duration // round trip; zero before the first
	timed    timedAppend
}

// timedAppend is the append whose round trip is being measured.
type timedAppend struct {
	at       time.Duration
	sent     uint64 // bytes sent in this round, including it; zero if none is being timed
	received uint64 // bytes acknowledged when it was sent
	minimal  bool   // at most the smallest window was in flight, or this append alone
}

// check begins or ends the catch-up. It lasts beyond the moment at which the follower counts as in sync,
// because seconds of writes may then be left to send.
func (u *catchUp) check(inSync, unsent bool) { u.active = unsent && (u.active || !inSync) }

// earn records bytes that the leader has appended.
func (u *catchUp) earn(appended int64) {
	if u.active {
		u.owed = min(u.owed+appended*creditPerByte, maxOwed)
	}
}

// admits reports whether another append may follow those in flight.
func (u *catchUp) admits(inFlight uint64) bool {
	return inFlight == 0 || u.owed > owedSlack || inFlight+uint64(u.last) <= uint64(u.window)
}

// appendBytes returns the size of one append. Two fit the window, so that one is in transit while the
// follower flushes the other.
func (u *catchUp) appendBytes() int { return max(u.window/2, minCopyWindow, int(u.owed-owedSlack)) }

// shipped records an append. sent includes it.
func (u *catchUp) shipped(now time.Duration, size int, sent, received uint64) {
	if !u.active || size == 0 {
		return
	}
	u.last = size
	u.owed = max(u.owed-int64(size), 0)
	if u.timed.sent == 0 {
		u.timed = timedAppend{at: now, sent: sent, received: received, minimal: sent-received <= uint64(max(size, minCopyWindow))}
	}
}

// acknowledged adjusts the window if the timed append is among the received bytes.
func (u *catchUp) acknowledged(now time.Duration, received uint64) {
	t := u.timed
	if t.sent == 0 || received < t.sent {
		return
	}
	u.timed = timedAppend{}
	trip := max(now-t.at, time.Microsecond)
	// At the smallest window the copy itself queues nothing, so the path has become slower.
	if u.shortest == 0 || trip < u.shortest || (t.minimal && u.window == minCopyWindow) {
		u.shortest = trip
	}
	allowed := u.shortest + u.shortest/4 + copyQueueing
	fitting := int(float64(received-t.received) * float64(allowed) / float64(trip))
	// One slow flush or one burst of acknowledgements says little, so each step is bounded.
	u.window = max(min(fitting, 2*u.window), u.window/2, minCopyWindow)
}

// readFunc is [Log.Read].
type readFunc func(sequence uint64) ([]batch.Batch, error)

// readFor returns the function that reads a follower's next batches, or false if they must wait for live
// traffic.
func (c *Core) readFor(env Env, f *follower) (read readFunc, may bool) {
	if !f.catchUp.active || !c.commitsWithout(f) {
		return env.Read, true
	}
	if !env.HasLiveTraffic() {
		return env.Read, env.MayReadHistory()
	}
	if !f.catchUp.admits(f.sent - f.received) {
		return nil, false
	}
	read = func(sequence uint64) ([]batch.Batch, error) {
		return env.ReadUpTo(sequence, f.catchUp.appendBytes())
	}
	return read, env.MayReadHistory()
}
