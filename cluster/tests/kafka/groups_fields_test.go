// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"math"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"margay.dev/cluster/local"
)

// dialCoordinator connects to a single node once it coordinates groups.
func (s *server) dialCoordinator() *socket {
	s.tb.Helper()
	s.group("first").expectOffsets("")
	eventually(s.tb, "all shards have a coordinator", func() bool {
		c := s.dial()
		defer c.Close()
		return c.call(4, &kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).ErrorCode == 0
	})
	return s.dial()
}

func TestGroupRequestsHaveEveryVersionOfKafka36(t *testing.T) {
	simulate(t, testGroupRequestsHaveEveryVersionOfKafka36)
}

func testGroupRequestsHaveEveryVersionOfKafka36(t *testing.T) {
	served := map[kmsg.Key]kmsg.ApiVersionsResponseApiKey{}
	for _, k := range startNode(t, local.KafkaDev).dial().call(0, &kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		served[kmsg.Key(k.ApiKey)] = k
	}
	for _, key := range []kmsg.Key{
		kmsg.FindCoordinator, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.OffsetCommit,
		kmsg.OffsetFetch, kmsg.OffsetDelete, kmsg.DescribeGroups, kmsg.ListGroups, kmsg.DeleteGroups,
	} {
		want, _ := kversion.V3_6_0().LookupMaxKeyVersion(key.Int16())
		if got, ok := served[key]; !ok || got.MinVersion != 0 || got.MaxVersion < want {
			t.Errorf("%s has versions %d to %d, want 0 to %d", key.Name(), got.MinVersion, got.MaxVersion, want)
		}
	}
}

func TestRestartedStaticLeaderSkipsTheAssignment(t *testing.T) {
	simulate(t, testRestartedStaticLeaderSkipsTheAssignment)
}

func testRestartedStaticLeaderSkipsTheAssignment(t *testing.T) {
	c := startNode(t, local.KafkaDev).dialCoordinator()
	join := func(version int16) *kmsg.JoinGroupResponse {
		r := c.call(version, &kmsg.JoinGroupRequest{
			Group: "g", InstanceID: new("one"), SessionTimeoutMillis: 600_000, ProtocolType: "consumer", Reason: new("started"),
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}).(*kmsg.JoinGroupResponse)
		expectCode(t, "join", r.ErrorCode, nil)
		return r
	}
	first := join(9)
	synced := c.call(5, &kmsg.SyncGroupRequest{Group: "g", MemberID: first.MemberID, Generation: first.Generation}).(*kmsg.SyncGroupResponse)
	if expectCode(t, "sync", synced.ErrorCode, nil); first.SkipAssignment {
		t.Error("the first leader is told not to assign")
	}
	if r := join(9); !r.SkipAssignment || r.LeaderID != r.MemberID || len(r.Members) != 1 || r.Generation != first.Generation {
		t.Errorf("version 9: %+v", r)
	}
	if r := join(8); r.LeaderID == r.MemberID || len(r.Members) != 0 || r.Generation != first.Generation {
		t.Errorf("version 8: %+v", r)
	}
	leave := &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("one"), Reason: new("done")}}}
	expectCode(t, "leave", c.call(5, leave).(*kmsg.LeaveGroupResponse).Members[0].ErrorCode, nil)
}

func TestCommitsKeepTheirLeaderEpochInEveryVersionThatHasOne(t *testing.T) {
	simulate(t, testCommitsKeepTheirLeaderEpochInEveryVersionThatHasOne)
}

func testCommitsKeepTheirLeaderEpochInEveryVersionThatHasOne(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", partitions)
	g, c := s.group("g"), s.dialCoordinator()
	fetch := func(version int16) kmsg.OffsetFetchResponseTopicPartition {
		r := g.fetchRequest("t")
		r.RequireStable = true
		return c.call(version, r).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	}
	metadata := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}
	var epoch int32
	eventually(t, "the partition has an epoch", func() bool {
		epoch = c.call(9, metadata).(*kmsg.MetadataResponse).Topics[0].Partitions[0].LeaderEpoch
		return epoch > 0
	})
	commit := func(version int16) int16 {
		r := g.commitRequest("t", 0, int64(version))
		r.Topics[0].Partitions[0].LeaderEpoch = epoch
		return c.call(version, r).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}
	for version := int16(1); version <= 8; version++ {
		expectCode(t, "commit", commit(version), nil)
		want := int32(-1)
		if version >= 6 {
			want = epoch
		}
		if p := fetch(7); p.Offset != int64(version) || p.LeaderEpoch != want {
			t.Errorf("after a commit of version %d: %+v", version, p)
		}
	}
	epoch += 1000 // a client that believed it would ignore the real leader
	if expectCode(t, "commit", commit(8), nil); fetch(7).LeaderEpoch != -1 {
		t.Errorf("after a commit with a future epoch: %+v", fetch(7))
	}
	epoch = 2 // as in offsets that were copied from Kafka
	if expectCode(t, "commit", commit(8), nil); fetch(7).LeaderEpoch != epoch {
		t.Errorf("after a commit with another system's epoch: %+v", fetch(7))
	}
	s.fill("t", 0, 10*partitions)
	if end := c.epochEnd(epoch, -1); end.LeaderEpoch != epoch || end.EndOffset != 10 {
		t.Errorf("a consumer that checks that epoch sees a truncation: %+v", end)
	}
	expectCode(t, "commit to ZooKeeper", commit(0), kerr.UnsupportedVersion)
	expectCode(t, "fetch from ZooKeeper", fetch(0).ErrorCode, kerr.UnsupportedVersion)
	expectCode(t, "delete the offset of a missing topic", g.deleteOffset("none"), kerr.UnknownTopicOrPartition)
}

func TestDescribedGroupsHaveAuthorizedOperationsOnRequest(t *testing.T) {
	simulate(t, testDescribedGroupsHaveAuthorizedOperationsOnRequest)
}

func testDescribedGroupsHaveAuthorizedOperationsOnRequest(t *testing.T) {
	c := startNode(t, local.KafkaDev).dialCoordinator()
	for asked, want := range map[bool]int32{false: math.MinInt32, true: 1<<3 | 1<<6 | 1<<8} { // read, delete, describe
		r := c.call(5, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}, IncludeAuthorizedOperations: asked}).(*kmsg.DescribeGroupsResponse)
		if got := r.Groups[0].AuthorizedOperations; got != want {
			t.Errorf("asked %t: got %#x, want %#x", asked, got, want)
		}
	}
}

// commitForAll creates the groups, each with offset 1 in partition 0 of the topic.
func (s *server) commitForAll(groups []string, topic string) {
	s.tb.Helper()
	const connections = 32
	var running sync.WaitGroup
	defer running.Wait()
	for first := range connections {
		c := s.dial()
		running.Go(func() {
			for i := first; i < len(groups); i += connections {
				g := groupClient{name: groups[i], generation: -1}
				expectCode(s.tb, "commit", c.call(8, g.commitRequest(topic, 0, 1)).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode, nil)
			}
		})
	}
}

func TestOneRequestNamesAllGroupsOfATenant(t *testing.T) {
	simulate(t, testOneRequestNamesAllGroupsOfATenant)
}

func testOneRequestNamesAllGroupsOfATenant(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	const existing = 2000
	names, fetch := make([]string, 8000), &kmsg.OffsetFetchRequest{}
	for i := range names {
		names[i] = fmt.Sprintf("%0255d", i)
		fetch.Groups = append(fetch.Groups, kmsg.OffsetFetchRequestGroup{Group: names[i]})
	}
	c := s.dialCoordinator()
	s.commitForAll(names[:existing], "t")

	found := c.call(4, &kmsg.FindCoordinatorRequest{CoordinatorKeys: names}).(*kmsg.FindCoordinatorResponse).Coordinators
	described := c.call(5, &kmsg.DescribeGroupsRequest{Groups: names}).(*kmsg.DescribeGroupsResponse).Groups
	fetched := c.call(8, fetch).(*kmsg.OffsetFetchResponse).Groups
	deleted := c.call(2, &kmsg.DeleteGroupsRequest{Groups: names}).(*kmsg.DeleteGroupsResponse).Groups
	for i, name := range names {
		want := fmt.Sprint(name, 0, "Empty", 1, 0)
		if i >= existing {
			want = fmt.Sprint(name, 0, "Dead", 0, kerr.GroupIDNotFound.Code)
		}
		if got := fmt.Sprint(described[i].Group, found[i].ErrorCode, described[i].State, len(fetched[i].Topics), deleted[i].ErrorCode); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	}
}
