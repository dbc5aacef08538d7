// SPDX-License-Identifier: Apache-2.0

package sharegroup

import (
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/wire/batch"
)

// Members are assigned brokers, and get the partitions of their topics that those brokers lead. A client fetches
// from all of its brokers at once but processes one response at a time, so the locks on the other responses'
// records run down meanwhile. The fewer brokers it has, the fewer records wait in that way.
//
// The members with one subscription form a team, which covers all partitions of its topics by itself:
//
//   - With at least as many members as brokers, each member has one broker. A broker's members are in proportion
//     to its partitions.
//   - With fewer, each broker has one member.
//   - A partition without a leader goes to every member, so that its next leader has one at once.
//
// A member keeps its brokers if it can, because clients release the buffered records of a revoked partition.
// Assignments are not stored: a session serves any partition, so two coordinators need not agree.

// missedHeartbeats is how many intervals a member may be silent before others take over its brokers. A crashed
// member would otherwise stop their partitions until its session ends.
const missedHeartbeats = 3

// Assigned lists a member's partitions of a topic.
type Assigned struct {
	Topic      string
	Log        batch.LogID
	Partitions []int32
}

// teamKey identifies a subscription. No topic's name has a space.
func teamKey(topics []string) string { return strings.Join(topics, " ") }

// readyTopic lists those partitions of a topic that have the queue group. A session fails on any other.
type readyTopic struct {
	name    string
	log     batch.LogID
	leaders []string // each partition's leader, or noLeader
}

const noLeader = ""

// readyTopics returns those of the named topics that may be assigned.
func (g *Group) readyTopics(names []string) (ready []readyTopic) {
	for _, name := range names {
		history, leaders := g.current(name)
		t := g.topics[name]
		switch {
		case len(leaders) == 0: // the topic does not exist
		case t.Log != history.Log: // the queue group was in an earlier topic with this name, if in any
		case t.Partitions <= 0: // no partition is known to have the queue group
		default:
			// Partitions that were added later have no queue group yet.
			ready = append(ready, readyTopic{name: name, log: t.Log, leaders: leaders[:min(t.Partitions, len(leaders))]})
		}
	}
	return ready
}

// assignment returns the partitions that a member's brokers lead, and those without a leader.
func (m *member) assignment(topics []readyTopic) (all []Assigned) {
	for _, t := range topics {
		a := Assigned{Topic: t.name, Log: t.log}
		for partition, leader := range t.leaders {
			if leader == noLeader || slices.Contains(m.brokers, leader) {
				a.Partitions = append(a.Partitions, int32(partition))
			}
		}
		if len(a.Partitions) > 0 {
			all = append(all, a)
		}
	}
	return all
}

// Assignments returns the assignment of each member, by id.
func (g *Group) Assignments(now time.Time) map[string][]Assigned {
	all := map[string][]Assigned{}
	for _, team := range g.teams {
		topics := g.readyTopics(team[0].Topics)
		balance(now, team, topics)
		for _, m := range team {
			all[m.ID] = m.assignment(topics)
		}
	}
	return all
}

// balance divides the brokers that lead the topics among the members of a team. If nothing has changed since
// the last call, it moves nothing.
func balance(now time.Time, team []*member, topics []readyTopic) {
	var active []*member
	for _, m := range team {
		if now.Sub(m.heard) <= missedHeartbeats*m.interval() {
			active = append(active, m)
		} else {
			m.brokers = nil // it has probably crashed; see [missedHeartbeats]
		}
	}
	led := map[string]int{} // number of partitions, by broker
	for _, t := range topics {
		for _, leader := range t.leaders {
			led[leader]++
		}
	}
	delete(led, noLeader)
	brokers := slices.Sorted(maps.Keys(led))
	switch {
	case len(brokers) == 0 || len(active) == 0: // nothing to divide, or nobody to take it
	case len(active) >= len(brokers):
		spreadMembers(active, brokers, led)
	default:
		spreadBrokers(active, brokers)
	}
}

// spreadMembers gives each member one broker. led has the number of partitions that each broker leads.
func spreadMembers(members []*member, brokers []string, led map[string]int) {
	weights := make([]int, len(brokers))
	for i, name := range brokers {
		weights[i] = led[name]
	}
	brokerOf := make([]int, len(members))
	for i, m := range members {
		brokerOf[i] = slices.IndexFunc(brokers, func(name string) bool { return slices.Contains(m.brokers, name) })
	}
	spread(brokerOf, weights)
	for i, m := range members {
		m.brokers = append(m.brokers[:0], brokers[brokerOf[i]])
	}
}

// spreadBrokers gives each broker one member.
func spreadBrokers(members []*member, brokers []string) {
	memberOf := make([]int, len(brokers))
	for i, name := range brokers {
		memberOf[i] = slices.IndexFunc(members, func(m *member) bool { return slices.Contains(m.brokers, name) })
	}
	spread(memberOf, slices.Repeat([]int{1}, len(members)))
	for _, m := range members {
		m.brokers = m.brokers[:0]
	}
	for i, name := range brokers {
		m := members[memberOf[i]]
		m.brokers = append(m.brokers, name)
	}
}

// spread puts items into bins, in proportion to the bins' weights and at least one into each. There must be at
// least as many items as bins. binOf has each item's bin, or -1 for none, and spread updates it. If a bin has too
// many items, the last ones move.
func spread(binOf, weights []int) {
	present := make([]int, len(weights)) // number of items in each bin
	for _, bin := range binOf {
		if bin >= 0 {
			present[bin]++
		}
	}
	quotas := slices.Repeat([]int{1}, len(weights))
	for range len(binOf) - len(weights) {
		quotas[neediest(weights, quotas, present)]++
	}
	// The items that can stay use up the quotas first, so that no item displaces one of them.
	var moving []int
	for item, bin := range binOf {
		if bin >= 0 && quotas[bin] > 0 {
			quotas[bin]--
		} else {
			moving = append(moving, item)
		}
	}
	for _, item := range moving {
		bin := slices.IndexFunc(quotas, func(n int) bool { return n > 0 })
		quotas[bin]--
		binOf[item] = bin
	}
}

// neediest returns the bin with the most weight for each item of its quota. Among equals, it prefers one that
// already has a further item, which then need not move.
func neediest(weights, quotas, present []int) (best int) {
	for bin := range weights {
		// This compares weight/quota without a division, whose rounding would make unequal bins equal.
		lead := weights[bin]*quotas[best] - weights[best]*quotas[bin]
		savesMove := present[bin] > quotas[bin] && present[best] <= quotas[best]
		if lead > 0 || (lead == 0 && savesMove) {
			best = bin
		}
	}
	return best
}
