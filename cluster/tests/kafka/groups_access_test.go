// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestOnlyManagersResetAndDeleteGroups(t *testing.T) {
	simulate(t, testOnlyManagersResetAndDeleteGroups)
}

func testOnlyManagersResetAndDeleteGroups(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("t", 1)
	owner := s.group("g")
	expectCode(t, "commit", owner.commit("t", 0, 9), nil)
	s.shareGroup("share").expectConfigure(shareGroupEarliest, nil)

	reset := control.KafkaReset{To: "earliest"}
	for name, refusal := range map[string]struct {
		grants      []token.Grant
		offsetsCode *kerr.Error
	}{
		"reader":    {[]token.Grant{grant("*", token.Subscribe)}, kerr.GroupAuthorizationFailed},
		"worker":    {[]token.Grant{grant("*", token.Subscribe), grant("other", token.Consume)}, kerr.GroupAuthorizationFailed},
		"neighbour": {[]token.Grant{grant("*", token.Subscribe), grant("other", token.Manage)}, kerr.TopicAuthorizationFailed},
	} {
		key := s.newKey(name, refusal.grants...)
		g, rest := s.groupAs(key, "g"), s.controlAs(key)
		_, err := resetGroup(t, rest, "g", reset)
		expectError(t, name+" resets", err, code.PermissionDenied)
		expectCode(t, name+" deletes an offset", g.deleteOffset("t"), refusal.offsetsCode)
		expectCode(t, name+" deletes the group", g.delete(), kerr.GroupAuthorizationFailed)
		expectError(t, name+" deletes the group over REST", deleteGroup(t, rest, "g"), code.PermissionDenied)
		expectError(t, name+" deletes the share group over REST", deleteGroup(t, rest, "share"), code.PermissionDenied)
	}
	owner.expectOffsets("t/0:9")

	key := s.newKey("manager", grant("t", token.Manage))
	_, err := resetGroup(t, s.controlAs(key), "g", reset)
	must(t, err)
	manager := s.groupAs(key, "g")
	expectCode(t, "the manager deletes an offset", manager.deleteOffset("t"), nil)
	expectCode(t, "commit", owner.commit("t", 0, 9), nil)
	expectCode(t, "the manager deletes the group", manager.delete(), nil)
}

func TestMembersAreShownOnlyWithGrantsOnTheirTopics(t *testing.T) {
	simulate(t, testMembersAreShownOnlyWithGrantsOnTheirTopics)
}

func testMembersAreShownOnlyWithGrantsOnTheirTopics(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.shareGroupQueue("t", "a")
	s.shareGroupQueue("other", "a")
	classic := s.group("classic")
	classic.join("t")
	expectCode(t, "commit", classic.commit("t", 0, 0), nil)
	expectCode(t, "join", s.group("modern").joinConsumers("m", nil).ErrorCode, nil)
	s.shareGroup("share").join(1, "t")

	for topic, want := range map[string]int{"t": 1, "other": 0} {
		key := s.newKey(topic, grant(topic, token.Subscribe, token.Consume))
		shown := map[string]int{
			"DescribeGroups of classic": len(s.groupAs(key, "classic").describe().Members),
			"DescribeGroups of modern":  len(s.groupAs(key, "modern").describe().Members),
			"ConsumerGroupDescribe":     len(s.groupAs(key, "modern").describeConsumers().Members),
			"ShareGroupDescribe":        len(s.shareGroupAs(key, "share").describe().Members),
		}
		rest := s.controlAs(key)
		listed, _, err := rest.KafkaGroups(within(t), "default", "default")
		if must(t, err); len(listed) != 3*want {
			t.Fatalf("listed %+v", listed)
		}
		for _, g := range listed {
			one, err := rest.KafkaGroup(within(t), "default", "default", g.Name)
			must(t, err)
			shown["the listing of "+g.Name], shown["the route of "+g.Name] = len(g.Members), len(one.Members)
		}
		if want == 0 {
			for _, name := range []string{"classic", "modern", "share"} {
				_, err := rest.KafkaGroup(within(t), "default", "default", name)
				expectError(t, "get "+name+" without a grant on its topic", err, code.NotFound)
			}
		}
		for path, got := range shown {
			if got != want {
				t.Errorf("with grants on %s, %s shows %d members, want %d", topic, path, got, want)
			}
		}
	}
}
