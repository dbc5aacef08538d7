// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"slices"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/sharegroup"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file shows share groups to an [Operator]. It does not change their queue groups: that needs the grant
// consume, which the commands of those groups check.

// describeShare adds the members of a share group, and a row for each shard of its topics.
func (o *Operator) describeShare(ctx context.Context, g *groupstore.Group, doc *control.KafkaGroup) {
	doc.QueueGroup = sharegroup.QueueGroup(g.Name.Group)
	for _, m := range g.Membership.Share.Members {
		doc.Members = append(doc.Members, control.KafkaMember{ID: m.ID, ClientID: m.ClientID, Host: m.Host})
	}
	doc.Offsets, _ = o.queueGroupRows(ctx, g)
}

// queueGroupRows has a row without bounds for a shard whose leader does not respond, and rows without an offset
// for a topic that lacks the queue group. mayExist is false only if every shard is known to lack it.
func (o *Operator) queueGroupRows(ctx context.Context, g *groupstore.Group) (_ []control.KafkaOffset, mayExist bool) {
	type shardOfTopic struct {
		groupstore.Partition
		topic      string
		lacksGroup bool
	}
	var shards []*shardOfTopic
	for _, t := range g.Membership.Share.Topics {
		if o.deleted(ctx, logOf(g, t.Name), groupstore.Partition{Log: t.Log}) {
			continue
		}
		count := max(t.Partitions, t.Creating, 1)
		if info, err := o.brokers.Lookup(ctx, logOf(g, t.Name)); err == nil {
			count = len(info.Shards)
		}
		for shard := range uint32(count) {
			shards = append(shards, &shardOfTopic{Log: t.Log, Shard: shard, topic: t.Name})
		}
	}
	rows := protocol.ForEachGroup(shards, func(s *shardOfTopic) control.KafkaOffset {
		var page wire.GroupInfos
		query := &wire.GroupQuery{Log: s.Log, Shard: s.Shard, Group: sharegroup.QueueGroup(g.Name.Group), Limit: 1}
		err := o.brokers.Call(ctx, logOf(g, s.topic), s.Shard, query, &page)
		if errors.Is(err, code.NotFound) {
			s.lacksGroup = true
			return control.KafkaOffset{}
		}
		row := control.KafkaOffset{Log: catalog.StoredName(s.topic), Topic: s.topic, Shard: s.Shard}
		if err == nil && len(page.Infos) > 0 {
			x := &page.Infos[0]
			row.Offset, row.Latest, row.Lag = new(int64(x.Next)), new(int64(x.End)), new(sharegroup.Backlog(x))
		}
		return row
	})
	found := map[string]bool{}
	for _, row := range rows {
		found[row.Topic] = found[row.Topic] || row.Offset != nil
	}
	lacking := protocol.ForEachGroup(shards, func(s *shardOfTopic) control.KafkaOffset {
		if !s.lacksGroup {
			return control.KafkaOffset{}
		}
		// A shard that lacks the queue group of the others was added, and will get it at its earliest offset. If
		// all lack it, it was deleted. Their records then count as uncommitted, or the group would seem to be done.
		row := control.KafkaOffset{Topic: s.topic}
		if bounds, err := o.boundsOf(ctx, logOf(g, s.topic), s.Partition); err == nil && found[s.topic] {
			row.Offset = new(int64(bounds.Earliest))
		}
		return o.measure(ctx, g, s.Partition, row)
	})
	mayExist = slices.ContainsFunc(shards, func(s *shardOfTopic) bool { return !s.lacksGroup })
	return slices.DeleteFunc(append(rows, lacking...), func(row control.KafkaOffset) bool { return row.Topic == "" }), mayExist
}

// checkShareDeletion refuses to delete a share group that still has a queue group, which would be forgotten
// and keep its backlog. The error names no log, because the caller may not be allowed to see it.
func (o *Operator) checkShareDeletion(ctx context.Context, g *groupstore.Group, allow func(log string) error) error {
	if g.Membership.Share == nil {
		return nil
	}
	if err := allow(control.FullName(g.Name.Tenant, g.Name.Namespace, "*")); err != nil { // its configs may come to apply to any log
		return err
	}
	if _, mayExist := o.queueGroupRows(ctx, g); !mayExist {
		return nil
	}
	return code.New(code.Conflict, "share group %q still has queue groups: run `margay group delete LOG %s` for each of its logs first, or use Kafka's DeleteGroups",
		g.Name.Group, sharegroup.QueueGroup(g.Name.Group))
}

func errShareReset(g *groupstore.Group) error {
	return code.New(code.BadRequest, "share group %q has no offsets of its own: move its queue group with `margay group seek LOG %s`",
		g.Name.Group, sharegroup.QueueGroup(g.Name.Group))
}
