// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/wire/control"
)

// assignor is Kafka's name for its only assignor of share groups.
const assignor = "simple"

// ShareGroupDescribe returns the members of share groups. It omits those of a group that consumes a topic which
// the user may not.
func (h *Handler) ShareGroupDescribe(ctx context.Context, r *kmsg.ShareGroupDescribeRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrShareGroupDescribeResponse()
	out.Groups = protocol.ForEachGroup(protocol.Distinct(r.GroupIDs), func(id string) kmsg.ShareGroupDescribeResponseGroup {
		described := kmsg.NewShareGroupDescribeResponseGroup()
		described.GroupID = id
		refusal := h.describeMembers(ctx, &described)
		described.ErrorCode, described.ErrorMessage = refusal.Fields()
		if r.IncludeAuthorizedOperations && refusal == nil {
			described.AuthorizedOperations = h.user.ShareGroupOperations()
		}
		return described
	})
	return out
}

func errNoGroup() *errcode.Error {
	return errcode.New(errcode.GroupIDNotFound, "there is no such share group")
}

func (h *Handler) describeMembers(ctx context.Context, out *kmsg.ShareGroupDescribeResponseGroup) *errcode.Error {
	g, _, refusal := h.administer(ctx, out.GroupID)
	if refusal != nil {
		return refusal
	}
	type description struct {
		state       string
		stored      *group.Share
		assignments map[string][]sharegroup.Assigned
	}
	d, refusal := coordinator.ReadShare(ctx, g.shard, g.name, func(g *sharegroup.Group) description {
		return description{g.State(), storedForm(g), g.Assignments(time.Now())}
	})
	switch {
	case refusal != nil:
		return refusal
	case d.stored == nil:
		return errNoGroup()
	}
	out.GroupState, out.Assignor = d.state, assignor
	out.GroupEpoch, out.AssignmentEpoch = sharegroup.Epoch, sharegroup.Epoch
	var topics []string
	for _, m := range d.stored.Members {
		topics = append(topics, m.Topics...)
	}
	if !h.user.MaySeeMembers(topics, adminActions()...) {
		return nil
	}
	for _, m := range d.stored.Members {
		member := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: m.ID, RackID: protocol.OrNull(m.Rack), MemberEpoch: sharegroup.Epoch,
			ClientID: m.ClientID, ClientHost: "/" + m.Host, SubscribedTopicNames: m.Topics,
		}
		for _, a := range d.assignments[m.ID] {
			member.Assignment.TopicPartitions = append(member.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: a.Log, Topic: a.Topic, Partitions: a.Partitions})
		}
		out.Members = append(out.Members, member)
	}
	return nil
}

type (
	askedGroup         = kmsg.DescribeShareGroupOffsetsRequestGroup
	askedTopic         = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	describedTopic     = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	describedPartition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

// DescribeShareGroupOffsets returns the lowest unsettled offset and the backlog of queue groups.
func (h *Handler) DescribeShareGroupOffsets(ctx context.Context, r *kmsg.DescribeShareGroupOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	l := h.newLeaders()
	defer l.close()
	// With repeats, a short request could have a huge response.
	groups := protocol.DistinctBy(r.Groups, func(g askedGroup) string { return g.GroupID })
	out := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	out.Groups = protocol.ForEachGroup(groups, func(asked askedGroup) kmsg.DescribeShareGroupOffsetsResponseGroup {
		described := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: asked.GroupID}
		g, stored, refusal := h.administer(ctx, asked.GroupID)
		described.ErrorCode, described.ErrorMessage = refusal.Fields()
		if refusal != nil {
			return described
		}
		if asked.Topics == nil && stored != nil {
			asked.Topics = h.visibleTopics(stored)
		}
		for _, t := range asked.Topics {
			h.followGrowth(ctx, l, g, stored, t.Topic)
			described.Topics = append(described.Topics, h.describeOffsets(ctx, l, asked.GroupID, t))
		}
		return described
	})
	return out
}

// visibleTopics returns all partitions of the group's topics that exist, and that the user may see.
func (h *Handler) visibleTopics(stored *group.Share) (all []askedTopic) {
	for _, recorded := range stored.Topics {
		if t, refusal := h.user.TopicByID(recorded.Log, adminActions()...); refusal == nil {
			all = append(all, askedTopic{Topic: t.TopicName, Partitions: firstNumbers[int32](len(t.Routes))})
		}
	}
	return all
}

// followGrowth creates the queue group in a topic's added partitions, as a member or `margay group info` would.
// Otherwise a group without members would show no lag there. After a failure, their lag remains unknown.
// A queue's added shards adopt their groups, so one that is missing there was deleted.
func (h *Handler) followGrowth(ctx context.Context, l *leaders, g coordinated, stored *group.Share, topic string) {
	t, refusal := h.user.Topic(topic, adminActions()...)
	if refusal != nil || t.Keep == control.KeepUnsettled || !hasGrown(stored, t) || h.Catalog.ReadOnly() != nil {
		return
	}
	unlock, refusal := h.lock(ctx, g.name)
	if refusal != nil {
		return
	}
	defer unlock()
	stored, refusal = g.read(ctx)
	if refusal != nil || !hasGrown(stored, t) {
		return
	}
	q := queueGroup{l, t, sharegroup.QueueGroup(g.name.Group)}
	states, refusal := q.states(ctx)
	if refusal == nil && cmp.Or(states...) != nil { // a deleted queue group must stay deleted
		_ = q.prepare(ctx, g, stored, states)
	}
}

// hasGrown reports whether a group, which may be nil, has found its queue group in fewer partitions than t has.
func hasGrown(stored *group.Share, t catalog.Topic) bool {
	return stored != nil && slices.ContainsFunc(stored.Topics, func(recorded group.ShareTopic) bool {
		return recorded.Log == t.ID && recorded.Partitions > 0 && recorded.Partitions < len(t.Routes)
	})
}

// describeOffsets reports the offset -1 for a partition without the queue group. As in Kafka, that includes
// partitions and topics that do not exist.
func (h *Handler) describeOffsets(ctx context.Context, l *leaders, groupID string, asked askedTopic) describedTopic {
	t, lookup := h.user.Topic(asked.Topic, adminActions()...)
	out := describedTopic{Topic: asked.Topic}
	if lookup == nil {
		out.TopicID = t.ID
	} else if lookup.Code == errcode.UnknownTopicOrPartition {
		lookup = nil // t has no partitions
	}
	q := queueGroup{l, t, sharegroup.QueueGroup(groupID)}
	out.Partitions = protocol.ForEachGroup(protocol.Distinct(asked.Partitions), func(partition int32) describedPartition {
		p := describedPartition{Partition: partition, StartOffset: -1, LeaderEpoch: -1, Lag: -1}
		if partition < 0 || int(partition) >= len(t.Routes) {
			p.ErrorCode, p.ErrorMessage = lookup.Fields()
			return p
		}
		state, refusal := q.state(ctx, int(partition), true)
		p.ErrorCode, p.ErrorMessage = refusal.Fields()
		if state != nil {
			p.StartOffset, p.Lag = int64(state.Next), sharegroup.Backlog(state)
		}
		return p
	})
	return out
}
