// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/await"
)

// eventually waits until cond holds.
var eventually = await.Poll{Every: 20 * time.Millisecond, Limit: patience}.True

// fill produces the values from to to-1, spread over the topic's partitions.
func (s *server) fill(topic string, from, to int) {
	s.tb.Helper()
	var records []*kgo.Record
	for i := from; i < to; i++ {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: fmt.Append(nil, i)})
	}
	c := s.franz(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer c.Close()
	must(s.tb, c.ProduceSync(within(s.tb), records...).FirstErr())
}

// groupClient sends single requests to a group's coordinator, and retries while that changes.
type groupClient struct {
	tb   testing.TB
	kgo  *kgo.Client
	name string
	// member and generation are sent with heartbeats and commits.
	member     string
	generation int32
	// assignment is what join assigns to the member.
	assignment []byte
}

func (s *server) group(name string, opts ...kgo.Opt) *groupClient {
	s.tb.Helper()
	return s.groupAs(s.context.APIKey, name, opts...)
}

func (s *server) groupAs(key, name string, opts ...kgo.Opt) *groupClient {
	s.tb.Helper()
	retry := []kgo.Opt{kgo.RetryTimeout(patience), kgo.RequestRetries(10_000), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond })}
	return &groupClient{tb: s.tb, kgo: s.franzAs(defaultUser, key, append(retry, opts...)...), name: name, generation: -1}
}

// ask repeats a request until a broker responds to it. franz-go reports a dead coordinator's refused
// connection to the caller. For OffsetFetch, DescribeGroups and DeleteGroups, it also reports any
// failure to find the coordinator, such as a timeout or a running election.
func ask[R kmsg.Response](g *groupClient, r kmsg.Request) R {
	g.tb.Helper()
	var response kmsg.Response
	eventually(g.tb, "a broker responds", func() bool {
		var err error
		if response, err = g.kgo.Request(within(g.tb), r); err == nil {
			return true
		}
		if refusal, ok := errors.AsType[*kerr.Error](err); ok && !refusal.Retriable {
			g.tb.Fatal(err)
		}
		g.tb.Logf("%s: %v", kmsg.NameForKey(r.Key()), err)
		return false
	})
	return response.(R)
}

// join makes the client the only member, with a session that does not end during a test.
func (g *groupClient) join(topics ...string) {
	g.tb.Helper()
	metadata := (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
	r := &kmsg.JoinGroupRequest{
		Group: g.name, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: metadata}},
	}
	// A coordinator that changes before the sync forgets the join.
	eventually(g.tb, "the client has joined", func() bool {
		joined := ask[*kmsg.JoinGroupResponse](g, r)
		if r.MemberID = joined.MemberID; joined.ErrorCode == kerr.UnknownMemberID.Code {
			r.MemberID = ""
		}
		g.member, g.generation = joined.MemberID, joined.Generation
		sync := &kmsg.SyncGroupRequest{Group: g.name, MemberID: g.member, Generation: g.generation, GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: g.member, MemberAssignment: g.assignment},
		}}
		return joined.ErrorCode == 0 && ask[*kmsg.SyncGroupResponse](g, sync).ErrorCode == 0
	})
}

func (g *groupClient) heartbeatRequest() *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{Group: g.name, MemberID: g.member, Generation: g.generation}
}

func (g *groupClient) commitRequest(topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Group: g.name, MemberID: g.member, Generation: g.generation, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}},
	}}
}

func (g *groupClient) commit(topic string, partition int32, offset int64) int16 {
	g.tb.Helper()
	return ask[*kmsg.OffsetCommitResponse](g, g.commitRequest(topic, partition, offset)).Topics[0].Partitions[0].ErrorCode
}

// offsets returns all committed offsets by "TOPIC/PARTITION".
func (g *groupClient) offsets() map[string]int64 {
	g.tb.Helper()
	r, all := ask[*kmsg.OffsetFetchResponse](g, &kmsg.OffsetFetchRequest{Group: g.name}), map[string]int64{}
	must(g.tb, kerr.ErrorForCode(r.ErrorCode))
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			all[fmt.Sprint(t.Topic, "/", p.Partition)] = p.Offset
		}
	}
	return all
}

func (g *groupClient) expectOffsets(want string) {
	g.tb.Helper()
	if got := fmt.Sprint(g.offsets()); got != "map["+want+"]" {
		g.tb.Errorf("offsets of %s: got %s, want %s", g.name, got, want)
	}
}

func (g *groupClient) describe() kmsg.DescribeGroupsResponseGroup {
	g.tb.Helper()
	return ask[*kmsg.DescribeGroupsResponse](g, &kmsg.DescribeGroupsRequest{Groups: []string{g.name}}).Groups[0]
}

func (g *groupClient) delete() int16 {
	g.tb.Helper()
	return ask[*kmsg.DeleteGroupsResponse](g, &kmsg.DeleteGroupsRequest{Groups: []string{g.name}}).Groups[0].ErrorCode
}
