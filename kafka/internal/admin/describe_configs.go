// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire/control"
)

// protocolRelease is the release of Kafka that a broker claims to be. Tools choose the versions of
// their requests by it, so the listener must have those of that release.
const protocolRelease = "3.6-IV2"

// maxDescribed limits the resources of a DescribeConfigs request, whose response is much larger.
const maxDescribed = 4096

// DescribeConfigs returns the configs of topics, of share groups and of this broker.
func (h *Handler) DescribeConfigs(ctx context.Context, r *kmsg.DescribeConfigsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, minChangeTimeout)
	defer cancel()
	out := kmsg.NewPtrDescribeConfigsResponse()
	for i, asked := range r.Resources {
		result := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		var configs []topicconfig.Config
		var refusal *errcode.Error
		if i < maxDescribed {
			configs, refusal = h.configsOf(ctx, resource{asked.ResourceType, asked.ResourceName})
		} else {
			refusal = errcode.New(errcode.InvalidRequest, "a request may describe at most %d resources", maxDescribed)
		}
		result.ErrorCode, result.ErrorMessage = refusal.Fields()
		for _, config := range configs {
			if len(asked.ConfigNames) > 0 && !slices.Contains(asked.ConfigNames, config.Name) {
				continue
			}
			if !r.IncludeSynonyms {
				config.ConfigSynonyms = nil
			}
			if !r.IncludeDocumentation {
				config.Documentation = nil
			}
			result.Configs = append(result.Configs, config)
		}
		out.Resources = append(out.Resources, result)
	}
	return out
}

func (h *Handler) configsOf(ctx context.Context, r resource) ([]topicconfig.Config, *errcode.Error) {
	if r.typ == kmsg.ConfigResourceTypeGroupConfig {
		return h.groups.DescribeConfigs(ctx, r.name)
	}
	if r.typ == kmsg.ConfigResourceTypeTopic {
		t, refusal := h.user.Topic(r.name, user.TopicActions()...)
		if refusal != nil {
			return nil, refusal
		}
		return h.configs.Describe(t.Log), nil
	}
	switch own := strconv.Itoa(int(catalog.BrokerID(h.Catalog.Node()))); {
	case r.typ != kmsg.ConfigResourceTypeBroker:
		return nil, errcode.New(errcode.InvalidRequest, "only topics, share groups and brokers have configs")
	case r.name == "": // the defaults that were set for all brokers through AlterConfigs, which refuses that
		return nil, nil
	case r.name != own:
		return nil, errcode.New(errcode.InvalidRequest, "this is broker %s, not %.20q: ask each broker for its own configs", own, r.name)
	}
	return h.brokerConfigs(), nil
}

// brokerConfigs returns the defaults of new topics, and what tools read to decide which features to
// offer, in order of name.
func (s *Service) brokerConfigs() []topicconfig.Config {
	spec := control.LogSpec{Name: "new"}
	fresh, _ := spec.LogFor(control.PresetStream, control.DefaultTenant, control.DefaultNamespace, s.Catalog.BrokerCount()) // defaults are valid
	fresh.MaxAge = s.Retention
	configs := s.configs.Defaults(&fresh)
	add := func(name, value string, typ kmsg.ConfigType, configured bool, doc string) {
		source := kmsg.ConfigSourceDefaultConfig
		if configured {
			source = kmsg.ConfigSourceStaticBrokerConfig
		}
		configs = append(configs, topicconfig.BrokerConfig(name, value, typ, source, doc))
	}
	add("auto.create.topics.enable", strconv.FormatBool(s.CreatesOnUse), kmsg.ConfigTypeBoolean, s.CreatesOnUse,
		"Whether a topic is created on its first use by a key that may manage it. Margay's setting is kafka.create_topics.")
	add("broker.id", strconv.Itoa(int(catalog.BrokerID(s.Catalog.Node()))), kmsg.ConfigTypeInt, true, "A hash of the broker's name.")
	add("default.replication.factor", strconv.Itoa(fresh.Replicas), kmsg.ConfigTypeInt, false,
		"Three in a cluster of at least three brokers, otherwise one.")
	add("delete.topic.enable", "true", kmsg.ConfigTypeBoolean, false, "A key that may manage a topic can delete it.")
	add("inter.broker.protocol.version", protocolRelease, kmsg.ConfigTypeString, false, "The release of Kafka whose requests the broker serves.")
	add("num.partitions", strconv.Itoa(s.Partitions), kmsg.ConfigTypeInt, s.Partitions > 1,
		"The default number of partitions. Margay's setting is kafka.default_partitions.")
	slices.SortFunc(configs, func(a, b topicconfig.Config) int { return cmp.Compare(a.Name, b.Name) })
	return configs
}
