// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// shareGroupClient sends single requests about a share group to a single node.
type shareGroupClient struct {
	*socket
	name string
}

func (s *server) shareGroup(name string) *shareGroupClient {
	return s.shareGroupAs(s.context.APIKey, name)
}

// shareGroupAs returns once the node coordinates groups.
func (s *server) shareGroupAs(key, name string) *shareGroupClient {
	s.tb.Helper()
	s.group("first").expectOffsets("")
	eventually(s.tb, "all shards have a coordinator", func() bool {
		c := s.shareGroupSocket(s.context.APIKey)
		defer c.Close()
		return c.call(4, &kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).ErrorCode == 0
	})
	return &shareGroupClient{s.shareGroupSocket(key), name}
}

func (s *server) shareGroupSocket(key string) *socket {
	if s.secure {
		return s.dialAs(key)
	}
	return s.dial()
}

// beat sends a heartbeat of the member "m". Without topics, it leaves them unchanged.
func (g *shareGroupClient) beat(epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	g.tb.Helper()
	r := &kmsg.ShareGroupHeartbeatRequest{GroupID: g.name, MemberID: "m", MemberEpoch: epoch, SubscribedTopicNames: topics}
	return g.call(1, r).(*kmsg.ShareGroupHeartbeatResponse)
}

// awaitPartitions sends heartbeats until the member has n partitions in all.
func (g *shareGroupClient) awaitPartitions(n int) {
	g.tb.Helper()
	eventually(g.tb, fmt.Sprint("the member has ", n, " partitions"), func() bool {
		r, got := g.beat(1), 0
		if r.ErrorCode != 0 {
			g.tb.Fatalf("heartbeat: %v: %s", kerr.ErrorForCode(r.ErrorCode), *r.ErrorMessage)
		}
		for _, t := range r.Assignment.TopicPartitions {
			got += len(t.Partitions)
		}
		return got == n
	})
}

// join returns once the member has n partitions.
func (g *shareGroupClient) join(n int, topics ...string) {
	g.tb.Helper()
	expectCode(g.tb, "join", g.beat(0, topics...).ErrorCode, nil)
	g.awaitPartitions(n)
}

func (g *shareGroupClient) leave() {
	g.tb.Helper()
	expectCode(g.tb, "leave", g.beat(-1).ErrorCode, nil)
}

// configure sets the configs that have the form NAME=VALUE, and deletes those that are only a name.
func (g *shareGroupClient) configure(configs string) (code int16, message string) {
	g.tb.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.name}
	for text := range strings.FieldsSeq(configs) {
		name, value, isSet := strings.Cut(text, "=")
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
		if !isSet {
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, config)
	}
	r := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	result := g.call(1, r).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]
	return result.ErrorCode, *cmp.Or(result.ErrorMessage, new(""))
}

func (g *shareGroupClient) expectConfigure(configs string, want *kerr.Error) string {
	g.tb.Helper()
	code, message := g.configure(configs)
	expectCode(g.tb, configs+": "+message, code, want)
	return message
}

// expectConfigs takes the configs that are set, in order of name.
func (g *shareGroupClient) expectConfigs(want string) {
	g.tb.Helper()
	described := g.describeResource(4, kmsg.ConfigResourceTypeGroupConfig, g.name)
	var got []string
	for _, c := range described.Configs {
		if c.Source == kmsg.ConfigSourceGroupConfig {
			got = append(got, c.Name+"="+*c.Value)
		}
	}
	if described.ErrorCode != 0 || len(described.Configs) == 0 || strings.Join(got, " ") != want {
		g.tb.Errorf("configs: got %q with code %d, want %q", got, described.ErrorCode, want)
	}
}

// expectOffsets takes TOPIC/PARTITION:START+LAG for all partitions.
func (g *shareGroupClient) expectOffsets(want string) {
	g.tb.Helper()
	r := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.name}}}
	described := g.call(1, r).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0]
	expectCode(g.tb, "describe offsets", described.ErrorCode, nil)
	var got []string
	for _, t := range described.Topics {
		for _, p := range t.Partitions {
			expectCode(g.tb, "describe "+t.Topic, p.ErrorCode, nil)
			got = append(got, fmt.Sprintf("%s/%d:%d+%d", t.Topic, p.Partition, p.StartOffset, p.Lag))
		}
	}
	if strings.Join(got, " ") != want {
		g.tb.Errorf("offsets of %s: got %q, want %q", g.name, got, want)
	}
}

// seek returns the error of the request, or else of the partition.
func (g *shareGroupClient) seek(topic string, partition int32, offset int64) int16 {
	g.tb.Helper()
	r := g.call(0, &kmsg.AlterShareGroupOffsetsRequest{GroupID: g.name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}}},
	}}).(*kmsg.AlterShareGroupOffsetsResponse)
	if r.ErrorCode != 0 {
		return r.ErrorCode
	}
	return r.Topics[0].Partitions[0].ErrorCode
}

// deleteOffsets returns the error of the request, or else of the topic.
func (g *shareGroupClient) deleteOffsets(topic string) int16 {
	g.tb.Helper()
	r := g.call(0, &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: g.name, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	}).(*kmsg.DeleteShareGroupOffsetsResponse)
	if r.ErrorCode != 0 {
		return r.ErrorCode
	}
	return r.Topics[0].ErrorCode
}

func (g *shareGroupClient) delete() int16 {
	g.tb.Helper()
	return g.call(2, &kmsg.DeleteGroupsRequest{Groups: []string{g.name}}).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode
}

func (g *shareGroupClient) describe() kmsg.ShareGroupDescribeResponseGroup {
	g.tb.Helper()
	return g.call(1, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{g.name}}).(*kmsg.ShareGroupDescribeResponse).Groups[0]
}

// expectListed takes NAME:TYPE:STATE for at most one group.
func (g *shareGroupClient) expectListed(want string, types ...string) {
	g.tb.Helper()
	got := ""
	for _, l := range g.call(5, &kmsg.ListGroupsRequest{TypesFilter: types}).(*kmsg.ListGroupsResponse).Groups {
		got += l.Group + ":" + l.GroupType + ":" + l.GroupState
	}
	if got != want {
		g.tb.Errorf("listed %q, want %q", got, want)
	}
}

// shareGroupQueue creates a queue with one shard, and pushes a message for each key.
func (s *server) shareGroupQueue(name string, keys ...string) *client.Queue {
	s.tb.Helper()
	_, err := s.control.CreateQueue(within(s.tb), s.context.Tenant, s.context.Namespace, control.QueueSpec{Name: name, Shards: new(1)})
	must(s.tb, err)
	q := s.connect().Queue(name)
	for _, key := range keys {
		_, err := q.Push(within(s.tb), client.Record{Key: []byte(key), Value: []byte(key)})
		must(s.tb, err)
	}
	return q
}

// shareGroupSettings returns the settings of a queue group, or nil if it does not exist.
func shareGroupSettings(tb testing.TB, g *client.Group) *client.GroupConfig {
	tb.Helper()
	info, err := g.Info(within(tb))
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	must(tb, err)
	return &info.Config
}
