// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/wire/batch"
)

// The epochs of heartbeats.
const (
	LeaveEpoch = -1
	JoinEpoch  = 0
	// Epoch is that of every member. Each gets all partitions of its topics, so none has to be fenced.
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
	expires time.Time
}

// Heartbeat is a member's request. Topics is nil, and Rack is empty, if they have not changed.
type Heartbeat struct {
	group.ShareMember
	Epoch int32
}

// Assigned stands for the first partitions of a topic.
type Assigned struct {
	Topic      string
	Log        batch.LogID
	Partitions int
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
	subscribed := h.Epoch == JoinEpoch || m == nil || h.Topics != nil && !slices.Equal(h.Topics, m.Topics)
	if subscribed {
		if refusal := g.put(h.ShareMember); refusal != nil {
			return Result{}, refusal
		}
		m = g.members[h.ID]
	}
	g.renew(now, m)

	r := Result{Epoch: Epoch, Interval: min(maxInterval, m.SessionTimeout/3), Assignment: g.assignment(m.Topics), Subscribed: subscribed}
	r.Unready = slices.ContainsFunc(m.Topics, g.isUnready)
	if r.Unready || len(r.Assignment) < len(m.Topics) {
		r.Interval = min(r.Interval, waitingInterval)
	}
	return r, nil
}

// put adds or replaces a member.
func (g *Group) put(next group.ShareMember) *errcode.Error {
	oldSize := 0
	if old := g.members[next.ID]; old != nil {
		next.Rack = cmp.Or(next.Rack, old.Rack)
		oldSize = memberSize(&old.ShareMember)
	} else if len(g.members) >= g.Limits.Members {
		return errFull()
	}
	if refusal := g.grow(memberSize(&next) - oldSize); refusal != nil {
		return refusal
	}
	g.members[next.ID] = &member{ShareMember: next}
	return nil
}

func (g *Group) remove(m *member) {
	delete(g.members, m.ID)
	g.shrink(memberSize(&m.ShareMember))
}

func (g *Group) renew(now time.Time, m *member) {
	m.expires = now.Add(m.SessionTimeout)
	g.expectAt(m.expires)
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
		if now.Before(m.expires) {
			g.expectAt(m.expires)
		} else {
			g.remove(m)
		}
	}
}

// assignment returns the partitions that have the queue group. A session fails on any other.
func (g *Group) assignment(topics []string) (all []Assigned) {
	for _, name := range topics {
		history, partitions := g.current(name)
		if t := g.topics[name]; partitions > 0 && t.Log == history.Log && t.Partitions > 0 {
			all = append(all, Assigned{name, t.Log, min(t.Partitions, partitions)})
		}
	}
	return all
}

// isUnready reports whether a topic exists, and a shard of it may lack the queue group or its configs.
func (g *Group) isUnready(topic string) bool {
	history, partitions := g.current(topic)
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

// Assignments returns the assignment of each member, by id.
func (g *Group) Assignments() map[string][]Assigned {
	all := map[string][]Assigned{}
	for id, m := range g.members {
		all[id] = g.assignment(m.Topics)
	}
	return all
}
