// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// deviceKey creates the API key d1, which may use only the keys device/d1/# of a topic.
func (s *server) deviceKey(topic string) string {
	g := grant(topic, token.Publish, token.Subscribe)
	g.Keys = []string{"device/d1/#"}
	return s.newKey("d1", g)
}

func TestNarrowKeyReachesOnlyTransactionsOfItsName(t *testing.T) {
	simulate(t, testNarrowKeyReachesOnlyTransactionsOfItsName)
}

func testNarrowKeyReachesOnlyTransactionsOfItsName(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("devices", 1)
	s.createTopic("payments", 1)
	key, fresh := s.deviceKey("devices"), producerAt{-1, -1, 0}
	producer := func(key, id string) *rawProducer {
		return &rawProducer{socket: s.dialAs(key), name: id, timeout: time.Hour}
	}
	billing := producer(s.newKey("billing", grant("payments", token.Publish)), "billing")
	expectCode(t, "InitProducerId", billing.init(fresh), nil)
	billing.write("payments", "paid")

	for _, id := range []string{"billing", "d10"} {
		expectCode(t, "take the id "+id, producer(key, id).init(fresh), kerr.TransactionalIDAuthorizationFailed)
	}
	expectCode(t, "describe another's id", producer(key, "billing").describe().ErrorCode, kerr.TransactionalIDAuthorizationFailed)
	own := producer(key, "d1-0")
	expectCode(t, "take an id of its name", own.init(fresh), nil)
	listed := own.call(1, &kmsg.ListTransactionsRequest{DurationFilterMillis: -1}).(*kmsg.ListTransactionsResponse).TransactionStates
	if len(listed) != 1 || listed[0].TransactionalID != "d1-0" {
		t.Errorf("it lists %+v", listed)
	}

	rest := s.controlAs(key)
	_, _, err := rest.KafkaTransactions(within(t), "default", "default")
	expectError(t, "list over REST", err, code.PermissionDenied)
	if n := s.findTransactions(rest); n != 0 {
		t.Errorf("it finds %d transactions in all namespaces", n)
	}
	expectError(t, "abort over REST", rest.AbortKafkaTransaction(within(t), "default", "default", "billing"), code.PermissionDenied)
	billing.commit()
}

func TestNarrowKeySeesNoGroupsProducersOrSizes(t *testing.T) {
	simulate(t, testNarrowKeySeesNoGroupsProducersOrSizes)
}

func testNarrowKeySeesNoGroupsProducersOrSizes(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("devices", 1)
	expectCode(t, "commit", s.group("g").commit("devices", 0, 0), nil)
	key := s.deviceKey("devices")

	rest := s.controlAs(key)
	_, _, err := rest.KafkaGroups(within(t), "default", "default")
	expectError(t, "list the groups", err, code.PermissionDenied)
	_, err = rest.KafkaGroup(within(t), "default", "default", "g")
	expectError(t, "get a group", err, code.PermissionDenied)

	c := s.dialAs(key)
	topics := []kmsg.DescribeProducersRequestTopic{{Topic: "devices", Partitions: []int32{0}}}
	producers := c.call(0, &kmsg.DescribeProducersRequest{Topics: topics}).(*kmsg.DescribeProducersResponse)
	expectCode(t, "DescribeProducers", producers.Topics[0].Partitions[0].ErrorCode, kerr.TopicAuthorizationFailed)
	if sizes := c.call(1, &kmsg.DescribeLogDirsRequest{}).(*kmsg.DescribeLogDirsResponse).Dirs[0].Topics; len(sizes) > 0 {
		t.Errorf("it sees the sizes %+v", sizes)
	}
}

func TestNarrowKeyCannotScatterAStream(t *testing.T) { simulate(t, testNarrowKeyCannotScatterAStream) }

func testNarrowKeyCannotScatterAStream(t *testing.T) {
	const own = "device/d1/heat"
	s := startNode(t, local.KafkaTLS)
	s.createSharded(control.PresetStream, "devices")
	device := s.franzAs(defaultUser, s.deviceKey("devices"), kgo.DefaultProduceTopic("devices"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produce := func(partition int32) error {
		return device.ProduceSync(within(t), &kgo.Record{Partition: partition, Key: []byte(own), Value: []byte("21")}).FirstErr()
	}
	if err := produce(awayFromHome(own)); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a misplaced key: %v", err)
	}
	must(t, produce(homeOf(own)))
	_, err := s.connect().Publisher("devices").Publish(within(t), client.Record{Key: []byte("device/d2/heat")}, client.IfAbsent())
	must(t, err)
}
