// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"

	"margay.dev/wire/control"
)

// patience is how long a consumer may have work without progress. It is well above the usual intervals
// of commits, and above the time that Kafka clients need to replace a member that has crashed.
const patience = time.Minute

// standstill measures for how long a position has not changed although there was work.
type standstill struct {
	position uint64
	since    time.Time // zero while there is no work
	earlier  bool      // the standstill may have begun before the recorder did
}

// observe records a sample. first is set if it is the consumer's first.
func (s *standstill) observe(at round, first, work bool, position uint64) {
	switch {
	case !work:
		*s = standstill{}
	case s.since.IsZero() || position != s.position:
		*s = standstill{position: position, since: at.now, earlier: first && at.starting}
	}
}

func (s *standstill) lasted(now time.Time, limit time.Duration) bool {
	return !s.since.IsZero() && now.Sub(s.since) >= limit
}

// judge advances the standstills. It returns nil unless the consumer is stuck.
func (c *consumer) judge(at round, readings []*Reading) *control.Stuck {
	if slices.ContainsFunc(readings, func(r *Reading) bool { return r.Unreported }) {
		clear(c.shards)
		c.backlog = standstill{}
		return nil
	}
	if readings[0].Kind != control.ConsumerGroup {
		return c.judgeReader(at, readings)
	}
	hung := c.judgeClaims(at, readings)
	waiting := c.judgeBacklog(at, readings)
	if hung != nil { // it may be the cause of the other
		return hung
	}
	return waiting
}

// judgeReader applies to subscriptions and Kafka groups. They read each shard in order, so one record can
// stop one shard while the others move.
func (c *consumer) judgeReader(at round, readings []*Reading) *control.Stuck {
	commits := slices.ContainsFunc(readings, func(r *Reading) bool { return r.Done > 0 })
	var stuck *control.Stuck
	attached := false
	for _, r := range readings {
		s, known := c.shards[r.Shard]
		// Without a commit, a Kafka client may have started at the end. Only records that arrive later are
		// certainly its work. A group that commits nowhere keeps its positions elsewhere.
		arrived := known && r.uncommitted > s.uncommitted
		awaitsCommit := commits && r.Active && r.uncommitted > 0 && (arrived || !s.still.since.IsZero())
		s.still.observe(at, c.measured.IsZero(), r.Lag > 0 || awaitsCommit, r.Done)
		c.shards[r.Shard] = s
		if s.still.lasted(at.now, patience) {
			stuck = addShard(stuck, r.Shard, s.still)
			attached = attached || r.Active
		}
	}
	if stuck != nil {
		stuck.Reason = reasonOf(attached)
	}
	return stuck
}

// judgeClaims finds a job that stays in flight, even if the group's other jobs move. Neither a pause nor a
// throttle explains that, because they hold back only deliveries.
func (c *consumer) judgeClaims(at round, readings []*Reading) *control.Stuck {
	var stuck *control.Stuck
	for _, r := range readings {
		s := c.shards[r.Shard]
		s.still.observe(at, c.measured.IsZero(), r.OldestClaim != 0, r.OldestClaim)
		c.shards[r.Shard] = s
		if s.still.lasted(at.now, max(patience, r.AckWait)) {
			stuck = addShard(stuck, r.Shard, s.still)
			stuck.Reason = control.StuckHungJob
		}
	}
	return stuck
}

// judgeBacklog finds a group that finishes none of its messages. Its shards are judged together, because
// busy workers may leave one of them waiting.
func (c *consumer) judgeBacklog(at round, readings []*Reading) *control.Stuck {
	var finished uint64
	var work, attached, heldBack, atDeadLimit bool
	limit := patience
	for _, r := range readings {
		// A failed attempt is not progress, and neither is a message that expires.
		finished += r.Done + r.DeadTotal
		// While a shard counts, its ready messages may turn out to be delayed, or not to be selected.
		counting := r.Uncounted || r.Unrouted
		work = work || (!r.Paused && !counting && r.Lag > r.Delayed)
		attached = attached || r.Active
		heldBack = heldBack || r.HeldBack
		atDeadLimit = atDeadLimit || r.AtDeadLimit
		if r.InFlight > 0 { // the ack wait says how long a job may take
			limit = max(limit, r.AckWait)
		}
	}
	if heldBack && attached && !atDeadLimit { // without a worker, the messages would wait anyway
		work = false
	}
	c.backlog.observe(at, c.measured.IsZero(), work, finished)
	if !c.backlog.lasted(at.now, limit) {
		return nil
	}
	stuck := &control.Stuck{Reason: reasonOf(attached), Since: c.backlog.since.UTC(), MayBeEarlier: c.backlog.earlier}
	if atDeadLimit {
		stuck.Reason = control.StuckDeadLimit
	}
	return stuck
}

func reasonOf(attached bool) string {
	if attached {
		return control.StuckNoProgress
	}
	return control.StuckNoConsumer
}

// addShard adds a shard's standstill to stuck, which may be nil. The longest one gives the time.
func addShard(stuck *control.Stuck, shard uint32, s standstill) *control.Stuck {
	if stuck == nil {
		stuck = &control.Stuck{}
	}
	if stuck.Since.IsZero() || s.since.Before(stuck.Since) {
		stuck.Since = s.since.UTC()
		stuck.MayBeEarlier = s.earlier
	}
	i, _ := slices.BinarySearch(stuck.Shards, shard)
	stuck.Shards = slices.Insert(stuck.Shards, i, shard)
	return stuck
}
