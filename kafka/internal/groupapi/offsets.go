// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/audit"
	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/coordinator"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txnservice"
	"margay.dev/router"
	"margay.dev/wire/token"
)

// errZooKeeperOffsets refuses version 0 of OffsetCommit and OffsetFetch, whose offsets are stored in
// ZooKeeper. A Kafka cluster without ZooKeeper advertises and refuses it in the same way.
const errZooKeeperOffsets = errcode.UnsupportedVersion

// offsetRetention converts the retention of a commit. It returns zero for the default.
func offsetRetention(millis int64) time.Duration {
	if millis < 0 {
		return 0
	}
	const longest = math.MaxInt64 / int64(time.Millisecond)
	return time.Duration(min(max(millis, 1), longest)) * time.Millisecond
}

// OffsetsTopic finds a topic in which the user may read and change offsets.
func (h *Handler) OffsetsTopic(name string) (catalog.Topic, int16) {
	t, refusal := h.User.Topic(name, token.Subscribe, token.Manage)
	switch {
	case !h.User.MayUseOffsets(name):
		return t, errcode.TopicAuthorizationFailed
	case refusal == nil:
		return t, errcode.None
	case refusal.Code == errcode.LeaderNotAvailable: // the catalog is out of date
		return t, errcode.CoordinatorLoadInProgress
	}
	return t, errcode.UnknownTopicOrPartition
}

// RequestedOffsets collects the valid offsets of a request.
type RequestedOffsets struct {
	ByPartition coordinator.Offsets
	now         time.Time
}

// NewOffsets returns an empty set for a request that has just arrived.
func NewOffsets() RequestedOffsets {
	return RequestedOffsets{coordinator.Offsets{}, time.Now().UTC().Truncate(time.Millisecond)}
}

// Add completes what a client has sent for a partition, or returns why it is refused.
func (r RequestedOffsets) Add(t catalog.Topic, partition int32, o groupstore.Offset, leaderEpoch int32) int16 {
	switch {
	case partition < 0 || int(partition) >= len(t.Routes):
		return errcode.UnknownTopicOrPartition
	case len(o.Metadata) > coordinator.MaxOffsetMetadata:
		return errcode.OffsetMetadataTooLarge
	}
	o.Topic, o.Metadata, o.Time = t.TopicName, strings.ToValidUTF8(o.Metadata, "?"), r.now
	o.Catalog, o.Generation = t.Version, t.Routes[partition].Generation
	if leaderEpoch >= 0 {
		o.LeaderEpoch = new(leaderEpoch)
	}
	r.ByPartition[groupstore.Partition{Log: t.ID, Shard: uint32(partition)}] = o
	return errcode.None
}

// OffsetCommit stores a group's offsets in the partitions that the user may read.
func (h *Handler) OffsetCommit(ctx context.Context, r *kmsg.OffsetCommitRequest) kmsg.Response {
	out := kmsg.NewPtrOffsetCommitResponse()
	shard, name, groupCode := h.Coordinator(ctx, r.Group, token.Subscribe, token.Manage)
	if r.Version == 0 {
		groupCode = errZooKeeperOffsets
	}
	offsets := NewOffsets()
	for _, asked := range r.Topics {
		t, topicCode := h.OffsetsTopic(asked.Topic)
		results := kmsg.OffsetCommitResponseTopic{Topic: asked.Topic}
		for _, p := range asked.Partitions {
			code := cmp.Or(groupCode, topicCode)
			if code == errcode.None {
				o := groupstore.Offset{Offset: p.Offset, Metadata: protocol.OrEmpty(p.Metadata), Retention: offsetRetention(r.RetentionTimeMillis)}
				o.MovedAt = importapi.MovedIn(&p.UnknownTags)
				code = offsets.Add(t, p.Partition, o, p.LeaderEpoch)
			}
			results.Partitions = append(results.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		out.Topics = append(out.Topics, results)
	}
	if len(offsets.ByPartition) == 0 {
		return out
	}
	who := group.Identity{ID: r.MemberID, InstanceID: protocol.OrEmpty(r.InstanceID), Generation: r.Generation}
	var code int16
	if version, conditional := importapi.VersionIn(&r.UnknownTags); conditional {
		code = shard.CommitIf(ctx, name, who, offsets.ByPartition, version)
	} else {
		code = shard.Commit(ctx, name, who, offsets.ByPartition)
	}
	if code == errcode.StaleMemberEpoch && r.Version < 9 { // older versions lack that code
		code = errcode.IllegalGeneration
	}
	for _, t := range out.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(t.Partitions[i].ErrorCode, code)
		}
	}
	return out
}

// OffsetFetch ignores the member and its epoch. Anyone may read the offsets, and a stale member can commit
// nothing.
func (h *Handler) OffsetFetch(ctx context.Context, r *kmsg.OffsetFetchRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrOffsetFetchResponse()
	if r.Version < 8 {
		asked := map[string][]int32{}
		for _, t := range r.Topics {
			asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
		}
		var topics []kmsg.OffsetFetchResponseGroupTopic
		topics, out.ErrorCode = h.committed(ctx, r.Group, asked, r.Topics == nil, r.RequireStable)
		for _, t := range topics {
			results := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				if r.Version == 0 {
					p.Offset, p.Metadata, p.ErrorCode = -1, new(""), errZooKeeperOffsets
				}
				results.Partitions = append(results.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
			}
			out.Topics = append(out.Topics, results)
		}
		return out
	}
	groups := protocol.DistinctBy(r.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group })
	out.Groups = protocol.ForEachGroup(groups, func(g kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
		asked, result := map[string][]int32{}, kmsg.OffsetFetchResponseGroup{Group: g.Group}
		for _, t := range g.Topics {
			asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
		}
		_, importer := importapi.VersionIn(&g.UnknownTags)
		if importer {
			// The version comes first, so that a change between the two reads fails the commit.
			if result.ErrorCode = h.addVersion(ctx, &result); result.ErrorCode != errcode.None {
				return result
			}
		}
		result.Topics, result.ErrorCode = h.committed(ctx, g.Group, asked, g.Topics == nil, r.RequireStable)
		if importer && result.ErrorCode == errcode.None {
			result.ErrorCode = h.addMoves(ctx, &result)
		}
		return result
	})
	return out
}

// committed returns a group's offsets in the asked partitions, or in all. Offset -1 without an error
// makes a consumer start afresh, so every doubt is an error. With stable, so is a pending offset.
func (h *Handler) committed(ctx context.Context, id string, asked map[string][]int32, all, stable bool) (topics []kmsg.OffsetFetchResponseGroupTopic, code int16) {
	var offsets coordinator.Offsets
	var pending coordinator.Pending
	shard, name, code := h.Coordinator(ctx, id, token.Subscribe, token.Manage)
	if code == errcode.None {
		offsets, pending, code = shard.Offsets(ctx, name)
	}
	if code == errcode.None && !all && !stable && len(pending) > 0 {
		offsets, code = h.awaitCommitted(ctx, shard, name, asked)
	}
	if code == errcode.None && !all { // only tools ask for all, and they must not depend on the leaders
		offsets, code = h.rewind(ctx, shard, name, offsets, asked)
	}
	routes := h.Catalog.Routes().Load()
	for p, o := range offsets {
		if all {
			asked[o.Topic] = append(asked[o.Topic], int32(p.Shard))
		}
		if _, known := routes.ByID(router.LogID(p.Log)); !known && o.Catalog > routes.Version() && asked[o.Topic] != nil {
			code = errcode.CoordinatorLoadInProgress // the log is newer than this broker's catalog
		}
	}
	for _, topicName := range slices.Sorted(maps.Keys(asked)) {
		t, topicCode := h.OffsetsTopic(topicName)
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
				o, found = offsets[groupstore.Partition{Log: t.ID, Shard: uint32(partition)}]
				if found {
					p.Offset, p.Metadata = o.Offset, &o.Metadata
					if o.LeaderEpoch != nil {
						p.LeaderEpoch = h.Catalog.CommittedEpoch(t, partition, *o.LeaderEpoch)
					}
				}
			}
			if stable && p.ErrorCode == errcode.None && topicCode == errcode.None && len(pending[groupstore.Partition{Log: t.ID, Shard: uint32(partition)}]) > 0 {
				p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode = -1, -1, new(""), errcode.UnstableOffsetCommit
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

// awaitCommitted returns a group's offsets once they include the transactions that are committed in the
// asked partitions. A commit succeeds even while one of its partitions is down, and the offsets wait for
// that partition. kafkajs and sarama do not ask for stable offsets, and would process the input again.
func (h *Handler) awaitCommitted(ctx context.Context, shard *coordinator.Shard, name groupstore.Name, asked map[string][]int32) (coordinator.Offsets, int16) {
	wanted := map[groupstore.Partition]bool{}
	for topicName, partitions := range asked {
		if t, code := h.OffsetsTopic(topicName); code == errcode.None {
			for _, partition := range partitions {
				wanted[groupstore.Partition{Log: t.ID, Shard: uint32(partition)}] = true
			}
		}
	}
	limited, cancel := context.WithTimeout(ctx, protocol.EndPatience)
	defer cancel()
	backoff := txnservice.SlotBackoff()
	for {
		offsets, pending, code := shard.Offsets(ctx, name)
		if code != errcode.None {
			return nil, code
		}
		var open []coordinator.OpenSlot
		for p, slots := range pending {
			if wanted[p] {
				open = append(open, slots...)
			}
		}
		if !h.Transactions.AnyCommits(limited, open) {
			return offsets, errcode.None
		}
		if !backoff.Sleep(limited) {
			return nil, errcode.CoordinatorLoadInProgress
		}
	}
}

// OffsetDelete also removes the offsets of topics that no longer exist. It reports those topics as
// unknown, as Kafka does, which removes their offsets with them.
func (h *Handler) OffsetDelete(ctx context.Context, r *kmsg.OffsetDeleteRequest) kmsg.Response {
	out := kmsg.NewPtrOffsetDeleteResponse()
	shard, name, code := h.Coordinator(ctx, r.Group, token.Manage)
	out.ErrorCode = code
	if code != errcode.None {
		return out
	}
	finish := h.record(audit.DeleteKafkaOffsets, r.Group, partitionsText(r.Topics))
	defer func() { finish(offsetDeleteResult(out)) }()
	allowed := map[coordinator.TopicPartition]bool{}
	for _, t := range r.Topics {
		may := h.User.MayDeleteOffsets(t.Topic)
		for _, p := range t.Partitions {
			allowed[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = may
		}
	}
	subscribed, code := shard.DeleteOffsets(ctx, name, allowed)
	out.ErrorCode = code
	if code != errcode.None {
		return out
	}
	for _, t := range r.Topics {
		results := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		existing, topicCode := h.OffsetsTopic(t.Topic)
		for _, p := range t.Partitions {
			result := kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition}
			switch {
			case !allowed[coordinator.TopicPartition{Topic: t.Topic, Partition: p.Partition}]:
				result.ErrorCode = errcode.TopicAuthorizationFailed
			case topicCode == errcode.UnknownTopicOrPartition,
				topicCode == errcode.None && (p.Partition < 0 || int(p.Partition) >= len(existing.Routes)):
				result.ErrorCode = errcode.UnknownTopicOrPartition
			case subscribed[t.Topic]:
				result.ErrorCode = errcode.GroupSubscribedToTopic
			}
			results.Partitions = append(results.Partitions, result)
		}
		out.Topics = append(out.Topics, results)
	}
	return out
}

// addVersion adds the field [importapi.VersionKey] to a group's response.
func (h *Handler) addVersion(ctx context.Context, result *kmsg.OffsetFetchResponseGroup) int16 {
	shard, name, code := h.Coordinator(ctx, result.Group, token.Subscribe, token.Manage)
	if code != errcode.None {
		return code
	}
	version, code := shard.Version(ctx, name)
	result.UnknownTags.Set(importapi.VersionKey, []byte(version))
	return code
}

// addMoves adds the field [importapi.MovedKey] to each partition of a group's response that has such a record.
func (h *Handler) addMoves(ctx context.Context, result *kmsg.OffsetFetchResponseGroup) int16 {
	shard, name, code := h.Coordinator(ctx, result.Group, token.Subscribe, token.Manage)
	if code != errcode.None {
		return code
	}
	offsets, _, code := shard.Offsets(ctx, name)
	for _, topic := range result.Topics {
		t, topicCode := h.OffsetsTopic(topic.Topic)
		if topicCode == errcode.CoordinatorLoadInProgress { // an absent record would let the importer overwrite offsets
			return topicCode
		}
		if topicCode != errcode.None {
			continue
		}
		for i := range topic.Partitions {
			p := &topic.Partitions[i]
			if o := offsets[groupstore.Partition{Log: t.ID, Shard: uint32(p.Partition)}]; o.MovedAt != nil {
				importapi.SetMoved(&p.UnknownTags, *o.MovedAt)
			}
		}
	}
	return code
}
