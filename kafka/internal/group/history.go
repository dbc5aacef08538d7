// SPDX-License-Identifier: Apache-2.0

package group

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// History identifies one history of a topic's log. A member's positions are valid only in the history
// in which it read them, but the protocol names topics without it. So a group remembers the history of
// each assigned topic, and removes its members once that has ended. Clients then count their
// partitions as lost, commit nothing, join again and start from the committed offsets.
type History struct {
	Log batch.LogID `json:"log"`
	// Era is the sum of [Era] over the log's shards. It may wrap around.
	Era uint64 `json:"era,omitempty"`
	// Revoked is set if the topic was assigned in the previous generation, but is no longer. A member
	// of a cooperative group may still commit its last positions.
	Revoked bool `json:"revoked,omitempty"`
}

// Histories returns the current history of a topic, or false if the topic is not known to exist.
type Histories func(topic string) (History, bool)

const (
	// firstEra is the earliest time, in Unix microseconds, that a generation can stand for.
	firstEra = 1e15
	// eraGap is the least by which a restore or a forced promotion raises an era.
	eraGap = 1 << 20
)

// Era returns the part of a shard's generation that shows rollbacks. A restore and a forced promotion
// raise the generation to the time in microseconds. Elections and restarts raise it by far less.
func Era(generation uint64) uint64 {
	if generation < firstEra {
		return 0
	}
	return generation
}

// RolledBack reports whether committed records may have been lost between two eras. An era that goes
// back is only a view that is out of date.
func RolledBack(before, after uint64) bool { return int64(after-before) >= eraGap }

// EndedBy reports whether positions in h are void, given the topic's current history.
func (h History) EndedBy(current History) bool {
	return h.Log != current.Log || RolledBack(h.Era, current.Era)
}

// historyBytes is an upper bound for the JSON of histories. Topic names need no escaping.
func historyBytes(histories map[string]History) (n int) {
	for topic := range histories {
		n += 96 + len(topic)
	}
	return n
}

// nextHistories returns the histories to keep with new assignments. Those of new topics are zero.
func (g *Group) nextHistories(assignments map[string][]byte) map[string]History {
	next := map[string]History{}
	if g.protocolType != ConsumerProtocol {
		return next
	}
	for topic, h := range g.histories {
		if !h.Revoked && h != (History{}) {
			h.Revoked = true
			next[topic] = h
		}
	}
	for _, m := range g.members {
		for topic := range (&Member{Assignment: assignments[m.ID]}).Assigned() {
			if control.ValidKafkaName(topic) {
				h := next[topic] // a cooperative member keeps its positions across generations
				h.Revoked = false
				next[topic] = h
			}
		}
	}
	return next
}

// Follow notes the history of each newly assigned topic. If the history of an assigned topic has
// ended, it removes all members. A topic that is only deleted ends nothing: its consumers rebalance by
// themselves, and may still commit in their other topics.
func (g *Group) Follow(now time.Time, current Histories) {
	for topic, h := range g.histories {
		latest, exists := current(topic)
		switch {
		case !exists || h.Revoked:
			// No member reads it. [Group.FollowRevoked] checks a commit in it.
		case h == History{}:
			g.histories[topic] = latest
			g.unsaved = true
		case h.EndedBy(latest):
			g.evict(now)
			return
		}
	}
}

// FollowRevoked is like [Group.Follow] for a topic that who commits in, if that is no longer assigned.
func (g *Group) FollowRevoked(now time.Time, who Identity, topic string, current Histories) {
	h := g.histories[topic]
	if !h.Revoked || g.byID[who.ID] == nil {
		return
	}
	if latest, exists := current(topic); exists && h.EndedBy(latest) {
		g.evict(now)
	}
}

// evict removes all members. Their requests then fail with UNKNOWN_MEMBER_ID. ILLEGAL_GENERATION would
// not do: librdkafka then resets its generation to -1, with which anyone may commit in an empty group.
func (g *Group) evict(now time.Time) {
	g.removeIf(func(*member) bool { return true })
	g.rebalance(now)
}
