// SPDX-License-Identifier: Apache-2.0

package groupapi

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/token"
)

// This file adds the tagged fields of an importer to an OffsetFetch response.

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
