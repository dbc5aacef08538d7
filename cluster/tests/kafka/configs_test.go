// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// pairs splits "name=value name=value" into names and values in turn.
func pairs(configs string) (all []string) {
	for pair := range strings.FieldsSeq(configs) {
		name, value, _ := strings.Cut(pair, "=")
		all = append(all, name, value)
	}
	return all
}

func (c *socket) describeResource(version int16, typ kmsg.ConfigResourceType, name string) kmsg.DescribeConfigsResponseResource {
	c.tb.Helper()
	r := &kmsg.DescribeConfigsRequest{
		IncludeSynonyms: true, IncludeDocumentation: true,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: typ, ResourceName: name}},
	}
	return c.call(version, r).(*kmsg.DescribeConfigsResponse).Resources[0]
}

// overrides returns the configs that MirrorMaker copies and Terraform compares.
func (c *socket) overrides(topic string) map[string]string {
	c.tb.Helper()
	all := map[string]string{}
	for _, config := range c.describeResource(4, kmsg.ConfigResourceTypeTopic, topic).Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig && !config.ReadOnly {
			all[config.Name] = *config.Value
		}
	}
	return all
}

func (c *socket) expectOverrides(topic, configs string) {
	c.tb.Helper()
	want, list := map[string]string{}, pairs(configs)
	for i := 0; i < len(list); i += 2 {
		want[list[i]] = list[i+1]
	}
	if got := c.overrides(topic); !maps.Equal(got, want) {
		c.tb.Errorf("topic %s has the configs %v, want %v", topic, got, want)
	}
}

func (c *socket) createWith(topic, configs string) kmsg.CreateTopicsResponseTopic {
	c.tb.Helper()
	return c.call(7, createRequest(topic, -1, pairs(configs)...)).(*kmsg.CreateTopicsResponse).Topics[0]
}

func (c *socket) edit(topic string, op kmsg.IncrementalAlterConfigOp, configs string) int16 {
	c.tb.Helper()
	resource, list := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}, pairs(configs)
	for i := 0; i < len(list); i += 2 {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: list[i], Op: op, Value: &list[i+1]})
	}
	r := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	return c.call(1, r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

func replaceRequest(topic, configs string) *kmsg.AlterConfigsRequest {
	resource, list := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}, pairs(configs)
	for i := 0; i < len(list); i += 2 {
		resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: list[i], Value: &list[i+1]})
	}
	return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}}
}

func (c *socket) replace(version int16, r *kmsg.AlterConfigsRequest) int16 {
	c.tb.Helper()
	return c.call(version, r).(*kmsg.AlterConfigsResponse).Resources[0].ErrorCode
}

func (s *server) settings(preset, name string) control.LogDocument {
	s.tb.Helper()
	d, err := s.control.Logs(preset).Get(within(s.tb), "default", "default", name)
	must(s.tb, err)
	return d
}

func TestConfigsOfCommonToolsReadBackUnchanged(t *testing.T) {
	simulate(t, testConfigsOfCommonToolsReadBackUnchanged)
}

func testConfigsOfCommonToolsReadBackUnchanged(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	topics := map[string]string{
		"plain":       "",
		"repartition": "cleanup.policy=delete segment.bytes=52428800 retention.ms=-1 message.timestamp.type=CreateTime",
		"changelog":   "cleanup.policy=compact message.timestamp.type=CreateTime min.compaction.lag.ms=86400000",
		"windows":     "cleanup.policy=delete,compact retention.ms=9223372036854775807 message.timestamp.type=CreateTime",
		"connect":     "cleanup.policy=compact",
		"rounded":     "retention.ms=0 retention.bytes=1 segment.bytes=100 segment.ms=1",
		"inert":       "cleanup.policy=compact retention.ms=5000 retention.bytes=1 delete.retention.ms=9223372036854775807",
		"terraform": "retention.ms=604800000 segment.ms=604800000 min.insync.replicas=2 compression.type=lz4 flush.ms=10 " +
			"max.message.bytes=2097152 min.cleanable.dirty.ratio=0.01 unclean.leader.election.enable=false delete.retention.ms=900",
	}
	c := s.dial()
	for name, configs := range topics {
		expectCode(t, name, c.createWith(name, configs).ErrorCode, nil)
	}
	s.node.Restart()
	c = s.dial()
	for name, configs := range topics {
		c.expectOverrides(name, configs)
	}
	if d := s.settings(control.PresetCache, "changelog"); d.CompactionLag != control.Duration(24*time.Hour) {
		t.Errorf("min.compaction.lag.ms of one day became %v", d.CompactionLag)
	}
	if d := s.settings(control.PresetCache, "inert"); d.TTL != 0 {
		t.Errorf("keys expire after %v although the policy lacks delete", d.TTL)
	}
}

func TestConfigsThatCannotBeHonoredAreRefused(t *testing.T) {
	simulate(t, testConfigsThatCannotBeHonoredAreRefused)
}

func testConfigsThatCannotBeHonoredAreRefused(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	for _, configs := range []string{
		"retention.mss=1000", "retention.ms=-2", "cleanup.policy=compcat", "compression.type=brotli", "message.timestamp.type=Now",
		"min.insync.replicas=3", "unclean.leader.election.enable=true", "cleanup.policy=compact remote.storage.enable=true", "max.message.bytes=104857600",
		"cleanup.policy=compact,delete retention.bytes=1073741824", "min.compaction.lag.ms=2 max.compaction.lag.ms=1",
	} {
		created := c.createWith("new", configs)
		expectCode(t, "create with "+configs, created.ErrorCode, kerr.InvalidConfig)
		if list := pairs(configs); created.ErrorMessage == nil || !strings.Contains(*created.ErrorMessage, list[len(list)-2]) {
			t.Errorf("the refusal of %s does not name the config", configs)
		}
		expectCode(t, "set "+configs, c.edit("t", kmsg.IncrementalAlterConfigOpSet, configs), kerr.InvalidConfig)
	}
	c.expectOverrides("t", "")
	expectCode(t, "an existing topic", c.createWith("t", "retention.mss=1").ErrorCode, kerr.TopicAlreadyExists)
	null := createRequest("new", 1, "retention.ms", "")
	null.Topics[0].Configs[0].Value = nil
	expectCode(t, "a null value", c.call(7, null).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, kerr.InvalidConfig)
	expectCode(t, "a repeated name", c.edit("t", kmsg.IncrementalAlterConfigOpSet, "flush.ms=1 flush.ms=2"), kerr.InvalidRequest)
	expectCode(t, "append to a number", c.edit("t", kmsg.IncrementalAlterConfigOpAppend, "retention.ms=1"), kerr.InvalidConfig)
}

func TestRetentionAppliesExactlyWhileThePolicyHasDelete(t *testing.T) {
	simulate(t, testRetentionAppliesExactlyWhileThePolicyHasDelete)
}

func testRetentionAppliesExactlyWhileThePolicyHasDelete(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "cleanup.policy", "compact,delete")
	c := s.dial()
	c.expectOverrides("t", "cleanup.policy=compact,delete")
	for _, step := range []struct {
		op      kmsg.IncrementalAlterConfigOp
		configs string
		refusal *kerr.Error
		policy  string
		ttl     time.Duration
	}{
		{kmsg.IncrementalAlterConfigOpSet, "retention.ms=3000", nil, "compact,delete", 3 * time.Second},
		{kmsg.IncrementalAlterConfigOpSubtract, "cleanup.policy=delete", nil, "compact", 0},
		{kmsg.IncrementalAlterConfigOpSet, "retention.ms=5000", nil, "compact", 0},
		{kmsg.IncrementalAlterConfigOpAppend, "cleanup.policy=delete", nil, "compact,delete", 5 * time.Second},
		{kmsg.IncrementalAlterConfigOpSubtract, "cleanup.policy=compact", kerr.InvalidConfig, "compact,delete", 5 * time.Second},
		{kmsg.IncrementalAlterConfigOpDelete, "cleanup.policy=", kerr.InvalidConfig, "compact,delete", 5 * time.Second},
		{kmsg.IncrementalAlterConfigOpDelete, "retention.ms=", nil, "compact,delete", 0},
	} {
		what := fmt.Sprint(step.op, " ", step.configs)
		expectCode(t, what, c.edit("t", step.op, step.configs), step.refusal)
		if policy, ttl := c.configs("t")["cleanup.policy"], s.settings(control.PresetCache, "t").TTL; policy != step.policy || ttl != control.Duration(step.ttl) {
			t.Errorf("after %s: policy %s and TTL %v, want %s and %v", what, policy, ttl, step.policy, step.ttl)
		}
	}
}

func TestTopicBecomesCompacted(t *testing.T) { simulate(t, testTopicBecomesCompacted) }

func testTopicBecomesCompacted(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "retention.ms", "60000")
	c := s.dial()
	expectOffset(t, "before the change", c.produce("t", batchOf(noProducer, "no key")), 0)
	expectCode(t, "change", c.alter("t", "cleanup.policy", "compact"), nil)
	c.expectOverrides("t", "cleanup.policy=compact retention.ms=60000")
	if d := s.settings(control.PresetStream, "t"); d.Keep != control.KeepNewest || d.MaxAge != 0 || d.TTL != 0 || d.TombstoneRetention != control.Duration(24*time.Hour) {
		t.Errorf("settings %+v", d)
	}
	expectCode(t, "after the change", c.produce("t", batchOf(noProducer, "no key")).ErrorCode, kerr.InvalidRecord)
}

func TestAlterConfigsReplacesAllConfigs(t *testing.T) {
	simulate(t, testAlterConfigsReplacesAllConfigs)
}

func testAlterConfigsReplacesAllConfigs(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "retention.ms", "60000", "compression.type", "lz4")
	s.createTopic("compacted", 1, "cleanup.policy", "compact")
	c := s.dial()
	trial := replaceRequest("t", "flush.ms=5")
	trial.ValidateOnly = true
	expectCode(t, "validate", c.replace(2, trial), nil)
	c.expectOverrides("t", "retention.ms=60000 compression.type=lz4")
	for version := range int16(3) {
		configs := fmt.Sprint("retention.bytes=200000000", version)
		expectCode(t, configs, c.replace(version, replaceRequest("t", configs)), nil)
		c.expectOverrides("t", configs)
	}
	if d := s.settings(control.PresetStream, "t"); d.MaxAge != 0 || d.MaxBytes != 2000000002 {
		t.Errorf("settings %+v", d)
	}
	expectCode(t, "dropping the policy", c.replace(2, replaceRequest("compacted", "segment.ms=5000")), kerr.InvalidConfig)
	expectCode(t, "unknown topic", c.replace(2, replaceRequest("missing", "")), kerr.UnknownTopicOrPartition)
	twice := replaceRequest("t", "")
	twice.Resources = append(twice.Resources, twice.Resources...)
	expectCode(t, "repeated resource", c.replace(2, twice), kerr.InvalidRequest)
}

func TestConcurrentAndNativeChangesOfConfigsAreKept(t *testing.T) {
	simulate(t, testConcurrentAndNativeChangesOfConfigsAreKept)
}

func testConcurrentAndNativeChangesOfConfigsAreKept(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "retention.ms", "0")
	const changes = "flush.ms=1 flush.messages=2 preallocate=true compression.type=gzip segment.jitter.ms=3 index.interval.bytes=4"
	var clients sync.WaitGroup
	for change := range strings.FieldsSeq(changes) {
		c := s.dial()
		clients.Go(func() { expectCode(t, change, c.edit("t", kmsg.IncrementalAlterConfigOpSet, change), nil) })
	}
	clients.Wait()
	_, err := s.control.Logs(control.PresetStream).Update(within(t), "default", "default", "t", 0, control.LogPatch{MaxAge: new(control.Duration(time.Hour))})
	must(t, err)
	c := s.dial()
	expectCode(t, "another change", c.alter("t", "segment.bytes", "65536"), nil)
	c.expectOverrides("t", changes+" retention.ms=3600000 segment.bytes=65536")
}

func TestDescribeConfigsFillsEveryField(t *testing.T) {
	simulate(t, testDescribeConfigsFillsEveryField)
}

func testDescribeConfigsFillsEveryField(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "retention.ms", "60000")
	c := s.dial()
	for _, config := range c.describeResource(4, kmsg.ConfigResourceTypeTopic, "t").Configs {
		if config.ReadOnly || config.ConfigType == 0 || config.Documentation == nil {
			t.Errorf("%s is described as %+v", config.Name, config)
		}
		if names := config.ConfigSynonyms; config.Name == "retention.ms" && (len(names) != 2 || *names[0].Value != "60000" || names[1].Name != "log.retention.ms") {
			t.Errorf("synonyms %+v", names)
		}
	}
	for _, config := range c.describeResource(0, kmsg.ConfigResourceTypeTopic, "t").Configs {
		if config.IsDefault == (config.Name == "retention.ms") {
			t.Errorf("version 0 describes %s as %+v", config.Name, config)
		}
	}
	if got := c.brokerConfigs()["inter.broker.protocol.version"]; got != "3.6-IV2" {
		t.Errorf("the broker claims the release %q", got)
	}
	expectCode(t, "unknown broker", c.describeResource(4, kmsg.ConfigResourceTypeBroker, "7").ErrorCode, kerr.InvalidRequest)
	if defaults := c.describeResource(4, kmsg.ConfigResourceTypeBroker, ""); defaults.ErrorCode != 0 || len(defaults.Configs) != 0 {
		t.Errorf("dynamic defaults %+v", defaults)
	}
}

func (c *socket) brokerConfigs() map[string]string {
	c.tb.Helper()
	id := c.call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).ControllerID // each broker names itself
	all := map[string]string{}
	for _, config := range c.describeResource(4, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))).Configs {
		all[config.Name] = *config.Value
	}
	return all
}

func TestACLRequestsReportThatSecurityIsDisabled(t *testing.T) {
	simulate(t, testACLRequestsReportThatSecurityIsDisabled)
}

func testACLRequestsReportThatSecurityIsDisabled(t *testing.T) {
	c := startNode(t, local.KafkaDev).dial()
	for version := range int16(4) {
		expectCode(t, "describe", c.call(version, &kmsg.DescribeACLsRequest{}).(*kmsg.DescribeACLsResponse).ErrorCode, kerr.SecurityDisabled)
		create := &kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 2)}
		expectCode(t, "create", c.call(version, create).(*kmsg.CreateACLsResponse).Results[1].ErrorCode, kerr.SecurityDisabled)
		remove := &kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, 2)}
		expectCode(t, "delete", c.call(version, remove).(*kmsg.DeleteACLsResponse).Results[1].ErrorCode, kerr.SecurityDisabled)
	}
}

func manyTopics(n int, timeoutMillis int32) (*kmsg.CreateTopicsRequest, *kmsg.DeleteTopicsRequest) {
	create, remove := &kmsg.CreateTopicsRequest{TimeoutMillis: timeoutMillis}, &kmsg.DeleteTopicsRequest{TimeoutMillis: timeoutMillis}
	for i := range n {
		name := fmt.Sprint("t", i)
		create.Topics, remove.TopicNames = append(create.Topics, createRequest(name, 1).Topics...), append(remove.TopicNames, name)
	}
	return create, remove
}

func (c *socket) topicCount() int {
	c.tb.Helper()
	return len(c.call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics)
}

func TestTimeoutOfARequestDoesNotDecideWhichTopicsChange(t *testing.T) {
	simulate(t, testTimeoutOfARequestDoesNotDecideWhichTopicsChange)
}

func testTimeoutOfARequestDoesNotDecideWhichTopicsChange(t *testing.T) {
	const n = 200
	c := startNode(t, local.KafkaDev).dial()
	create, remove := manyTopics(n, 1) // no machine is fast enough for this timeout
	for _, result := range c.call(7, create).(*kmsg.CreateTopicsResponse).Topics {
		if result.ErrorCode != 0 {
			t.Fatalf("create %s: %s", result.Topic, *result.ErrorMessage)
		}
	}
	await.True(t, "all topics to be listed", func() bool { return c.topicCount() == n })
	for _, result := range c.call(5, remove).(*kmsg.DeleteTopicsResponse).Topics {
		if result.ErrorCode != 0 {
			t.Fatalf("delete %s: %s", *result.Topic, *result.ErrorMessage)
		}
	}
	await.True(t, "no topic to be listed", func() bool { return c.topicCount() == 0 })
}

func TestTopicsAreCreatedAfterTheClientLeaves(t *testing.T) {
	simulate(t, testTopicsAreCreatedAfterTheClientLeaves)
}

func testTopicsAreCreatedAfterTheClientLeaves(t *testing.T) {
	const n = 40
	s := startNode(t, local.KafkaDev)
	leaving, c := s.dial(), s.dial()
	create, _ := manyTopics(n, 0)
	leaving.send(7, create)
	await.True(t, "the first topic", func() bool { return c.topicCount() > 0 })
	must(t, leaving.Close())
	await.True(t, "all topics", func() bool { return c.topicCount() == n })
}

func TestAmbiguousTopicRequestsAreRefused(t *testing.T) {
	simulate(t, testAmbiguousTopicRequestsAreRefused)
}

func testAmbiguousTopicRequestsAreRefused(t *testing.T) {
	c := startNode(t, local.KafkaDev).dial()
	create := createRequest("twice", 1)
	create.Topics = append(create.Topics, create.Topics[0], createRequest("t", 1).Topics[0])
	created := c.call(7, create).(*kmsg.CreateTopicsResponse).Topics
	if len(created) != 2 || created[0].ErrorCode != kerr.InvalidRequest.Code || created[1].ErrorCode != 0 {
		t.Fatalf("created %+v", created)
	}
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		expectCode(t, name, c.createWith(name, "").ErrorCode, kerr.InvalidTopicException)
	}
	byName, byID := kmsg.DeleteTopicsRequestTopic{Topic: new("t")}, kmsg.DeleteTopicsRequestTopic{TopicID: created[1].TopicID}
	for what, topics := range map[string][]kmsg.DeleteTopicsRequestTopic{
		"a name twice":          {byName, byName},
		"an id twice":           {byID, byID},
		"a name and its id":     {byName, byID},
		"both in one entry":     {{Topic: byName.Topic, TopicID: byID.TopicID}},
		"neither a name nor id": {{}},
	} {
		for _, result := range c.call(6, &kmsg.DeleteTopicsRequest{Topics: topics}).(*kmsg.DeleteTopicsResponse).Topics {
			expectCode(t, "delete "+what, result.ErrorCode, kerr.InvalidRequest)
		}
	}
	if n := c.topicCount(); n != 1 {
		t.Errorf("%d topics exist, want 1", n)
	}
}
