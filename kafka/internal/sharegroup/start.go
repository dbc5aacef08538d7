// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"cmp"
	"time"

	"margay.dev/kafka/internal/group"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// This file decides where a queue group starts, and which settings it has. A start that is too late skips
// messages, and on a queue deletes them.

// Finding is what a share group knows about a topic before it creates its queue group there.
type Finding struct {
	// Recorded is the group's entry for the topic's log, or nil.
	Recorded *group.ShareTopic
	// Current is the topic's history, and Shards its number of shards.
	Current group.History
	Shards  int
	// Exists is set if any shard has the queue group.
	Exists bool
}

// NewShards returns how many of the first shards get a new queue group, which starts at the configured
// position. In any other shard, a missing queue group stands for one that has a claim to all messages.
func (f Finding) NewShards() int {
	switch {
	case f.Recorded != nil && f.Recorded.EndedBy(f.Current):
		// A restore or a forced promotion may have lost the queue group, also in every shard.
		return 0
	case !f.Exists:
		return f.Shards
	case f.Recorded != nil:
		// This is zero unless an earlier attempt has reached only some shards.
		return f.Recorded.Creating
	}
	return 0
}

// Start returns where a queue group starts in a shard that lacks it. newShards is from [Finding.NewShards].
func Start(now time.Time, configs map[string]string, isQueue bool, shard, newShards int) wire.Position {
	reset, isSet := configs[offsetReset]
	age, byAge := parseAge(reset)
	switch {
	case shard >= newShards, reset == "earliest":
	case !isSet && isQueue:
		// Kafka's default would settle the backlog, and the queue would then delete it.
	case !byAge:
		return wire.Position{Kind: wire.PositionLatest}
	case age < now.Sub(firstTime).Seconds():
		return wire.Position{Kind: wire.PositionTime, Time: now.UnixMicro() - int64(age*1e6)}
	}
	return wire.Position{Kind: wire.PositionEarliest}
}

// firstTime is the earliest time at which brokers let a group start.
var firstTime = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// NewSettings returns the settings of a queue group that a share group creates.
func NewSettings(d group.Delivery) batch.GroupSettings {
	s := batch.DefaultGroupSettings()
	s.AckWait, s.MaxAttempts = ackWait(d), maxAttempts(d)
	// Kafka has no backoff. Native clients would take an empty list for their default, and store that.
	s.Backoff = []uint64{uint64(batch.MinBackoff.Microseconds())}
	s.MaxDead = batch.MaxDead // Kafka has no limit
	return s
}

// Updated returns a queue group's settings with the configs that have changed since they were applied, and
// whether those differ. A config that has not changed leaves the setting to the native commands.
func Updated(s batch.GroupSettings, applied, wanted group.Delivery) (_ batch.GroupSettings, differ bool) {
	next := s
	next.Filter, next.DeleteAfter, next.Throttle = nil, nil, nil // the shard keeps these
	if wanted.LockMillis != applied.LockMillis {
		next.AckWait = ackWait(wanted)
	}
	if wanted.Attempts != applied.Attempts {
		next.MaxAttempts = maxAttempts(wanted)
	}
	return next, next.AckWait != s.AckWait || next.MaxAttempts != s.MaxAttempts
}

func ackWait(d group.Delivery) uint64 { return uint64(cmp.Or(d.LockMillis, defaultLockMillis)) * 1000 }

func maxAttempts(d group.Delivery) uint32 { return uint32(cmp.Or(d.Attempts, defaultAttempts)) }

// Backlog returns the number of messages that a queue group has yet to settle in a shard, without dead letters.
func Backlog(x *wire.GroupInfo) int64 { return int64(x.Ready + x.InFlight + x.Delayed) }
