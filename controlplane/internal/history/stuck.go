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
	stuck    bool      // it had lasted too long when it was last observed
}

// observe records a sample. first is set if it is the consumer's first. limit is how long the standstill may last.
func (s *standstill) observe(at round, first, work bool, position uint64, limit time.Duration) {
	switch {
	case !work:
		*s = standstill{}
	case s.since.IsZero() || position != s.position:
		*s = standstill{position: position, since: at.now, earlier: first && at.starting}
	default:
		s.stuck = at.now.Sub(s.since) >= limit
	}
}

// mark returns nil unless the standstill has lasted too long.
func (s *standstill) mark(reason string) *control.Stuck {
	if !s.stuck {
		return nil
	}
	return &control.Stuck{Reason: reason, Since: s.since.UTC(), MayBeEarlier: s.earlier}
}

// judge advances the standstills. It returns nil unless the consumer is stuck.
func (c *consumer) judge(at round, readings []*Reading) *control.Stuck {
	if slices.ContainsFunc(readings, func(r *Reading) bool { return r.Unreported }) {
		clear(c.shards)
		c.backlog, c.failing, c.blocked = standstill{}, standstill{}, standstill{}
		return nil
	}
	if readings[0].Kind != control.ConsumerGroup {
		return c.judgeReader(at, readings)
	}
	return c.judgeGroup(at, readings)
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
		s.still.observe(at, c.measured.IsZero(), r.Lag > 0 || awaitsCommit, r.Done, patience)
		c.shards[r.Shard] = s
		if s.still.stuck {
			stuck = addShard(stuck, r.Shard, s.still)
			attached = attached || r.Active
		}
	}
	if stuck != nil {
		stuck.Reason = reasonOf(attached)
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
