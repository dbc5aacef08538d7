// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"time"

	"margay.dev/wire/control"
)

// takeover is how long a new leader's readings may hide that a group is stuck. Its workers must rejoin, and its throttle
// may pause for a minute. A mark that exists is kept meanwhile, unless the group shows progress.
const takeover = 90 * time.Second

// groupState is what the readings of all shards say about a group.
type groupState struct {
	finished uint64        // acks and dead letters; neither a failed attempt nor an expiry is progress
	limit    time.Duration // how long the group may finish nothing

	outstanding bool // a shard that is not paused has messages
	work        bool // a message is known to be ready or in flight
	unsure      bool // a shard is counting, or has a new leader
	failed      bool // an attempt has failed since the previous sample

	attached, heldBack, atDeadLimit, retrying, keysFillMemory bool
}

// judgeGroup applies each rule for groups. Their marks are in the order in which one may cause the next.
func (c *consumer) judgeGroup(at round, readings []*Reading) *control.Stuck {
	c.noteNewLeaders(at, readings)
	g := c.sum(at, readings)
	hung := c.judgeClaims(at, readings)
	stopped := earlier(c.judgeBacklog(at, &g), c.judgeFailures(at, &g))
	if stopped != nil && g.atDeadLimit {
		stopped.Reason = control.StuckDeadLimit
	}
	return cmp.Or(hung, stopped, c.judgeKeys(at, &g))
}

func (c *consumer) noteNewLeaders(at round, readings []*Reading) {
	for _, r := range readings {
		s, known := c.shards[r.Shard]
		if known && s.generation != r.Generation {
			s.newLeaderAt = at.now
			s.claimLost = true
			c.shards[r.Shard] = s
		}
	}
}

func (s *shardState) hasNewLeader(now time.Time) bool { return now.Sub(s.newLeaderAt) < takeover }

func (c *consumer) sum(at round, readings []*Reading) groupState {
	g := groupState{limit: patience}
	for _, r := range readings {
		before := c.shards[r.Shard]
		// While a shard counts, its ready messages may turn out to be delayed, or not to be selected.
		counting := r.Uncounted || r.Unrouted
		g.finished += r.Done + r.DeadTotal
		g.unsure = g.unsure || counting || before.hasNewLeader(at.now)
		g.failed = g.failed || (before.counted && r.Failed > before.failed)
		g.attached = g.attached || r.Active
		g.heldBack = g.heldBack || r.HeldBack
		g.atDeadLimit = g.atDeadLimit || r.AtDeadLimit
		g.keysFillMemory = g.keysFillMemory || r.KeysFillMemory
		if r.InFlight > 0 { // the ack wait says how long a job may take
			g.limit = max(g.limit, r.AckWait)
		}
		if !r.Paused {
			g.outstanding = g.outstanding || r.Lag > 0
			g.work = g.work || (!counting && r.Lag > r.Delayed)
			g.retrying = g.retrying || r.Retrying
		}
	}
	return g
}

// judgeClaims finds a job that stays in flight, even if the group's other jobs move. Neither a pause nor a
// throttle explains that, because they hold back only deliveries.
func (c *consumer) judgeClaims(at round, readings []*Reading) *control.Stuck {
	var stuck *control.Stuck
	for _, r := range readings {
		s := c.shards[r.Shard]
		s.observeClaim(at, c.measured.IsZero(), r)
		c.shards[r.Shard] = s
		if s.still.stuck {
			stuck = addShard(stuck, r.Shard, s.still)
			stuck.Reason = control.StuckHungJob
		}
	}
	return stuck
}

// observeClaim follows a shard's oldest claim. A new leader delivers a hung job again, so the first claim that it
// shows continues the standstill. If that claim is another job's, the next sample ends the mark.
func (s *shardState) observeClaim(at round, first bool, r *Reading) {
	switch {
	case !s.claimLost:
	case !s.still.stuck: // the job starts again, and a new leader's numbers may repeat the old ones
		s.still = standstill{}
	case r.OldestClaim != 0:
		s.still.position = r.OldestClaim
	case s.hasNewLeader(at.now) && !r.Paused && r.Lag > 0 && r.Done == s.done:
		return
	}
	s.claimLost = false
	s.still.observe(at, first, r.OldestClaim != 0, r.OldestClaim, max(patience, r.AckWait))
}

// judgeBacklog finds a group that finishes none of its messages. Its shards are judged together, because
// busy workers may leave one of them waiting.
func (c *consumer) judgeBacklog(at round, g *groupState) *control.Stuck {
	excused := g.heldBack && g.attached && !g.atDeadLimit // without a worker, the messages would wait anyway
	work := g.work && !excused
	if c.backlog.stuck && g.unsure {
		work = g.outstanding
	}
	c.backlog.observe(at, c.measured.IsZero(), work, g.finished, g.limit)
	return c.backlog.mark(reasonOf(g.attached))
}

// judgeFailures finds a group whose attempts all fail. Its messages spend most of their time in a backoff or behind
// the throttle, so judgeBacklog sees no work. Only a further failure prolongs this standstill, or one failure with a
// long backoff would be enough.
func (c *consumer) judgeFailures(at round, g *groupState) *control.Stuck {
	if !g.retrying || g.finished != c.failing.position {
		c.failing = standstill{}
	}
	if g.retrying && g.failed {
		c.failing.observe(at, false, true, g.finished, patience)
	}
	return c.failing.mark(reasonOf(g.attached))
}

// judgeKeys finds a group that cannot reach some of its keys, even if the loaded ones move.
func (c *consumer) judgeKeys(at round, g *groupState) *control.Stuck {
	blocked := g.keysFillMemory
	if c.blocked.stuck && g.unsure {
		blocked = g.outstanding
	}
	c.blocked.observe(at, c.measured.IsZero(), blocked, 0, patience)
	return c.blocked.mark(control.StuckKeys)
}

// earlier returns the mark that began first. Each may be nil.
func earlier(a, b *control.Stuck) *control.Stuck {
	if a != nil && b != nil && b.Since.Before(a.Since) {
		return b
	}
	return cmp.Or(a, b)
}
