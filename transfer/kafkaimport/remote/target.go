// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport/rules"
)

// changeMillis is how long Margay may wait for a write or a change.
const changeMillis = int32(30 * time.Second / time.Millisecond)

// Target is Margay. Only this type has methods that write.
type Target struct {
	*Cluster
	writes *batcher[write, struct{}]
}

// OpenTarget returns a client of Margay, which connects on use.
func OpenTarget(e Endpoint) (*Target, error) {
	c, err := open("Margay", e)
	if err != nil {
		return nil, err
	}
	t := &Target{Cluster: c}
	t.writes = newBatcher(c.senders, 4, 1024, t.sendWrites)
	return t, nil
}

type write struct {
	tag   importapi.Tag
	batch []byte
}

// Write fills a range of offsets with a batch, which may be nil. After an error, a part may be stored.
func (t *Target) Write(ctx context.Context, r Route, tag importapi.Tag, batch []byte) error {
	if _, err := t.writes.start(ctx, r, write{tag, batch}).Wait(ctx); err != nil {
		return t.failed("write to "+r.String(), err)
	}
	return nil
}

// maxProduce bounds the batches of a request, apart from its first.
const maxProduce = 4 << 20

func (t *Target) sendWrites(ctx context.Context, broker int32, calls []*Call[write, struct{}]) (again []*Call[write, struct{}], _ error) {
	fit, size := 1, len(calls[0].request.batch)
	for ; fit < len(calls) && size < maxProduce; fit++ {
		size += len(calls[fit].request.batch)
	}
	calls, again = calls[:fit], slices.Clone(calls[fit:])
	request := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: changeMillis}
	topics, index := byTopic(calls)
	for _, calls := range topics {
		topic := kmsg.ProduceRequestTopic{Topic: calls[0].route.Topic}
		for _, call := range calls {
			p := kmsg.ProduceRequestTopicPartition{Partition: call.route.Index, Records: call.request.batch}
			p.UnknownTags.Set(importapi.TagKey, call.request.tag.Append(nil))
			topic.Partitions = append(topic.Partitions, p)
		}
		request.Topics = append(request.Topics, topic)
	}
	response, err := ask(ctx, t.client, broker, produceV9{request})
	if err != nil {
		return again, err
	}
	for _, topic := range response.(*kmsg.ProduceResponse).Topics {
		for _, p := range topic.Partitions {
			if call := claim(index, topic.Topic, p.Partition); call != nil {
				call.finish(struct{}{}, errorOf(p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	return again, nil
}

// produceV9 is a Produce request in the version that [importapi] defines.
type produceV9 struct{ *kmsg.ProduceRequest }

func (produceV9) MaxVersion() int16 { return 9 }

// NewTopic describes a topic to be created.
type NewTopic struct {
	Name       string
	Partitions int
	Replicas   int // zero for the cluster's default
	Configs    Configs
}

// Create creates a topic, or only validates it. It returns the topic with its replicas and all its configs.
func (t *Target) Create(ctx context.Context, topic NewTopic, validateOnly bool) (NewTopic, error) {
	asked := kmsg.CreateTopicsRequestTopic{Topic: topic.Name, NumPartitions: int32(topic.Partitions), ReplicationFactor: int16(cmp.Or(topic.Replicas, -1))}
	for _, name := range slices.Sorted(maps.Keys(topic.Configs)) {
		asked.Configs = append(asked.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(topic.Configs[name])})
	}
	request := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{asked}, TimeoutMillis: changeMillis, ValidateOnly: validateOnly}
	response, err := request.RequestWith(ctx, t.client)
	if err != nil || len(response.Topics) != 1 {
		return topic, t.failed("create topic "+topic.Name, cmp.Or(err, errOmitted))
	}
	created := response.Topics[0]
	topic.Replicas, topic.Configs = int(created.ReplicationFactor), Configs{}
	for _, config := range created.Configs {
		if config.Value != nil {
			topic.Configs[config.Name] = *config.Value
		}
	}
	return topic, t.failed("create topic "+topic.Name, errorOf(created.ErrorCode, created.ErrorMessage))
}

// Grow raises a topic's number of partitions.
func (t *Target) Grow(ctx context.Context, topic string, partitions int) error {
	request := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: int32(partitions)}}, TimeoutMillis: changeMillis}
	response, err := request.RequestWith(ctx, t.client)
	if err == nil {
		err = errOmitted
		for _, r := range response.Topics {
			err = errorOf(r.ErrorCode, r.ErrorMessage)
		}
	}
	return t.failed("add partitions to "+topic, err)
}

// EndImport sets configs and lets producers in, as one change, or only validates that.
func (t *Target) EndImport(ctx context.Context, topic string, configs Configs, validateOnly bool) error {
	notes := []string{importapi.SourceConfig, importapi.StartingConfig}
	for _, name := range importapi.CutOverConfigs() {
		notes = append(notes, importapi.ChosenPrefix+name)
	}
	return t.failed("end the import of "+topic, t.alter(ctx, topic, notes, configs, validateOnly))
}

// EndStart deletes [importapi.StartingConfig].
func (t *Target) EndStart(ctx context.Context, topic string) error {
	return t.failed("note the start of "+topic, t.alter(ctx, topic, []string{importapi.StartingConfig}, nil, false))
}

func (t *Target) alter(ctx context.Context, topic string, deleted []string, configs Configs, validateOnly bool) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, name := range deleted {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: new(configs[name])})
	}
	request := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}, ValidateOnly: validateOnly}
	response, err := request.RequestWith(ctx, t.client)
	if err == nil {
		err = errOmitted
		for _, r := range response.Resources {
			err = errorOf(r.ErrorCode, r.ErrorMessage)
		}
	}
	return err
}

// Trim deletes a partition's records before an offset.
func (t *Target) Trim(ctx context.Context, r Route, offset int64) error {
	response, err := ask(ctx, t.client, r.leader, &kmsg.DeleteRecordsRequest{TimeoutMillis: changeMillis, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: r.Topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: r.Index, Offset: offset}},
	}}})
	if err == nil {
		for _, topic := range response.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range topic.Partitions {
				err = kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
	return t.failed("delete old records of "+r.String(), err)
}

// Commits is [Cluster.Commits] with a result on which [Target.Commit] can depend.
func (t *Target) Commits(ctx context.Context, group string) (Commits, error) {
	asked := kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1}
	asked.UnknownTags.Set(importapi.VersionKey, nil)
	return t.commits(ctx, asked)
}

// errChanged is no [kerr.Error], which callers take for a refusal. They should read the group again.
var errChanged = errors.New("the group has changed since it was read")

// Commit stores a group's positions, unless the group has members or has changed since read. The commits have
// no leader epoch, because the source's epochs mean nothing in Margay.
func (t *Target) Commit(ctx context.Context, group string, read Commits, commits map[Partition]rules.Commit) error {
	return t.commit(ctx, group, read, commits, nil)
}

// RecordMove is like [Target.Commit], and also records that the group has moved when the source had the given commits.
func (t *Target) RecordMove(ctx context.Context, group string, read Commits, commits map[Partition]rules.Commit, source Commits) error {
	return t.commit(ctx, group, read, commits, &source)
}

func (t *Target) commit(ctx context.Context, group string, read Commits, commits map[Partition]rules.Commit, movedFrom *Commits) error {
	byName := map[string][]kmsg.OffsetCommitRequestTopicPartition{}
	for p, c := range commits {
		one := kmsg.OffsetCommitRequestTopicPartition{Partition: p.Index, Offset: c.Offset, LeaderEpoch: -1, Metadata: &c.Metadata}
		if movedFrom != nil {
			importapi.SetMoved(&one.UnknownTags, movedFrom.At(p).Offset)
		}
		byName[p.Topic] = append(byName[p.Topic], one)
	}
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	request.UnknownTags.Set(importapi.VersionKey, []byte(read.version))
	for name, partitions := range byName {
		request.Topics = append(request.Topics, kmsg.OffsetCommitRequestTopic{Topic: name, Partitions: partitions})
	}
	response, err := request.RequestWith(ctx, t.client)
	if err == nil {
		for _, topic := range response.Topics {
			for _, p := range topic.Partitions {
				err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	if HasCode(err, importapi.CodeOtherVersion) {
		err = errChanged
	}
	return t.failed("commit the offsets of group "+group, err)
}
