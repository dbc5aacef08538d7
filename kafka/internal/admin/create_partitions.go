// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// CreatePartitions raises the number of partitions of each topic.
func (h *Handler) CreatePartitions(ctx context.Context, r *kmsg.CreatePartitionsRequest) kmsg.Response {
	topics, repeated := firstOfEach(r.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	versions := make([]uint64, len(topics))
	work, release := h.outlive(ctx)
	defer release()
	refusals := h.changeEach(work, len(topics), changeTimeout(r.TimeoutMillis), func(ctx context.Context, a changer, i int) (refusal *errcode.Error) {
		if repeated[topics[i].Topic] {
			return errcode.New(errcode.InvalidRequest, "the request names the topic more than once")
		}
		versions[i], refusal = a.grow(ctx, &topics[i], r.ValidateOnly)
		return refusal
	})
	out := kmsg.NewPtrCreatePartitionsResponse()
	var grown []string
	var newest uint64
	for i, refusal := range refusals {
		result := kmsg.NewCreatePartitionsResponseTopic()
		result.Topic = topics[i].Topic
		result.ErrorCode, result.ErrorMessage = refusal.Fields()
		out.Topics = append(out.Topics, result)
		if versions[i] != 0 {
			grown, newest = append(grown, result.Topic), max(newest, versions[i])
		}
	}
	// The client's next Metadata request must show the partitions with their leaders.
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	h.Catalog.AwaitRoutes(ctx, func() bool { return h.Catalog.Routes().Load().Version() >= newest })
	h.awaitTopics(ctx, grown, true)
	return out
}

// grow adds partitions to a topic. It returns the version of the catalog that has them, or 0.
func (a changer) grow(ctx context.Context, r *kmsg.CreatePartitionsRequestTopic, validateOnly bool) (uint64, *errcode.Error) {
	t, refusal := a.user.Topic(r.Topic, token.Manage)
	if refusal != nil {
		return 0, refusal
	}
	logs := a.plane.Logs(t.Preset)
	for {
		d, err := logs.Get(ctx, t.Tenant, t.Namespace, t.Name) // the broker's copy may lag
		if err != nil {
			return 0, adminError(err)
		}
		if d.ID != t.ID.String() {
			return 0, errcode.New(errcode.UnknownTopicOrPartition, "the topic was created again a moment ago: retry")
		}
		patch, refusal := growthPatch(topicconfig.Current(*t.Log, &d), r)
		if refusal != nil || validateOnly {
			return 0, refusal
		}
		d, err = logs.Update(ctx, t.Tenant, t.Namespace, t.Name, d.Version, patch)
		if !errors.Is(err, code.Conflict) {
			return d.Version, adminError(err)
		}
	}
}

// growthPatch returns the change that gives l the requested partitions. Kafka's users expect keys to
// move, so the request counts as consent.
func growthPatch(l control.Log, r *kmsg.CreatePartitionsRequestTopic) (patch control.LogPatch, _ *errcode.Error) {
	switch count := int(r.Count); {
	case count <= l.Shards:
		return patch, errcode.New(errcode.InvalidPartitions, "the topic has %d partitions, so the new number must be higher than that", l.Shards)
	case count > control.MaxShards:
		return patch, errcode.New(errcode.InvalidPartitions, "a topic can have at most %d partitions", control.MaxShards)
	case len(r.Assignment) > 0:
		return patch, errcode.New(errcode.InvalidReplicaAssignment, "Margay places replicas itself: give only the number of partitions")
	case l.CannotGrow() != "":
		return patch, errcode.New(errcode.PolicyViolation, "%s", l.CannotGrow())
	}
	patch = control.LogPatch{Shards: new(int(r.Count)), MoveKeys: true}
	if l.Shards == 1 { // the hash has not mattered so far
		patch.Partitioner = new(control.PartitionerMurmur2)
	}
	return patch, nil
}
