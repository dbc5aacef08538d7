// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"slices"

	"margay.dev/kafka/internal/assignor"
)

// Follow applies the changes of the group's topics. The caller must call it after a commit has
// resolved its topics, and before [Group.MayCommit].
func (g *Group) Follow() {
	var resized, changed bool
	for name, before := range g.topics {
		now := g.lookup(name)
		g.topics[name] = now
		resized = resized || now.Log != before.Log || now.Partitions != before.Partitions
		changed = changed || now != before
	}
	switch {
	case resized:
		g.retarget()
	case changed: // only an era, which leaves the targets as they are
		g.fenceEndedHistories()
	}
}

// retarget computes every member's target. It starts from the assigned partitions rather than the
// earlier targets, so only partitions that must move do, and targets need not be stored.
func (g *Group) retarget() {
	members := g.ordered()
	inputs := make([]assignor.Member, len(members))
	g.topics = map[string]Topic{}
	for i, m := range members {
		inputs[i] = assignor.Member{Topics: m.topics(), Assigned: m.Assigned}
		for _, topic := range inputs[i].Topics {
			g.watch(topic)
		}
		for topic := range m.Histories { // it may still commit in a topic that it has unsubscribed from
			g.watch(topic)
		}
	}
	g.fenceEndedHistories()
	sizes := map[string]int{}
	for name, t := range g.topics {
		sizes[name] = t.Partitions
	}
	changed := false
	for i, target := range assignor.Assign(g.chooseAssignor(), inputs, sizes) {
		m := members[i]
		changed = changed || !slices.Equal(m.target, target)
		m.target = target
		m.compareWithTarget()
		if m.Status == Away {
			g.releaseOutsideTarget(m)
		}
	}
	if changed {
		g.epoch++
		g.unsaved = true
	}
}

func (g *Group) watch(topic string) {
	if _, known := g.topics[topic]; !known {
		g.topics[topic] = g.lookup(topic)
	}
}

// releaseOutsideTarget frees partitions of a member that has stopped, and so cannot confirm that.
func (g *Group) releaseOutsideTarget(m *member) {
	kept, released := split(m.Assigned, m.target)
	if len(released) == 0 {
		return
	}
	next := m.Member
	next.hold(kept, nil, g.topics)
	g.update(m, next)
}

// fenceEndedHistories fences the members with positions in a topic that was replaced or rolled back.
// Revoking its partitions would not do: a client commits when it releases them, and a commit names its
// topic without a history. A topic that is only deleted fences no member, because commits in it fail.
func (g *Group) fenceEndedHistories() {
	for _, m := range g.members {
		if m.Status == Active && g.holdsEndedHistory(m) {
			next := m.Member
			next.Status = Fenced
			g.update(m, next)
		}
	}
}

func (g *Group) holdsEndedHistory(m *member) bool {
	for topic, h := range m.Histories {
		if latest := g.topics[topic]; latest.Partitions > 0 && h.EndedBy(latest.History) {
			return true
		}
	}
	return false
}
