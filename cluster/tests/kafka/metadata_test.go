// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// topicMetadata describes one topic, and lets the broker create it.
func (c *socket) topicMetadata(version int16, asked kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
	c.tb.Helper()
	r := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{asked}, AllowAutoTopicCreation: true, IncludeTopicAuthorizedOperations: true}
	return c.call(version, r).(*kmsg.MetadataResponse).Topics[0]
}

func topicNamed(name string) kmsg.MetadataRequestTopic {
	return kmsg.MetadataRequestTopic{Topic: &name}
}

// fetchByID reads partition 0.
func (c *socket) fetchByID(id [16]byte, offset int64) kmsg.FetchResponseTopicPartition {
	c.tb.Helper()
	r := fetchRequest("", offset, 0)
	r.Topics[0].TopicID = id
	got := c.call(15, r).(*kmsg.FetchResponse).Topics[0]
	if got.TopicID != id {
		c.tb.Errorf("the response is about topic %x, want %x", got.TopicID, id)
	}
	return got.Partitions[0]
}

func TestSaramaReadsWithoutAskingForVersions(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.dial().produce("t", batchOf(noProducer, "x"))
	cfg := s.saramaConfig()
	cfg.Version, cfg.ApiVersionsRequest = sarama.V3_6_0_0, false
	consumer, err := sarama.NewConsumer(s.seeds, cfg)
	must(t, err)
	defer func() { must(t, consumer.Close()) }()
	partition, err := consumer.ConsumePartition("t", 0, sarama.OffsetOldest)
	must(t, err)
	defer func() { must(t, partition.Close()) }()
	select {
	case m := <-partition.Messages():
		if string(m.Value) != "x" {
			t.Errorf("read %q", m.Value)
		}
	case <-within(t).Done():
		t.Error("no record arrived")
	}
}

func TestTopicsAreFoundByID(t *testing.T) { simulate(t, testTopicsAreFoundByID) }

func testTopicsAreFoundByID(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("Orders", 1)
	c := s.dial()
	c.login(defaultUser, s.context.APIKey)
	c.produce("Orders", batchOf(noProducer, "x"))
	id := c.topicMetadata(10, topicNamed("Orders")).TopicID
	for _, name := range []*string{nil, new("")} { // as librdkafka and the Java client send it
		if got := c.topicMetadata(12, kmsg.MetadataRequestTopic{Topic: name, TopicID: id}); got.Topic == nil || *got.Topic != "Orders" {
			t.Errorf("found %+v", got)
		}
	}
	if got := c.fetchByID(id, 0); got.ErrorCode != 0 || len(got.RecordBatches) == 0 {
		t.Errorf("fetched %+v", got)
	}
	expectCode(t, "describe an unknown id", c.topicMetadata(12, kmsg.MetadataRequestTopic{TopicID: [16]byte{1}}).ErrorCode, kerr.UnknownTopicID)
	expectCode(t, "fetch an unknown id", c.fetchByID([16]byte{1}, 0).ErrorCode, kerr.UnknownTopicID)

	other := s.dial()
	other.login(defaultUser, s.newKey("other", grant("other", token.Subscribe)))
	expectCode(t, "fetch without a grant", other.fetchByID(id, 0).ErrorCode, kerr.TopicAuthorizationFailed)
	if got := other.topicMetadata(12, kmsg.MetadataRequestTopic{TopicID: id}); got.ErrorCode != kerr.TopicAuthorizationFailed.Code || got.Topic != nil {
		t.Errorf("without a grant, found %+v", got)
	}
}

func TestAuthorizedOperationsFollowTheGrants(t *testing.T) {
	simulate(t, testAuthorizedOperationsFollowTheGrants)
}

func testAuthorizedOperationsFollowTheGrants(t *testing.T) {
	const (
		read, write, create, idempotent = 1 << 3, 1 << 4, 1 << 5, 1 << 12
		describe, change                = 1<<8 | 1<<10, 1<<6 | 1<<7 | 1<<11
	)
	s := startNode(t, local.KafkaTLS)
	s.createTopic("t", 1)
	someKeys := grant("t", token.Subscribe)
	someKeys.Keys = []string{"a"}
	for name, want := range map[string]struct {
		grant          token.Grant
		topic, cluster int32
	}{
		"reader":    {grant("t", token.Subscribe), describe | read, describe},
		"some-keys": {someKeys, describe, describe},
		"writer":    {grant("t", token.Publish), describe | write, describe | idempotent},
		"manager":   {grant("*", token.Manage), describe | create | change, describe | create},
	} {
		c := s.dial()
		c.login(defaultUser, s.newKey(name, want.grant))
		if got := c.topicMetadata(8, topicNamed("t")).AuthorizedOperations; got != want.topic {
			t.Fatalf("%s: topic operations %b, want %b", name, got, want.topic)
		}
		listed := c.call(10, &kmsg.MetadataRequest{IncludeClusterAuthorizedOperations: true}).(*kmsg.MetadataResponse)
		described := c.call(0, &kmsg.DescribeClusterRequest{IncludeClusterAuthorizedOperations: true}).(*kmsg.DescribeClusterResponse)
		if listed.AuthorizedOperations != want.cluster || described.ClusterAuthorizedOperations != want.cluster {
			t.Errorf("%s: cluster operations %b and %b, want %b", name, listed.AuthorizedOperations, described.ClusterAuthorizedOperations, want.cluster)
		}
		if len(described.Brokers) != 1 || described.Brokers[0].Port != listed.Brokers[0].Port || described.ClusterID != *listed.ClusterID {
			t.Errorf("described %+v", described)
		}
	}
}

func TestInternalTopicsAreRefused(t *testing.T) { simulate(t, testInternalTopicsAreRefused) }

func testInternalTopicsAreRefused(t *testing.T) {
	c := startNode(t, local.KafkaDev).dial()
	for _, name := range []string{"__consumer_offsets", "__transaction_state"} {
		expectCode(t, "describe "+name, c.topicMetadata(9, topicNamed(name)).ErrorCode, kerr.InvalidTopicException)
		created := c.call(7, createRequest(name, 1)).(*kmsg.CreateTopicsResponse)
		expectCode(t, "create "+name, created.Topics[0].ErrorCode, kerr.InvalidTopicException)
	}
	if all := c.call(9, &kmsg.MetadataRequest{}).(*kmsg.MetadataResponse).Topics; len(all) > 0 {
		t.Errorf("there are the topics %+v", all)
	}
}

func TestFetchOfAnInvalidNameGetsACodeThatConsumersHandle(t *testing.T) {
	simulate(t, testFetchOfAnInvalidNameGetsACodeThatConsumersHandle)
}

func testFetchOfAnInvalidNameGetsACodeThatConsumersHandle(t *testing.T) {
	c := startNode(t, local.KafkaDev).dial()
	expectCode(t, "fetch", c.fetch("no spaces", 0, 0).ErrorCode, kerr.UnknownTopicOrPartition)
}

func TestLeaderIsTheFirstReplicaAndEveryReplicaHasASize(t *testing.T) {
	t.Parallel()
	s, _ := startGroupCluster(t, "") // it does not move leaders
	s.createTopic("t", 12)
	c := s.dial()
	var described []kmsg.MetadataResponseTopicPartition
	eventually(t, "all partitions have a leader", func() bool {
		described = c.topicMetadata(9, topicNamed("t")).Partitions
		led := 0
		for _, p := range described {
			if p.ErrorCode == 0 {
				led++
			}
		}
		return led == 12
	})
	for _, p := range described {
		if len(p.Replicas) != 3 || p.Replicas[0] != p.Leader {
			t.Errorf("partition %d has the leader %d and the replicas %d", p.Partition, p.Leader, p.Replicas)
		}
	}

	eventually(t, "a broker lists all its replicas", func() bool {
		dir := c.call(4, &kmsg.DescribeLogDirsRequest{}).(*kmsg.DescribeLogDirsResponse).Dirs[0]
		return len(dir.Topics) == 1 && len(dir.Topics[0].Partitions) == 12 &&
			slices.ContainsFunc(dir.Topics[0].Partitions, func(p kmsg.DescribeLogDirsResponseDirTopicPartition) bool { return p.Size > 0 })
	})
}

func TestPausedBrokerLosesItsLeadersAndStaysListed(t *testing.T) {
	t.Parallel()
	const session = 9 * time.Second
	s, brokers := startGroupCluster(t, "")
	s.createTopic("t", 3)
	brokers.Await("t", func(d control.ShardDocument) bool { return d.State == control.ShardOnline })
	c, paused := s.dial(), brokers.Brokers()[1] // c is connected to the first
	id := control.KafkaBrokerID(paused)
	request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{topicNamed("t")}}
	isListed := func(r *kmsg.MetadataResponse) bool {
		return slices.ContainsFunc(r.Brokers, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == id })
	}
	var r *kmsg.MetadataResponse
	began := time.Now()
	brokers.Freeze(paused)
	defer brokers.Resume(paused)
	eventually(t, "the broker's replicas are offline, and others lead", func() bool {
		r = c.call(9, request).(*kmsg.MetadataResponse)
		partitions := r.Topics[0].Partitions
		return len(partitions) == 3 && !slices.ContainsFunc(partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == id || !slices.Contains(p.OfflineReplicas, id)
		})
	})
	// On a stalled machine, the session may be over already.
	if took := time.Since(began); took < session-time.Second && !isListed(r) {
		t.Errorf("the broker has left the list after %v", took)
	}
	if testing.Short() {
		return
	}
	eventually(t, "the broker leaves the list", func() bool { return !isListed(c.call(9, request).(*kmsg.MetadataResponse)) })
}
