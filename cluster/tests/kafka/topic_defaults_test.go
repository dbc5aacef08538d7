// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// use asks for a topic's metadata, and returns its error code.
func (c *socket) use(topic string, mayCreate bool) int16 {
	c.tb.Helper()
	r := &kmsg.MetadataRequest{AllowAutoTopicCreation: mayCreate, Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	return c.call(9, r).(*kmsg.MetadataResponse).Topics[0].ErrorCode
}

func (s *server) dialAs(key string) *socket {
	s.tb.Helper()
	c := s.dial()
	expectCode(s.tb, "login", c.login(defaultUser, key), nil)
	return c
}

func TestTopicsAreNotCreatedOnUseByDefault(t *testing.T) {
	simulate(t, testTopicsAreNotCreatedOnUseByDefault)
}

func testTopicsAreNotCreatedOnUseByDefault(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	c := s.dialAs(s.context.APIKey)
	expectCode(t, "use", c.use("t", true), kerr.UnknownTopicOrPartition)
	if got := c.brokerConfigs(); got["auto.create.topics.enable"] != "false" || got["num.partitions"] != "1" || got["log.retention.ms"] != "-1" {
		t.Errorf("broker configs %v", got)
	}
}

func TestBrokerSettingsCreateTopicsOnUseWithDefaults(t *testing.T) {
	t.Parallel()
	brokers := cluster.Start(t, cluster.Config{Kafka: local.KafkaTLS, Settings: []string{
		"shutdown.grace=30s", "kafka.create_topics=true", "kafka.default_partitions=3", "kafka.default_retention=2h",
	}})
	s := &server{tb: t, seeds: brokers.KafkaBrokers(), secure: true, context: brokers.Context(), control: brokers.Control()}
	key := s.newKey("app", grant("*", token.Publish), grant("mine", token.Manage))
	app := s.dialAs(key)
	expectCode(t, "a topic that the key may not manage", app.use("other", true), kerr.UnknownTopicOrPartition)
	expectCode(t, "a client that forbids it", app.use("mine", false), kerr.UnknownTopicOrPartition)
	producer := s.franzAs(defaultUser, key, kgo.AllowAutoTopicCreation())
	must(t, producer.ProduceSync(within(t), &kgo.Record{Topic: "mine"}).FirstErr())

	c := s.dialAs(s.context.APIKey)
	expectCode(t, "create", c.createWith("plain", "").ErrorCode, nil)
	expectCode(t, "create", c.createWith("forever", "retention.ms=-1").ErrorCode, nil)
	expectCode(t, "create", c.createWith("table", "cleanup.policy=compact").ErrorCode, nil)
	for name, age := range map[string]time.Duration{"mine": 2 * time.Hour, "plain": 2 * time.Hour, "forever": 0} {
		if d := s.settings(control.PresetStream, name); d.Shards != 3 || d.Partitioner != control.PartitionerMurmur2 || d.MaxAge != control.Duration(age) {
			t.Errorf("%s has the settings %+v", name, d)
		}
	}
	if ttl := s.settings(control.PresetCache, "table").TTL; ttl != 0 {
		t.Errorf("the keys of a compacted topic expire after %v", ttl)
	}
	await.True(t, "the broker to list four topics", func() bool { return c.topicCount() == 4 })
	c.expectOverrides("plain", "")
	c.expectOverrides("forever", "retention.ms=-1")

	own := c.brokerConfigs()
	if own["auto.create.topics.enable"] != "true" || own["num.partitions"] != "3" || own["log.retention.ms"] != "7200000" {
		t.Errorf("broker configs %v", own)
	}
}

func TestTopicRequestEndsWhileTheControlPlaneHangs(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a timeout of ten seconds")
	}
	t.Parallel()
	s, brokers := startCluster(t, local.KafkaDev)
	c := s.dial()
	create, _ := manyTopics(200, 1000) // a timeout for each would outlast the socket's deadline
	brokers.Freeze(brokers.ControlPlanes()...)
	for _, result := range c.call(7, create).(*kmsg.CreateTopicsResponse).Topics {
		expectCode(t, result.Topic, result.ErrorCode, kerr.RequestTimedOut)
	}
	brokers.Resume(brokers.ControlPlanes()...)
	expectCode(t, "afterwards", c.createWith("later", "").ErrorCode, nil)
}
