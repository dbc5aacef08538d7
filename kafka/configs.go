// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// The topic configs that have an effect. All others are ignored.
const (
	configCleanup        = "cleanup.policy"
	configRetentionTime  = "retention.ms"
	configRetentionBytes = "retention.bytes"
	configSegmentBytes   = "segment.bytes"
	configTombstones     = "delete.retention.ms"
)

// defaultTombstones is Kafka's default for delete.retention.ms.
const defaultTombstones = 24 * time.Hour

// maxDescribed limits the resources of a DescribeConfigs request, whose response is much larger.
const maxDescribed = 4096

type config = kmsg.DescribeConfigsResponseResourceConfig

func fixedConfig(name, value string, typ kmsg.ConfigType) config {
	return config{Name: name, Value: &value, ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig, ConfigType: typ}
}

// limitConfig describes a setting for which 0 selects the default.
func limitConfig(name string, value, fallback int64) config {
	c := config{Name: name, Source: kmsg.ConfigSourceDynamicTopicConfig, ConfigType: kmsg.ConfigTypeLong}
	if value == 0 {
		value, c.Source = fallback, kmsg.ConfigSourceDefaultConfig
	}
	c.Value = new(strconv.FormatInt(value, 10))
	return c
}

func cleanupOf(l *control.Log) string {
	switch {
	case l.Keep != control.KeepNewest:
		return "delete"
	case l.TTL > 0:
		return "compact,delete"
	}
	return "compact"
}

func (s *Server) topicConfigs(l *control.Log) []config {
	cleanup := fixedConfig(configCleanup, cleanupOf(l), kmsg.ConfigTypeList)
	if l.Keep == control.KeepNewest {
		cleanup.Source = kmsg.ConfigSourceDynamicTopicConfig // Kafka Connect ignores defaults
	}
	inSync := 1
	if l.Ack == control.AckQuorum {
		inSync = l.Replicas/2 + 1
	}
	configs := []config{
		cleanup,
		limitConfig(configRetentionTime, max(l.MaxAge, l.TTL).Milliseconds(), -1),
		limitConfig(configRetentionBytes, l.MaxBytes, -1),
		limitConfig(configSegmentBytes, l.SegmentBytes, l.SegmentSize()),
		fixedConfig("max.message.bytes", strconv.Itoa(s.cfg.Limits.Effective().Batch), kmsg.ConfigTypeInt),
		fixedConfig("message.timestamp.type", "CreateTime", kmsg.ConfigTypeString),
		fixedConfig("min.insync.replicas", strconv.Itoa(inSync), kmsg.ConfigTypeInt),
	}
	if l.Keep == control.KeepNewest {
		tombstones := limitConfig(configTombstones, l.TombstoneRetention.Milliseconds(), 0)
		tombstones.Source = kmsg.ConfigSourceDynamicTopicConfig
		if l.TombstoneRetention == defaultTombstones {
			tombstones.Source = kmsg.ConfigSourceDefaultConfig
		}
		configs = append(configs, tombstones)
	}
	return configs
}

// brokerConfigs returns what tools read to decide which features to offer.
func (s *Server) brokerConfigs() []config {
	return []config{
		fixedConfig("auto.create.topics.enable", strconv.FormatBool(s.dev()), kmsg.ConfigTypeBoolean),
		fixedConfig("delete.topic.enable", "true", kmsg.ConfigTypeBoolean),
		fixedConfig("inter.broker.protocol.version", "2.8-IV1", kmsg.ConfigTypeString),
		fixedConfig("message.max.bytes", strconv.Itoa(s.cfg.Limits.Effective().Batch), kmsg.ConfigTypeInt),
		fixedConfig("num.partitions", "1", kmsg.ConfigTypeInt),
	}
}

func (c *conn) describeConfigs(_ context.Context, r *kmsg.DescribeConfigsRequest) kmsg.Response {
	out := kmsg.NewPtrDescribeConfigsResponse()
	for i, asked := range r.Resources {
		result := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		var refusal *errcode.Error
		switch {
		case i >= maxDescribed:
			refusal = errcode.New(errcode.InvalidRequest, "a request may describe at most %d resources", maxDescribed)
		case asked.ResourceType == kmsg.ConfigResourceTypeBroker:
			result.Configs = c.srv.brokerConfigs()
		case asked.ResourceType == kmsg.ConfigResourceTypeTopic:
			var t topic
			if t, refusal = c.topic(asked.ResourceName, topicActions()...); refusal == nil {
				result.Configs = c.srv.topicConfigs(t.Log)
			}
		default:
			refusal = errcode.New(errcode.InvalidRequest, "only topics and brokers have configs")
		}
		if len(asked.ConfigNames) > 0 {
			result.Configs = slices.DeleteFunc(result.Configs, func(c config) bool { return !slices.Contains(asked.ConfigNames, c.Name) })
		}
		result.ErrorCode, result.ErrorMessage = refusal.Fields()
		out.Resources = append(out.Resources, result)
	}
	return out
}

// parseCleanup reads cleanup.policy, which is "delete" if nil.
func parseCleanup(value *string) (compact, expire bool, refusal *errcode.Error) {
	if value == nil {
		return false, true, nil
	}
	for word := range strings.SplitSeq(*value, ",") {
		switch strings.TrimSpace(word) {
		case "compact":
			compact = true
		case "delete":
			expire = true
		default:
			return false, false, errcode.New(errcode.InvalidConfig, "%s %.40q: want delete, compact or both", configCleanup, *value)
		}
	}
	return compact, expire, nil
}

// patchOf translates configs, of which a nil value restores the default. A retention below Margay's
// minimum is raised to it, because zero would mean no limit. segment is the log's SegmentBytes.
func patchOf(values map[string]*string, compact, expire bool, segment int64) (patch control.LogPatch, refusal *errcode.Error) {
	limit := func(name string, least, most int64) *int64 {
		text, ok := values[name]
		if !ok {
			return nil
		}
		if text == nil || *text == "-1" {
			return new(int64)
		}
		n, err := strconv.ParseInt(*text, 10, 64)
		if err != nil || n < 0 {
			refusal = errcode.New(errcode.InvalidConfig, "%s %.40q: want a number, or -1 for no limit", name, *text)
		}
		if n > most { // such as the largest 64-bit number, which tools use for no limit
			return new(int64)
		}
		return new(max(n, least))
	}
	if patch.SegmentBytes = limit(configSegmentBytes, control.MinSegmentBytes, control.MaxSegmentBytes); patch.SegmentBytes != nil {
		segment = *patch.SegmentBytes
	}
	var age *control.Duration
	if millis := limit(configRetentionTime, control.MinMaxAge.Milliseconds(), control.MaxTTL.Milliseconds()); millis != nil {
		age = new(control.Duration(time.Duration(*millis) * time.Millisecond))
	}
	if !compact {
		patch.MaxAge, patch.MaxBytes = age, limit(configRetentionBytes, max(control.MinMaxBytes, segment), math.MaxInt64-1)
	} else if expire {
		patch.TTL = age
	}
	if text, ok := values[configTombstones]; ok && compact && refusal == nil {
		patch.TombstoneRetention, refusal = parseTombstones(text)
	}
	return patch, refusal
}

// parseTombstones reads delete.retention.ms, of which nil selects the default.
func parseTombstones(text *string) (*control.Duration, *errcode.Error) {
	if text == nil {
		return new(control.Duration(defaultTombstones)), nil
	}
	millis, err := strconv.ParseInt(*text, 10, 64)
	if err != nil || millis < 0 {
		return nil, errcode.New(errcode.InvalidConfig, "%s %.40q: want a number, at least 0", configTombstones, *text)
	}
	return new(control.Duration(time.Duration(min(millis, control.MaxTTL.Milliseconds())) * time.Millisecond)), nil
}

func (c *conn) alterConfigs(ctx context.Context, r *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a := admin{conn: c}
	defer a.close()
	out := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for i, asked := range r.Resources {
		result := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		result.ErrorCode, result.ErrorMessage = a.alter(ctx, &r.Resources[i], r.ValidateOnly).Fields()
		out.Resources = append(out.Resources, result)
	}
	return out
}

func (a *admin) alter(ctx context.Context, r *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) *errcode.Error {
	if r.ResourceType != kmsg.ConfigResourceTypeTopic {
		return errcode.New(errcode.InvalidRequest, "only the configs of topics can change")
	}
	t, refusal := a.topic(r.ResourceName, token.Manage)
	if refusal != nil {
		return refusal
	}
	patch, refusal := changeOf(t, r.Configs)
	if refusal != nil {
		return refusal
	}
	changed := *t.Log
	if problems := patch.ApplyFor(&changed, a.srv.catalog.brokerCount()); len(problems) > 0 {
		return settingError(problems[0])
	}
	if validateOnly || patch == (control.LogPatch{}) {
		return nil
	}
	return a.do(t.Preset, func(logs control.Logs) error {
		d, err := logs.Update(ctx, t.Tenant, t.Namespace, t.Name, 0, patch)
		wait, cancel := context.WithTimeout(ctx, applyTimeout)
		defer cancel()
		a.srv.awaitRoutes(wait, func() bool { return a.srv.cfg.Broker.Routes().Load().Version() >= d.Version })
		return err
	})
}

func changeOf(t topic, configs []kmsg.IncrementalAlterConfigsRequestResourceConfig) (control.LogPatch, *errcode.Error) {
	values := map[string]*string{}
	for _, c := range configs {
		switch {
		case c.Op == kmsg.IncrementalAlterConfigOpSet:
			values[c.Name] = c.Value
		case c.Op == kmsg.IncrementalAlterConfigOpDelete:
			values[c.Name] = nil
		case c.Name == configCleanup:
			return control.LogPatch{}, errcode.New(errcode.InvalidConfig, "%s cannot change: create a new topic", configCleanup)
		}
	}
	compact, expire := t.compacted(), !t.compacted() || t.TTL > 0
	if value, ok := values[configCleanup]; ok {
		c, e, refusal := parseCleanup(value)
		if refusal != nil || c != compact || e != expire {
			return control.LogPatch{}, errcode.New(errcode.InvalidConfig, "%s cannot change from %s: create a new topic", configCleanup, cleanupOf(t.Log))
		}
	}
	return patchOf(values, compact, expire, t.SegmentBytes)
}
