// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// brokersDefault is the number of partitions or replicas that leaves the choice to the broker.
const brokersDefault = -1

// onUseTimeout limits how long a Metadata request spends on creating topics. After a failure of the
// control plane, no Metadata request tries for as long again.
const onUseTimeout = 2 * applyTimeout

// CreateTopics creates topics, and waits briefly until this broker knows their leaders.
func (h *Handler) CreateTopics(ctx context.Context, r *kmsg.CreateTopicsRequest) kmsg.Response {
	topics, repeated := firstOfEach(r.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	logs := make([]control.Log, len(topics))
	work, release := h.outlive(ctx)
	defer release()
	refusals := h.changeEach(work, len(topics), changeTimeout(r.TimeoutMillis), func(ctx context.Context, a changer, i int) (refusal *errcode.Error) {
		if repeated[topics[i].Topic] {
			return errcode.New(errcode.InvalidRequest, "the request names the topic more than once")
		}
		logs[i], refusal = a.create(ctx, &topics[i], r.ValidateOnly)
		return refusal
	})
	out := kmsg.NewPtrCreateTopicsResponse()
	var created []string
	for i, refusal := range refusals {
		result := kmsg.NewCreateTopicsResponseTopic()
		result.Topic = topics[i].Topic
		result.ErrorCode, result.ErrorMessage = refusal.Fields()
		if refusal == nil {
			result.TopicID, result.NumPartitions, result.ReplicationFactor = logs[i].ID, int32(logs[i].Shards), int16(logs[i].Replicas)
			for _, s := range h.configs.Describe(&logs[i]) { // the Java client fails if the list is null
				result.Configs = append(result.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: s.Name, Value: s.Value, Source: int8(s.Source)})
			}
			created = append(created, result.Topic)
		}
		out.Topics = append(out.Topics, result)
	}
	if !r.ValidateOnly {
		h.awaitTopics(ctx, created, true)
	}
	return out
}

// CreateMissing creates the topics of a Metadata request that do not exist and that the user may
// manage, with the broker's defaults. The topics must have distinct names.
func (h *Handler) CreateMissing(ctx context.Context, topics []kmsg.MetadataRequestTopic) {
	if at := h.failedOnUse.Load(); at != nil && time.Since(*at) < onUseTimeout {
		return // the connection's later requests would wait for the control plane again
	}
	var missing []string
	for _, asked := range topics {
		name := *asked.Topic
		if !h.nameTaken(name) && h.user.Authorize(name, token.Manage) == nil {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return
	}
	timed, cancel := context.WithTimeout(ctx, onUseTimeout)
	defer cancel()
	refusals := h.changeEach(timed, len(missing), onUseTimeout, func(ctx context.Context, a changer, i int) *errcode.Error {
		_, refusal := a.create(ctx, &kmsg.CreateTopicsRequestTopic{Topic: missing[i], NumPartitions: brokersDefault, ReplicationFactor: brokersDefault}, false)
		return refusal
	})
	var created []string
	for i, refusal := range refusals {
		if refusal == nil || refusal.Code == errcode.TopicAlreadyExists {
			created = append(created, missing[i])
		} else {
			h.Report("cannot create a topic on use", "topic", missing[i], "error", refusal)
		}
	}
	if len(created) == 0 && timed.Err() != nil && ctx.Err() == nil {
		h.failedOnUse.Store(new(time.Now()))
	}
	h.awaitTopics(timed, created, true)
}

// nameTaken reports whether this broker knows of a log with the topic's name.
func (h *Handler) nameTaken(name string) bool {
	_, taken := h.Catalog.Routes().Load().ByName(h.user.FullName(name))
	return taken
}

func (a changer) create(ctx context.Context, r *kmsg.CreateTopicsRequestTopic, validateOnly bool) (control.Log, *errcode.Error) {
	if refusal := a.user.Authorize(r.Topic, token.Manage); refusal != nil {
		return control.Log{}, refusal
	}
	exists := errcode.New(errcode.TopicAlreadyExists, "the topic exists already")
	spec, log, refusal := a.plan(r)
	if (refusal != nil || validateOnly) && a.nameTaken(r.Topic) {
		return log, exists // as in Kafka; applications that create their topics at every start rely on it
	}
	if refusal != nil {
		return log, refusal
	}
	logs := a.plane.Logs(log.Preset)
	// Create would accept an identical log, and the routes may lag.
	switch _, err := logs.Get(ctx, log.Tenant, log.Namespace, log.Name); {
	case err == nil:
		return log, exists
	// A prefix grant covers a stored name only once its log exists, so a denial can mean that it does not.
	case !errors.Is(err, code.NotFound) && !errors.Is(err, code.PermissionDenied):
		return log, adminError(err)
	case validateOnly:
		return log, nil
	}
	d, err := logs.Create(ctx, log.Tenant, log.Namespace, spec)
	if err != nil {
		return log, adminError(err)
	}
	if !topicconfig.Stored(&log, &d) { // a concurrent request has created it, and Create ignores omitted settings
		return log, exists
	}
	log.Replicas = d.Replicas
	log.ID, err = batch.ParseLogID(d.ID)
	return log, adminError(err)
}

// plan returns the request that creates a topic's log, and the log that it results in.
func (a changer) plan(r *kmsg.CreateTopicsRequestTopic) (spec control.LogSpec, log control.Log, refusal *errcode.Error) {
	if len(r.ReplicaAssignment) > 0 {
		return spec, log, errcode.New(errcode.InvalidReplicaAssignment, "Margay places replicas itself: give the numbers of partitions and replicas")
	}
	var edits []topicconfig.Edit
	for _, c := range r.Configs {
		if c.Value == nil {
			return spec, log, errcode.New(errcode.InvalidConfig, "%.100q has a null value: leave it out for the default", c.Name)
		}
		edits = append(edits, topicconfig.Edit{Name: c.Name, Value: *c.Value})
	}
	configs := a.configs
	wanted, refusal := configs.Edit(nil, edits)
	if refusal != nil {
		return spec, log, refusal
	}
	preset := control.PresetStream
	if wanted.Policy().Compact {
		preset = control.PresetCache
	}
	spec, brokers := a.shapeOf(r), a.Catalog.BrokerCount()
	log, problems := spec.LogFor(preset, a.user.Tenant, a.user.Namespace, brokers)
	if len(problems) > 0 {
		return spec, log, settingError(problems[0])
	}
	log, refusal = configs.Apply(log, wanted)
	if refusal != nil {
		return spec, log, refusal
	}
	if problems := log.ValidateFor(brokers); len(problems) > 0 {
		return spec, log, settingError(problems[0])
	}
	topicconfig.AddToSpec(&spec, &log)
	return spec, log, nil
}

// shapeOf translates a new topic's name, partitions and replicas.
func (s *Service) shapeOf(r *kmsg.CreateTopicsRequestTopic) control.LogSpec {
	spec := control.LogSpec{Name: catalog.StoredName(r.Topic), Shards: new(int(r.NumPartitions))}
	if spec.Name != r.Topic {
		spec.KafkaName = &r.Topic
	}
	if r.NumPartitions == brokersDefault {
		*spec.Shards = s.Partitions
	}
	if *spec.Shards > 1 { // with one shard, the hash does not matter
		spec.Partitioner = new(control.PartitionerMurmur2)
	}
	// In developer mode, a topic that lacks brokers gets the default. A lowered factor would count as
	// a choice: the topic would never get more copies, and its export would cut those of a cluster.
	lacksBrokers := s.Dev && int(r.ReplicationFactor) > s.Catalog.BrokerCount()
	if r.ReplicationFactor != brokersDefault && !lacksBrokers {
		spec.Replicas = new(int(r.ReplicationFactor))
	}
	return spec
}
