// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/rules"
)

// Listed is a group in a cluster's list.
type Listed struct {
	Name string
	// Hidden is set if the group has members of a protocol that [Cluster.Members] cannot describe, such as that
	// of Kafka Streams since Kafka 4.1.
	Hidden bool
}

func listed(g kmsg.ListGroupsResponseGroup) Listed {
	described := slices.Contains([]string{"", "classic", "consumer"}, strings.ToLower(g.GroupType))
	return Listed{Name: g.Group, Hidden: !described && g.GroupState != "Empty" && g.GroupState != "Dead"}
}

// Groups lists the groups that the login may describe, in order of name. It fails unless every broker responds.
func (c *Cluster) Groups(ctx context.Context) ([]Listed, error) {
	byName := map[string]Listed{}
	var failure error
	for _, shard := range c.client.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		failure = cmp.Or(failure, shard.Err)
		if response, ok := shard.Resp.(*kmsg.ListGroupsResponse); ok && shard.Err == nil {
			failure = cmp.Or(failure, kerr.ErrorForCode(response.ErrorCode))
			for _, g := range response.Groups {
				if !byName[g.Group].Hidden { // two brokers may list it while its coordinator moves
					byName[g.Group] = listed(g)
				}
			}
		}
	}
	groups := slices.SortedFunc(maps.Values(byName), func(a, b Listed) int { return cmp.Compare(a.Name, b.Name) })
	return groups, c.failed("list groups", failure)
}

// Commits are a group's positions.
type Commits struct {
	Stable map[Partition]rules.Commit
	// Pending has the partitions in which an open transaction has committed. Stable lacks them.
	Pending []Partition

	// moved has the source's offsets at the group's move, by topic and partition. It is empty in the source.
	moved   map[string]map[int32]int64
	version string // the condition for [Target.Commit]; empty in the source
}

// At returns the commit in a partition, or [rules.NoCommit].
func (c Commits) At(p Partition) rules.Commit {
	if commit, ok := c.Stable[p]; ok {
		return commit
	}
	return rules.NoCommit
}

// HasTopic reports whether the group has a stable or a pending commit in a topic.
func (c Commits) HasTopic(topic string) bool {
	for p := range c.Stable {
		if p.Topic == topic {
			return true
		}
	}
	return slices.ContainsFunc(c.Pending, func(p Partition) bool { return p.Topic == topic })
}

// Moved reports whether the group's move is recorded in any topic.
func (c Commits) Moved() bool { return len(c.moved) > 0 }

// MoveIn returns the record of the group's move in a partition.
func (c Commits) MoveIn(p Partition) rules.Move {
	source, found := c.moved[p.Topic][p.Index]
	if !found {
		source = rules.NoCommit.Offset
	}
	return rules.Move{Recorded: c.moved[p.Topic] != nil, Source: source}
}

// WithoutMoves returns the commits without the records of moves in the topics that void selects.
func (c Commits) WithoutMoves(void func(topic string) bool) Commits {
	c.moved = maps.Clone(c.moved)
	maps.DeleteFunc(c.moved, func(topic string, _ map[int32]int64) bool { return void(topic) })
	return c
}

// Commits returns a group's positions in all topics that the login may describe.
func (c *Cluster) Commits(ctx context.Context, group string) (Commits, error) {
	return c.commits(ctx, kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1})
}

func (c *Cluster) commits(ctx context.Context, asked kmsg.OffsetFetchRequestGroup) (Commits, error) {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.RequireStable = true
	request.Groups = []kmsg.OffsetFetchRequestGroup{asked}
	commits := Commits{Stable: map[Partition]rules.Commit{}, moved: map[string]map[int32]int64{}}
	response, err := request.RequestWith(ctx, c.client)
	if err == nil && len(response.Groups) != 1 {
		err = errOmitted
	}
	if err == nil {
		err = commits.add(&response.Groups[0])
	}
	return commits, c.failed("read the offsets of group "+asked.Group, err)
}

func (c *Commits) add(g *kmsg.OffsetFetchResponseGroup) error {
	if g.ErrorCode != 0 && g.ErrorCode != kerr.GroupIDNotFound.Code {
		return kerr.ErrorForCode(g.ErrorCode)
	}
	c.version, _ = importapi.VersionIn(&g.UnknownTags)
	for _, topic := range g.Topics {
		for _, p := range topic.Partitions {
			at := Partition{topic.Topic, p.Partition}
			if source := importapi.MovedIn(&p.UnknownTags); source != nil {
				if c.moved[at.Topic] == nil {
					c.moved[at.Topic] = map[int32]int64{}
				}
				c.moved[at.Topic][at.Index] = *source
			}
			switch {
			case p.ErrorCode == kerr.UnstableOffsetCommit.Code:
				c.Pending = append(c.Pending, at)
			case p.ErrorCode != 0:
				return kerr.ErrorForCode(p.ErrorCode)
			case p.Offset >= 0:
				c.Stable[at] = rules.Commit{Offset: p.Offset, Metadata: *cmp.Or(p.Metadata, new(""))}
			}
		}
	}
	return nil
}

// Members describes a group's members.
type Members struct {
	Count  int
	Topics []string // those that they subscribe to or are assigned
	Opaque bool     // some member's topics are unknown, as during a rebalance
}

// Members returns a group's members, in either protocol. A group that does not exist has none.
func (c *Cluster) Members(ctx context.Context, group string) (Members, error) {
	m, err := c.classicMembers(ctx, group)
	if err == nil && m.Count == 0 { // brokers describe a group of the other protocol as absent, dead or empty
		m, err = c.consumerMembers(ctx, group)
	}
	return m, c.failed("describe group "+group, err)
}

func (c *Cluster) classicMembers(ctx context.Context, group string) (m Members, _ error) {
	response, err := (&kmsg.DescribeGroupsRequest{Groups: []string{group}}).RequestWith(ctx, c.client)
	if err != nil || len(response.Groups) != 1 {
		return m, cmp.Or(err, errOmitted)
	}
	g := response.Groups[0]
	if g.ErrorCode == kerr.GroupIDNotFound.Code {
		return m, nil
	}
	m.Count = len(g.Members)
	for _, member := range g.Members {
		var subscription kmsg.ConsumerMemberMetadata
		if g.ProtocolType != "consumer" || subscription.ReadFrom(member.ProtocolMetadata) != nil {
			m.Opaque = true
		}
		m.Topics = append(m.Topics, subscription.Topics...)
	}
	return m, kerr.ErrorForCode(g.ErrorCode)
}

func (c *Cluster) consumerMembers(ctx context.Context, group string) (m Members, _ error) {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.client)
	if err != nil {
		return m, err
	}
	if !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.ConsumerGroupDescribe.Int16() }) {
		return m, nil
	}
	response, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).RequestWith(ctx, c.client)
	if err != nil || len(response.Groups) != 1 {
		return m, cmp.Or(err, errOmitted)
	}
	g := response.Groups[0]
	switch g.ErrorCode {
	case kerr.GroupIDNotFound.Code,
		kerr.UnsupportedVersion.Code, // the protocol can be turned off
		kerr.InvalidGroupID.Code:     // only the classic protocol has groups with an empty name
		return m, nil
	}
	m.Count = len(g.Members)
	for _, member := range g.Members {
		m.Topics = append(m.Topics, member.SubscribedTopics...)
		for _, assigned := range member.TargetAssignment.TopicPartitions {
			m.Topics = append(m.Topics, assigned.Topic)
		}
	}
	return m, errorOf(g.ErrorCode, g.ErrorMessage)
}
