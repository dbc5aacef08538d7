// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/router"
	"margay.dev/wire/token"
)

// offsetsTopic finds a topic in which the user may read and change offsets.
func (c *conn) offsetsTopic(name string) (topic, int16) {
	t, refusal := c.topic(name, token.Subscribe, token.Manage)
	switch {
	case !c.user.mayUseOffsets(name):
		return t, errcode.TopicAuthorizationFailed
	case refusal == nil:
		return t, errcode.None
	case refusal.Code == errcode.LeaderNotAvailable: // the catalog is out of date
		return t, errcode.CoordinatorLoadInProgress
	}
	return t, errcode.UnknownTopicOrPartition
}

func (c *conn) offsetCommit(ctx context.Context, r *kmsg.OffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrOffsetCommitResponse()
	shard, name, groupCode := c.coordinator(ctx, r.Group, token.Subscribe, token.Manage)
	offsets, now := coordinator.Offsets{}, time.Now().UTC().Truncate(time.Millisecond)
	for _, asked := range r.Topics {
		t, topicCode := c.offsetsTopic(asked.Topic)
		results := kmsg.OffsetCommitResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			code, metadata := cmp.Or(groupCode, topicCode), orEmpty(p.Metadata)
			switch {
			case code != errcode.None:
			case p.Partition < 0 || int(p.Partition) >= len(t.routes):
				code = errcode.UnknownTopicOrPartition
			case len(metadata) > coordinator.MaxOffsetMetadata:
				code = errcode.OffsetMetadataTooLarge
			default:
				offsets[groupstore.Partition{Log: t.ID, Shard: uint32(p.Partition)}] = groupstore.Offset{
					Topic: t.name, Offset: p.Offset, Metadata: strings.ToValidUTF8(metadata, "?"), Time: now, Catalog: t.Version,
				}
			}
			results.Partitions = append(results.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		out.Topics = append(out.Topics, results)
	}
	if len(offsets) == 0 {
		return out
	}
	code := shard.Commit(ctx, name, group.Identity{ID: r.MemberID, InstanceID: orEmpty(r.InstanceID), Generation: r.Generation}, offsets)
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}

func (c *conn) offsetFetch(ctx context.Context, r *kmsg.OffsetFetchRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	out := kmsg.NewPtrOffsetFetchResponse()
	if r.Version < 8 {
		asked := map[string][]int32{}
		for _, t := range r.Topics {
			asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
		}
		var topics []kmsg.OffsetFetchResponseGroupTopic
		topics, out.ErrorCode = c.committed(ctx, r.Group, asked, r.Topics == nil)
		for _, t := range topics {
			results := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				results.Partitions = append(results.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
			}
			out.Topics = append(out.Topics, results)
		}
		return out
	}
	seen := map[string]bool{}
	for _, g := range r.Groups {
		if seen[g.Group] {
			continue
		}
		seen[g.Group] = true
		asked, result := map[string][]int32{}, kmsg.OffsetFetchResponseGroup{Group: g.Group}
		for _, t := range g.Topics {
			asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
		}
		result.Topics, result.ErrorCode = c.committed(ctx, g.Group, asked, g.Topics == nil)
		out.Groups = append(out.Groups, result)
	}
	return out
}

// committed returns a group's offsets in the asked partitions, or in all. Offset -1 without an error
// makes a consumer start afresh, so every doubt is an error.
func (c *conn) committed(ctx context.Context, id string, asked map[string][]int32, all bool) (topics []kmsg.OffsetFetchResponseGroupTopic, code int16) {
	var offsets coordinator.Offsets
	shard, name, code := c.coordinator(ctx, id, token.Subscribe, token.Manage)
	if code == errcode.None {
		offsets, code = shard.Offsets(ctx, name)
	}
	routes := c.srv.cfg.Broker.Routes().Load()
	for p, o := range offsets {
		if all {
			asked[o.Topic] = append(asked[o.Topic], int32(p.Shard))
		}
		if _, known := routes.ByID(router.LogID(p.Log)); !known && o.Catalog > routes.Version() && asked[o.Topic] != nil {
			code = errcode.CoordinatorLoadInProgress // the log is newer than this broker's catalog
		}
	}
	for _, topicName := range slices.Sorted(maps.Keys(asked)) {
		t, topicCode := c.offsetsTopic(topicName)
		if topicCode == errcode.CoordinatorLoadInProgress {
			code = cmp.Or(code, topicCode)
		}
		results := kmsg.OffsetFetchResponseGroupTopic{Topic: topicName}
		slices.Sort(asked[topicName])
		for _, partition := range slices.Compact(asked[topicName]) {
			p := kmsg.OffsetFetchResponseGroupTopicPartition{Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: code}
			found := false
			if topicCode == errcode.TopicAuthorizationFailed {
				p.ErrorCode = cmp.Or(code, topicCode)
			} else if topicCode == errcode.None && code == errcode.None {
				var o groupstore.Offset
				if o, found = offsets[groupstore.Partition{Log: t.ID, Shard: uint32(partition)}]; found {
					p.Offset, p.Metadata = o.Offset, &o.Metadata
				}
			}
			if found || !all {
				results.Partitions = append(results.Partitions, p)
			}
		}
		if len(results.Partitions) > 0 {
			topics = append(topics, results)
		}
	}
	return topics, code
}

// offsetDelete also removes the offsets of topics that no longer exist.
func (c *conn) offsetDelete(ctx context.Context, r *kmsg.OffsetDeleteRequest) kmsg.Response {
	out := kmsg.NewPtrOffsetDeleteResponse()
	shard, name, code := c.coordinator(ctx, r.Group, token.Subscribe, token.Manage)
	if out.ErrorCode = code; code != errcode.None {
		return out
	}
	allowed := map[coordinator.TopicPartition]bool{}
	for _, t := range r.Topics {
		may := c.user.mayUseOffsets(t.Topic)
		for _, p := range t.Partitions {
			allowed[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = may
		}
	}
	subscribed, code := shard.DeleteOffsets(ctx, name, allowed)
	if out.ErrorCode = code; code != errcode.None {
		return out
	}
	for _, t := range r.Topics {
		results := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			result := kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition}
			if !allowed[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}] {
				result.ErrorCode = errcode.TopicAuthorizationFailed
			} else if subscribed[t.Topic] {
				result.ErrorCode = errcode.GroupSubscribedToTopic
			}
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}
