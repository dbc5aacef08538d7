// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// reconcile moves a member towards its target: steps 2 to 4 in the package's comment. owned is nil if
// the heartbeat does not report it.
func (g *Group) reconcile(now time.Time, m *member, owned []TopicPartitions) *errcode.Error {
	if m.mayOwn(m.Revoking, owned) {
		return nil // it may still be processing or committing their records
	}
	next := m.Member
	kept, unwanted := split(m.Assigned, m.target)
	revokes := m.mayOwn(unwanted, owned)
	releases := len(m.Revoking) > 0 || (len(unwanted) > 0 && !revokes)
	var gained []Partition
	if revokes {
		// It gains nothing yet. Clients apply one assignment at a time, and confirm it as a whole.
		next.hold(kept, unwanted, g.topics)
		m.revokeBy = now.Add(m.RebalanceTimeout)
	} else {
		// The target may have returned to a partition that the member is releasing just now.
		regained, _ := split(m.Revoking, m.target)
		gained = append(g.free(m), regained...)
		next.hold(sorted(append(kept, gained...)), nil, g.topics)
	}
	switch {
	case releases || len(gained) > 0:
		next.PreviousEpoch, next.Epoch = m.Epoch, g.epochAfter(m)
	case !revokes:
		return nil // it waits for other members
	}
	if releases {
		next.ReleaseEpoch = next.Epoch
	}
	if len(gained) > 0 && !g.fits(m, next) {
		return g.errTooLarge()
	}
	g.update(m, next)
	return nil
}

// free returns the partitions of a member's target that no member holds, and that are not withheld.
func (g *Group) free(m *member) []Partition {
	return slices.DeleteFunc(slices.Clone(m.target), func(p Partition) bool {
		return g.held[p] || (g.Withheld != nil && g.Withheld(m.ID, g.topics[p.Topic].Log, p.Index))
	})
}

// epochAfter returns a member's next epoch. It is the group's, unless the member has that already.
func (g *Group) epochAfter(m *member) int32 { return max(m.Epoch+1, g.epoch) }

// mayOwn reports whether the member may still consume one of the partitions, given what it reports.
// Without a report, it may.
func (m *Member) mayOwn(partitions []Partition, owned []TopicPartitions) bool {
	if len(partitions) == 0 || owned == nil {
		return len(partitions) > 0
	}
	type key struct {
		log   batch.LogID
		index int32
	}
	asked := map[key]bool{}
	for _, p := range partitions {
		asked[key{m.Histories[p.Topic].Log, p.Index}] = true
	}
	for _, t := range owned {
		if slices.ContainsFunc(t.Partitions, func(index int32) bool { return asked[key{t.Log, index}] }) {
			return true
		}
	}
	return false
}
