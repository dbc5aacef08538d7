// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// applyTimeout limits the wait for this broker to see a change that the control plane has made.
const applyTimeout = 3 * time.Second

// admin changes topics through the control plane, with the user's own key.
type admin struct {
	*conn
	client *control.Client // nil before the first use
}

func (a *admin) close() {
	if a.client != nil {
		a.client.Close()
	}
}

// do runs an operation on the logs of a preset.
func (a *admin) do(preset string, operation func(control.Logs) error) *errcode.Error {
	var err error
	if a.client == nil {
		a.client, err = a.user.controlPlane()
	}
	if err == nil {
		err = operation(a.client.Logs(preset))
	}
	if err == nil {
		return nil
	}
	e := code.From(err)
	out := &errcode.Error{Code: errcode.PolicyViolation, Message: e.Message}
	switch is := e.Code; {
	case is == code.AlreadyExists:
		out.Code = errcode.TopicAlreadyExists
	case is == code.NotFound:
		out.Code = errcode.UnknownTopicOrPartition
	case is == code.PermissionDenied, is == code.Unauthenticated:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.BadRequest:
		out.Code = errcode.InvalidConfig
	case e.Class != code.ClassFatal && is != code.TooMany:
		out.Code = errcode.RequestTimedOut
	}
	return out
}

func (c *conn) createTopics(ctx context.Context, r *kmsg.CreateTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(r.TimeoutMillis))
	defer cancel()
	a := admin{conn: c}
	defer a.close()
	out := kmsg.NewPtrCreateTopicsResponse()
	var created []string
	for i := range r.Topics {
		result := kmsg.NewCreateTopicsResponseTopic()
		result.Topic = r.Topics[i].Topic
		log, refusal := a.create(ctx, &r.Topics[i], r.ValidateOnly)
		if result.ErrorCode, result.ErrorMessage = refusal.Fields(); refusal == nil {
			result.TopicID, result.NumPartitions, result.ReplicationFactor = log.ID, int32(log.Shards), int16(log.Replicas)
			for _, s := range c.srv.topicConfigs(&log) { // the Java client fails if the list is null
				result.Configs = append(result.Configs, kmsg.CreateTopicsResponseTopicConfig{
					Name: s.Name, Value: s.Value, ReadOnly: s.ReadOnly, Source: int8(s.Source),
				})
			}
			created = append(created, result.Topic)
		}
		out.Topics = append(out.Topics, result)
	}
	if !r.ValidateOnly {
		c.awaitTopics(ctx, created, true)
	}
	return out
}

// createMissing creates the topics of a Metadata request that do not exist, with default settings.
func (c *conn) createMissing(ctx context.Context, topics []kmsg.MetadataRequestTopic) {
	ctx, cancel := context.WithTimeout(ctx, 2*applyTimeout)
	defer cancel()
	a := admin{conn: c}
	defer a.close()
	var created []string
	for _, asked := range topics {
		if asked.Topic == nil || ctx.Err() != nil {
			continue
		}
		if _, taken := c.srv.cfg.Broker.Routes().Load().ByName(c.user.fullName(*asked.Topic)); taken {
			continue
		}
		_, refusal := a.create(ctx, &kmsg.CreateTopicsRequestTopic{Topic: *asked.Topic, NumPartitions: -1, ReplicationFactor: -1}, false)
		if refusal == nil || refusal.Code == errcode.TopicAlreadyExists {
			created = append(created, *asked.Topic)
		} else {
			c.srv.report("cannot create a topic on use", "error", refusal)
		}
	}
	c.awaitTopics(ctx, created, true)
}

// awaitTopics waits briefly until this broker knows that the topics exist and have leaders, or that
// they are gone. The client's next request then sees the change.
func (c *conn) awaitTopics(ctx context.Context, names []string, exist bool) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for _, name := range names {
		c.srv.awaitRoutes(ctx, func() bool {
			l, found := c.srv.cfg.Broker.Routes().Load().ByName(c.user.fullName(name))
			return found == exist && (!found || !slices.ContainsFunc(l.Shards, func(s router.Shard) bool {
				return s.Leader == "" || s.Leader == c.srv.cfg.Node && s.Handle == nil
			}))
		})
	}
}

func (a *admin) create(ctx context.Context, r *kmsg.CreateTopicsRequestTopic, validateOnly bool) (log control.Log, refusal *errcode.Error) {
	u := a.user
	if refusal := u.authorize(r.Topic, token.Manage); refusal != nil {
		return log, refusal
	}
	spec, preset, refusal := a.srv.specOf(r)
	if refusal != nil {
		return log, refusal
	}
	log, problems := spec.LogFor(preset, u.tenant, u.namespace, a.srv.catalog.brokerCount())
	if len(problems) > 0 {
		return log, settingError(problems[0])
	}
	if _, taken := a.srv.cfg.Broker.Routes().Load().ByName(log.FullName()); taken && validateOnly {
		return log, errcode.New(errcode.TopicAlreadyExists, "the topic exists already")
	}
	refusal = a.do(preset, func(logs control.Logs) error {
		// Create would accept an identical log, and the routes may lag.
		if _, err := logs.Get(ctx, u.tenant, u.namespace, spec.Name); err == nil {
			return code.New(code.AlreadyExists, "the topic exists already")
		} else if !errors.Is(err, code.NotFound) {
			return err
		}
		if validateOnly {
			return nil
		}
		d, err := logs.Create(ctx, u.tenant, u.namespace, spec)
		if err == nil {
			log.Replicas = d.Replicas
			log.ID, err = batch.ParseLogID(d.ID)
		}
		return err
	})
	return log, refusal
}

func settingError(p control.Problem) *errcode.Error {
	switch p.Path {
	case "shards":
		return errcode.New(errcode.InvalidPartitions, "partitions: %s", p.Message)
	case "replicas":
		return errcode.New(errcode.InvalidReplicationFactor, "replication factor: %s", p.Message)
	}
	return errcode.New(errcode.InvalidConfig, "%s", p)
}

// specOf translates a new topic's settings.
func (s *Server) specOf(r *kmsg.CreateTopicsRequestTopic) (spec control.LogSpec, preset string, refusal *errcode.Error) {
	if len(r.ReplicaAssignment) > 0 {
		return spec, "", errcode.New(errcode.InvalidReplicaAssignment, "Margay places replicas itself: give the numbers of partitions and replicas")
	}
	spec.Name = storedName(r.Topic)
	if spec.Name != r.Topic {
		spec.KafkaName = &r.Topic
	}
	if r.NumPartitions != -1 {
		spec.Shards = new(int(r.NumPartitions))
	}
	if r.NumPartitions > 1 { // with one shard, the hash does not matter
		spec.Partitioner = new(control.PartitionerMurmur2)
	}
	if r.ReplicationFactor != -1 {
		if spec.Replicas = new(int(r.ReplicationFactor)); s.dev() {
			*spec.Replicas = min(*spec.Replicas, s.catalog.brokerCount())
		}
	}
	values := map[string]*string{configTombstones: nil} // its default differs from a cache's
	for _, c := range r.Configs {
		values[c.Name] = c.Value
	}
	compact, expire, refusal := parseCleanup(values[configCleanup])
	if refusal != nil {
		return spec, "", refusal
	}
	patch, refusal := patchOf(values, compact, expire, 0)
	spec.MaxAge, spec.MaxBytes, spec.SegmentBytes, spec.TTL = patch.MaxAge, patch.MaxBytes, patch.SegmentBytes, patch.TTL
	if compact {
		spec.TombstoneRetention = patch.TombstoneRetention
		return spec, control.PresetCache, refusal
	}
	return spec, control.PresetStream, refusal
}

func (c *conn) deleteTopics(ctx context.Context, r *kmsg.DeleteTopicsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(r.TimeoutMillis))
	defer cancel()
	a := admin{conn: c}
	defer a.close()
	for _, name := range r.TopicNames {
		r.Topics = append(r.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	out := kmsg.NewPtrDeleteTopicsResponse()
	var deleted []string
	for _, asked := range r.Topics {
		result := kmsg.DeleteTopicsResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID}
		t, refusal := c.topicToDelete(asked)
		if refusal == nil {
			var version uint64
			if asked.Topic == nil { // the name may belong to a newer log by now
				version = t.Version
			}
			result.Topic, result.TopicID = &t.name, t.ID
			refusal = a.do(t.Preset, func(logs control.Logs) error { return logs.Delete(ctx, t.Tenant, t.Namespace, t.Name, version) })
		}
		if result.ErrorCode, result.ErrorMessage = refusal.Fields(); refusal == nil {
			deleted = append(deleted, t.name)
		}
		out.Topics = append(out.Topics, result)
	}
	c.awaitTopics(ctx, deleted, false)
	return out
}

func (c *conn) topicToDelete(asked kmsg.DeleteTopicsRequestTopic) (topic, *errcode.Error) {
	if asked.Topic != nil {
		return c.topic(*asked.Topic, token.Manage)
	}
	if l, found := c.srv.cfg.Broker.Routes().Load().ByID(asked.TopicID); found {
		if t, ok := topicOf(l); ok && l.Name == c.user.fullName(t.name) && c.user.authorize(t.name, token.Manage) == nil {
			return t, nil
		}
	}
	return topic{}, errcode.New(errcode.UnknownTopicID, "there is no such topic")
}

// describeLogDirs reports the partitions that this broker leads, in one directory.
func (c *conn) describeLogDirs(ctx context.Context, r *kmsg.DescribeLogDirsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	asked := map[string][]int32{}
	for _, t := range r.Topics {
		asked[t.Topic] = t.Partitions
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = "/margay" // the real path is not for tenants
	for _, t := range c.topics() {
		sizes := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.name}
		for i := range int32(len(t.routes)) {
			if r.Topics != nil && !slices.Contains(asked[t.name], i) {
				continue
			}
			if size, err := c.srv.cfg.Broker.ShardBytes(ctx, control.ShardRef{Log: t.ID, Shard: uint32(i)}); err == nil {
				sizes.Partitions = append(sizes.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: i, Size: size})
			}
		}
		if len(sizes.Partitions) > 0 {
			dir.Topics = append(dir.Topics, sizes)
		}
	}
	out := kmsg.NewPtrDescribeLogDirsResponse()
	out.Dirs = append(out.Dirs, dir)
	return out
}
