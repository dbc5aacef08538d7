// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func (g *groupClient) list(states ...string) (names []string) {
	g.tb.Helper()
	r := ask[*kmsg.ListGroupsResponse](g, &kmsg.ListGroupsRequest{StatesFilter: states})
	must(g.tb, kerr.ErrorForCode(r.ErrorCode))
	for _, listed := range r.Groups {
		names = append(names, listed.Group+":"+listed.GroupState)
	}
	slices.Sort(names)
	return names
}

func (g *groupClient) deleteOffset(topic string) int16 {
	g.tb.Helper()
	r := ask[*kmsg.OffsetDeleteResponse](g, &kmsg.OffsetDeleteRequest{Group: g.name, Topics: []kmsg.OffsetDeleteRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}},
	}})
	if r.ErrorCode != 0 {
		return r.ErrorCode
	}
	return r.Topics[0].Partitions[0].ErrorCode
}

func (g *groupClient) fetchRequest(topic string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Group: g.name, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
}

func TestGroupsAreListedDescribedAndDeleted(t *testing.T) {
	simulate(t, testGroupsAreListedDescribedAndDeleted)
}

func testGroupsAreListedDescribedAndDeleted(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.createTopic("Old", 1)
	g, idle := s.group("a/b ü"), s.group("a")
	if names := g.list(); names != nil || g.describe().State != "Dead" {
		t.Errorf("before the first group: %v, %+v", names, g.describe())
	}
	expectCode(t, "delete a missing group", g.delete(), kerr.GroupIDNotFound)
	g.join("t")
	for _, topic := range []string{"t", "Old"} {
		expectCode(t, "commit", g.commit(topic, 0, 4), nil)
	}
	expectCode(t, "commit", idle.commit("t", 0, 1), nil)
	s.node.Restart()

	expectCode(t, "heartbeat after a restart", ask[*kmsg.HeartbeatResponse](g, g.heartbeatRequest()).ErrorCode, nil)
	if got := fmt.Sprint(g.list(), g.list("empty")); got != "[a/b ü:Stable a:Empty] [a:Empty]" {
		t.Errorf("listed %s", got)
	}
	if d := g.describe(); d.Protocol != "range" || len(d.Members) != 1 || d.Members[0].ClientID != "kgo" || d.Members[0].ClientHost != "/127.0.0.1" {
		t.Errorf("described %+v", d)
	}
	expectCode(t, "delete a group with members", g.delete(), kerr.NonEmptyGroup)
	expectCode(t, "delete a subscribed offset", g.deleteOffset("t"), kerr.GroupSubscribedToTopic)
	g.expectOffsets("Old/0:4 t/0:4")
	expectCode(t, "delete another offset", g.deleteOffset("Old"), nil)
	g.expectOffsets("t/0:4")
	expectCode(t, "leave", s.dial().call(0, &kmsg.LeaveGroupRequest{Group: g.name, MemberID: g.member}).(*kmsg.LeaveGroupResponse).ErrorCode, nil)
	expectCode(t, "delete", g.delete(), nil)
	g.expectOffsets("")

	idle.expectOffsets("t/0:1")
	must(t, s.control.Logs(control.PresetStream).Delete(within(t), "default", "default", "t", 0))
	s.createTopic("t", 1)
	idle.expectOffsets("") // they belong to the deleted topic
}

func TestInvalidCommitsAreRefusedAndOldVersionsWork(t *testing.T) {
	simulate(t, testInvalidCommitsAreRefusedAndOldVersionsWork)
}

func testInvalidCommitsAreRefusedAndOldVersionsWork(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	g, c := s.group("g"), s.dial()
	commit := func(r *kmsg.OffsetCommitRequest) int16 {
		return c.call(2, r).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	}
	fetch := func() kmsg.OffsetFetchResponseTopicPartition {
		return c.call(1, g.fetchRequest("t")).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	}
	expectCode(t, "offsets before the cache exists", fetch().ErrorCode, kerr.NotCoordinator)
	if g.expectOffsets(""); fetch().Offset != -1 {
		t.Errorf("before the first commit: %+v", fetch())
	}
	expectCode(t, "missing topic", commit(g.commitRequest("none", 0, 1)), kerr.UnknownTopicOrPartition)
	expectCode(t, "missing partition", commit(g.commitRequest("t", 1, 1)), kerr.UnknownTopicOrPartition)
	r := g.commitRequest("t", 0, 3)
	r.Topics[0].Partitions[0].Metadata = new(strings.Repeat("x", 4097))
	expectCode(t, "long metadata", commit(r), kerr.OffsetMetadataTooLarge)
	r.Topics[0].Partitions[0].Metadata = new("note")
	if expectCode(t, "commit", commit(r), nil); fetch().Offset != 3 || *fetch().Metadata != "note" {
		t.Errorf("after the commit: %+v", fetch())
	}
	for _, r.Group = range []string{"", "\xff", strings.Repeat("x", 256)} {
		expectCode(t, "invalid name", commit(r), kerr.InvalidGroupID)
	}
	r.Group = strings.Repeat("/", 255)
	eventually(t, "the longest name is accepted", func() bool { return commit(r) == 0 })
}

func TestGroupsFollowGrantsAndNamespaces(t *testing.T) {
	simulate(t, testGroupsFollowGrantsAndNamespaces)
}

func testGroupsFollowGrantsAndNamespaces(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("mine", 1)
	s.createTopic("secret", 1)
	owner := s.group("g")
	expectCode(t, "commit", owner.commit("secret", 0, 9), nil)

	reader := s.groupAs(s.newKey("reader", grant("mine", token.Subscribe)), "g")
	expectCode(t, "commit", reader.commit("mine", 0, 1), nil)
	reader.expectOffsets("mine/0:1")
	for _, topic := range []string{"secret", "missing"} {
		expectCode(t, "commit in "+topic, reader.commit(topic, 0, 1), kerr.TopicAuthorizationFailed)
		expectCode(t, "delete in "+topic, reader.deleteOffset(topic), kerr.GroupAuthorizationFailed)
		p := ask[*kmsg.OffsetFetchResponse](reader, reader.fetchRequest(topic)).Topics[0].Partitions[0]
		if expectCode(t, "fetch in "+topic, p.ErrorCode, kerr.TopicAuthorizationFailed); p.Offset != -1 {
			t.Errorf("the offset in %s is revealed", topic)
		}
	}
	expectCode(t, "delete the group", reader.delete(), kerr.GroupAuthorizationFailed)

	limited := grant("mine", token.Subscribe)
	limited.Keys = []string{"a/#"}
	for name, g := range map[string]token.Grant{"producer": grant("*", token.Publish), "device": limited} {
		c := s.dial()
		expectCode(t, name, c.login(defaultUser, s.newKey(name, g)), nil)
		expectCode(t, name, c.call(2, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse).ErrorCode, kerr.GroupAuthorizationFailed)
		expectCode(t, name, c.call(5, &kmsg.JoinGroupRequest{Group: "g"}).(*kmsg.JoinGroupResponse).ErrorCode, kerr.GroupAuthorizationFailed)
		if listed := c.call(4, &kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).Groups; len(listed) > 0 {
			t.Errorf("%s lists %v", name, listed)
		}
	}

	for _, user := range []string{"default/default2", "acme/default"} {
		other := &groupClient{tb: t, kgo: s.franzAs(user, s.context.APIKey), name: "g"}
		if other.expectOffsets(""); other.list() != nil {
			t.Errorf("%s lists %v", user, other.list())
		}
	}
	owner.expectOffsets("mine/0:1 secret/0:9")
}

func TestNoKeyReachesTheCacheOfGroups(t *testing.T) {
	simulate(t, testNoKeyReachesTheCacheOfGroups)
}

func testNoKeyReachesTheCacheOfGroups(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.group("g").join("t")
	if _, err := s.connect().Info(within(t), control.KafkaGroupsLog); !errors.Is(err, code.NotFound) {
		t.Errorf("lookup by the owner: %v", err)
	}
	tenant, namespace, name, err := control.SplitName(control.KafkaGroupsLog, "", "")
	must(t, err)
	if err := s.control.Logs(control.PresetCache).Delete(within(t), tenant, namespace, name, 0); !errors.Is(err, code.BadRequest) {
		t.Errorf("delete: %v", err)
	}
	named := token.Grant{Actions: []token.Action{token.Read}, Resource: control.KafkaGroupsLog}
	if _, err := s.control.Tenancy().Keys("default").Create(within(t), control.APIKeySpec{Name: "k", Grants: []token.Grant{named}}); !errors.Is(err, code.BadRequest) {
		t.Errorf("a key for the cache: %v", err)
	}
	cfg := s.context.Client()
	cfg.APIKey = s.newKey("manager", grant("*", token.Manage))
	cfg.Dial = s.dialContext
	manager, err := control.NewClient(cfg)
	must(t, err)
	defer manager.Close()
	if _, err := manager.Shards(within(t), tenant, namespace, name); !errors.Is(err, code.PermissionDenied) {
		t.Errorf("shards, for a key that is no operator's: %v", err)
	}
}
