// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

// The epochs of heartbeats.
const (
	LeaveEpoch = -1
	JoinEpoch  = 0
	// Epoch is that of every member. Members share partitions, so none has to be fenced.
	Epoch = 1
)

const (
	// maxInterval is the pause between a member's heartbeats, unless its session is short.
	maxInterval = 3 * time.Second
	// waitingInterval applies instead while a member waits for a topic.
	waitingInterval = time.Second
)

type member struct {
	group.ShareMember
	heard   time.Time // when its last heartbeat arrived
	brokers []string  // those whose partitions it gets; see [balance]
}

func (m *member) expires() time.Time { return m.heard.Add(m.SessionTimeout) }

func (m *member) interval() time.Duration { return min(maxInterval, m.SessionTimeout/3) }

// Heartbeat is a member's request. Topics is nil, and Rack is empty, if they have not changed.
type Heartbeat struct {
	group.ShareMember
	Epoch int32
}

// Result is the response to a [Heartbeat]. It always has the whole assignment, so a lost one does no harm.
type Result struct {
	Epoch      int32
	Interval   time.Duration
	Assignment []Assigned
	// Subscribed is set if the member has joined, or changed its topics.
	Subscribed bool
	// Unready is set if the queue group of one of the member's topics has to be created or updated.
	Unready bool
}

// Heartbeat joins, renews or leaves.
func (g *Group) Heartbeat(now time.Time, h Heartbeat) (Result, *errcode.Error) {
	m := g.members[h.ID]
	switch {
	case h.Epoch == LeaveEpoch:
		if m != nil {
			g.remove(m)
		}
		return Result{Epoch: LeaveEpoch}, nil
	case h.Epoch > Epoch:
		return Result{}, errcode.New(errcode.FencedMemberEpoch, "no member has the epoch %d", h.Epoch)
	case m == nil && h.Topics == nil:
		// After this code, clients send their topics again. UNKNOWN_MEMBER_ID would also make franz-go discard
		// its acknowledgements, although its claims are still valid.
		return Result{}, errcode.New(errcode.NotCoordinator, "the member's session has ended: send its subscription again")
	}
	subscribed := h.Epoch == JoinEpoch || m == nil || (h.Topics != nil && !slices.Equal(h.Topics, m.Topics))
	if subscribed {
		if refusal := g.put(h.ShareMember); refusal != nil {
			return Result{}, refusal
		}
		m = g.members[h.ID]
	}
	g.renew(now, m)

	topics := g.readyTopics(m.Topics)
	balance(now, g.teams[teamKey(m.Topics)], topics)
	r := Result{Epoch: Epoch, Interval: m.interval(), Assignment: m.assignment(topics), Subscribed: subscribed}
	r.Unready = slices.ContainsFunc(m.Topics, g.isUnready)
	if r.Unready || len(topics) < len(m.Topics) {
		r.Interval = min(r.Interval, waitingInterval)
	}
	return r, nil
}

// put adds or replaces a member.
func (g *Group) put(next group.ShareMember) *errcode.Error {
	oldSize := 0
	old := g.members[next.ID]
	if old != nil {
		next.Rack = cmp.Or(next.Rack, old.Rack)
		oldSize = memberSize(&old.ShareMember)
	} else if len(g.members) >= g.Limits.Members {
		return errFull()
	}
	if refusal := g.grow(memberSize(&next) - oldSize); refusal != nil {
		return refusal
	}
	m := &member{ShareMember: next}
	if old != nil {
		m.brokers = old.brokers
		g.unlist(old)
	}
	g.list(m)
	return nil
}

func (g *Group) remove(m *member) {
	g.unlist(m)
	g.shrink(memberSize(&m.ShareMember))
}

// list adds a member to the group and to its team.
func (g *Group) list(m *member) {
	g.members[m.ID] = m
	key := teamKey(m.Topics)
	g.teams[key] = append(g.teams[key], m)
}

func (g *Group) unlist(m *member) {
	delete(g.members, m.ID)
	key := teamKey(m.Topics)
	g.teams[key] = slices.DeleteFunc(g.teams[key], func(x *member) bool { return x == m })
	if len(g.teams[key]) == 0 {
		delete(g.teams, key)
	}
}

func (g *Group) renew(now time.Time, m *member) {
	m.heard = now
	g.expectAt(m.expires())
}

func (g *Group) expectAt(t time.Time) {
	if g.due.IsZero() || t.Before(g.due) {
		g.due = t
	}
}

// Due returns when to call [Group.Tick], if the group has members.
func (g *Group) Due() time.Time { return g.due }

// Tick removes the members whose sessions have ended.
func (g *Group) Tick(now time.Time) {
	if now.Before(g.due) {
		return
	}
	g.due = time.Time{}
	for _, m := range g.members {
		if now.Before(m.expires()) {
			g.expectAt(m.expires())
		} else {
			g.remove(m)
		}
	}
}

// isUnready reports whether a topic exists, and a shard of it may lack the queue group or its configs.
func (g *Group) isUnready(topic string) bool {
	history, leaders := g.current(topic)
	partitions := len(leaders)
	t := g.topics[topic]
	return partitions > 0 && (t.EndedBy(history) || t.Partitions < partitions || t.Applied != DeliveryOf(g.configs))
}

// Pending returns those of a member's topics whose queue groups have to be created or updated. If all is
// set, it returns the others too.
func (g *Group) Pending(memberID string, all bool) (topics []string) {
	if m := g.members[memberID]; m != nil {
		for _, name := range m.Topics {
			if all || g.isUnready(name) {
				topics = append(topics, name)
			}
		}
	}
	return topics
}
