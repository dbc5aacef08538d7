// SPDX-License-Identifier: Apache-2.0

package shareapi

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// topicSeek is one topic of an AlterShareGroupOffsets request.
type topicSeek struct {
	name       string
	topic      catalog.Topic // zero if the lookup failed
	partitions []*partitionSeek
	idle       *idleTopic // nil unless the topic has a valid partition, and has been inspected
}

type partitionSeek struct {
	partition int32
	offset    int64
	refusal   *errcode.Error
}

// valid returns the partitions that have not been refused.
func (t *topicSeek) valid() []*partitionSeek {
	return slices.DeleteFunc(slices.Clone(t.partitions), func(p *partitionSeek) bool { return p.refusal != nil })
}

func (t *topicSeek) refuse(refusal *errcode.Error) {
	for _, p := range t.partitions {
		p.refusal = cmp.Or(p.refusal, refusal)
	}
}

// refuseBeyondEnd checks the offsets before anything is changed. A refused seek must not create the share group
// or a queue group.
func (t *topicSeek) refuseBeyondEnd(ctx context.Context) {
	protocol.ForEachGroup(t.valid(), func(p *partitionSeek) struct{} {
		var end uint64
		end, p.refusal = t.idle.end(ctx, int(p.partition))
		if p.refusal == nil && uint64(p.offset) > end {
			p.refusal = errcode.New(errcode.OffsetOutOfRange, "partition %d of %s ends at offset %d", p.partition, t.name, end)
		}
		return struct{}{}
	})
}

// end returns the highest offset to which the queue group can move in a shard, which need not have it yet.
//
// [wire.Offsets] needs subscribe, which a share consumer may lack. The shard is therefore asked to create the queue
// group at an offset that no log reaches. Its refusal states the end, or why it would refuse any new group.
func (t *idleTopic) end(ctx context.Context, shard int) (uint64, *errcode.Error) {
	if state := t.states[shard]; state != nil {
		return state.End, nil
	}
	const unreachable = math.MaxUint64 - 1 // within a shard, the maximum stands for the end
	_, err := t.send(ctx, shard, wire.GroupCommand{Op: wire.GroupCreate, Position: wire.Position{Kind: wire.PositionOffset, Offset: unreachable}})
	if err == nil { // a native client has created it since the inspection; clients retry this code
		return 0, errcode.New(errcode.CoordinatorNotAvailable, "queue group %s of %s has just been created", t.name, t.topic.TopicName)
	}
	if end, known := code.From(err).Details.Get(code.DetailLatest); known && errors.Is(err, code.OutOfRange) {
		return end, nil
	}
	return 0, t.refusal(shard, err)
}

// seek moves the queue group in one shard.
//
// A queue's relocated messages may precede Kafka's earliest offset. A tool that resets a group to that offset
// must not skip them, or the queue would delete waiting jobs.
func (t *idleTopic) seek(ctx context.Context, shard int, offset uint64) *errcode.Error {
	to := wire.Position{Kind: wire.PositionOffset, Offset: offset}
	if t.topic.Keep == control.KeepUnsettled {
		var bounds wire.OffsetsOk
		err := t.leaders.call(ctx, t.topic, shard, &wire.Offsets{Log: t.topic.ID, Shard: uint32(shard)}, &bounds, isRefused)
		switch {
		case errors.Is(err, code.PermissionDenied): // the user cannot have the offset from ListOffsets either
		case err != nil:
			return t.refusal(shard, err)
		case offset == bounds.Earliest:
			to = wire.Position{Kind: wire.PositionEarliest}
		}
	}
	_, refusal := t.command(ctx, shard, wire.GroupCommand{Op: wire.GroupSeek, GroupID: t.states[shard].ID, Position: to})
	return refusal
}

// AlterShareGroupOffsets moves queue groups. It first creates a missing one in all partitions, as a member would.
func (h *Handler) AlterShareGroupOffsets(ctx context.Context, r *kmsg.AlterShareGroupOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
	defer cancel()
	out := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	topics := h.seeksOf(r)
	if refusal := h.seekAll(ctx, r.GroupID, topics); refusal != nil {
		out.ErrorCode, out.ErrorMessage = refusal.Fields()
		return out
	}
	for _, t := range topics {
		result := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.name}
		if t.topic.Log != nil {
			result.TopicID = t.topic.ID
		}
		for _, p := range t.partitions {
			partition := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.partition}
			partition.ErrorCode, partition.ErrorMessage = p.refusal.Fields()
			result.Partitions = append(result.Partitions, partition)
		}
		out.Topics = append(out.Topics, result)
	}
	return out
}

// seeksOf converts and checks a request. It joins the entries of a topic that is named more than once.
func (h *Handler) seeksOf(r *kmsg.AlterShareGroupOffsetsRequest) (all []*topicSeek) {
	byName, seen := map[string]*topicSeek{}, map[catalog.PartitionName]*partitionSeek{}
	unknown := errcode.New(errcode.UnknownTopicOrPartition, "there is no such partition")
	invalid := errcode.New(errcode.InvalidRequest, "a partition needs one offset, which is not negative")
	for _, asked := range r.Topics {
		topic, lookup := h.user.Topic(asked.Topic, adminActions()...)
		t := byName[asked.Topic]
		if t == nil {
			t = &topicSeek{name: asked.Topic, topic: topic}
			byName[t.name] = t
			all = append(all, t)
		}
		for _, entry := range asked.Partitions {
			name := catalog.PartitionName{Topic: t.name, Partition: entry.Partition}
			if earlier := seen[name]; earlier != nil {
				earlier.refusal = cmp.Or(earlier.refusal, invalid)
				continue
			}
			p := &partitionSeek{partition: entry.Partition, offset: entry.StartOffset}
			switch {
			case lookup != nil:
				p.refusal = lookup
			case p.partition < 0 || int(p.partition) >= len(t.topic.Routes):
				p.refusal = unknown
			case p.offset < 0:
				p.refusal = invalid
			}
			seen[name] = p
			t.partitions = append(t.partitions, p)
		}
	}
	return all
}

// seekAll returns the error of the whole request, and leaves the others in the partitions.
func (h *Handler) seekAll(ctx context.Context, id string, topics []*topicSeek) *errcode.Error {
	l := h.newLeaders()
	defer l.close()
	g, refusal := h.lockIdle(ctx, l, id)
	if refusal != nil {
		return refusal
	}
	defer g.unlock()
	for _, t := range topics {
		if len(t.valid()) == 0 {
			continue
		}
		t.idle, refusal = g.inspect(ctx, t.topic)
		if endsRequest(refusal) {
			return refusal
		}
		t.refuse(refusal)
	}
	for _, t := range topics {
		t.refuseBeyondEnd(ctx)
		if len(t.valid()) == 0 {
			continue
		}
		t.refuse(t.idle.prepare(ctx, g.coordinated, cmp.Or(g.stored, &group.Share{}), t.idle.states))
		protocol.ForEachGroup(t.valid(), func(p *partitionSeek) struct{} {
			p.refusal = t.idle.seek(ctx, int(p.partition), uint64(p.offset))
			return struct{}{}
		})
	}
	return nil
}
