// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const shareGroupEarliest = "share.auto.offset.reset=earliest"

func TestShareGroupSkipsAStreamsHistoryButNotAQueuesBacklog(t *testing.T) {
	simulate(t, testShareGroupSkipsAStreamsHistoryButNotAQueuesBacklog)
}

func testShareGroupSkipsAStreamsHistoryButNotAQueuesBacklog(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", partitions)
	s.fill("t", 0, 4)
	q := s.shareGroupQueue("q", "a", "b")
	g := s.shareGroup("g")
	g.join(partitions+1, "t", "q")
	g.expectOffsets("q/0:0+2 t/0:2+0 t/1:1+0 t/2:1+0")
	got := shareGroupSettings(t, q.Group("g"))
	if got.AckWait != 30*time.Second || got.MaxAttempts != 5 || got.MaxDeadLetters != 100_000 || !slices.Equal(got.Backoff, []time.Duration{time.Millisecond}) {
		t.Errorf("the queue group has %+v", got)
	}

	// The group is older than an added partition, so it gets all of that.
	g.leave()
	expectCode(t, "grow", s.createPartitions(growRequest("t", partitions+1)), nil)
	s.writer("t")(partitions, "k", "v")
	g.join(partitions+2, "t", "q")
	g.expectOffsets("q/0:0+2 t/0:2+0 t/1:1+0 t/2:1+0 t/3:0+1")

	all := s.shareGroup("Not a name/of Margay")
	all.expectConfigure(shareGroupEarliest, nil)
	all.join(partitions+1, "t")
	all.expectOffsets("t/0:0+2 t/1:0+1 t/2:0+1 t/3:0+1")

	time.Sleep(2 * time.Second)
	recent := s.shareGroup("recent")
	recent.expectConfigure("share.auto.offset.reset=by_duration:PT1S", nil)
	recent.join(1, "q")
	recent.expectOffsets("q/0:2+0")
}

func TestShareGroupKeepsANativeGroupUntilAConfigIsSet(t *testing.T) {
	simulate(t, testShareGroupKeepsANativeGroupUntilAConfigIsSet)
}

func testShareGroupKeepsANativeGroupUntilAConfigIsSet(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	native := s.shareGroupQueue("q", "us", "eu").Group("g")
	settings := client.GroupConfig{AckWait: time.Minute, MaxAttempts: 3, OrderByKey: true, Filter: client.MatchKeys("eu")}
	must(t, native.Ensure(within(t), settings))
	expect := func(when string, ackWait time.Duration, attempts int) {
		t.Helper()
		if got := shareGroupSettings(t, native); got.AckWait != ackWait || got.MaxAttempts != attempts || !got.OrderByKey || got.Filter == nil {
			t.Errorf("%s: the queue group has %+v", when, got)
		}
	}
	g := s.shareGroup("g")
	g.expectConfigure("share.delivery.count.limit=7 share.auto.offset.reset=latest", nil)
	g.join(1, "q")
	expect("after the join", time.Minute, 7)
	g.expectOffsets("q/0:1+1")

	g.expectConfigure("share.record.lock.duration.ms=15000 share.delivery.count.limit", nil)
	expect("after a change", 15*time.Second, 5)
	g.expectConfigs("share.auto.offset.reset=latest share.record.lock.duration.ms=15000")

	must(t, native.Update(within(t), settings))
	g.join(1, "q")
	expect("after a native change", time.Minute, 3)
	g.expectConfigs("share.auto.offset.reset=latest share.delivery.count.limit=3 share.record.lock.duration.ms=60000")
	g.expectConfigure("share.record.lock.duration.ms=15000", nil)
	expect("after setting the same value", 15*time.Second, 3)

	s.shareGroupQueue("other")
	g.join(2, "q", "other") // the topics disagree on the limit
	g.expectConfigs("share.auto.offset.reset=latest share.record.lock.duration.ms=15000")
}

func TestShareGroupRefusalsChangeNothing(t *testing.T) {
	simulate(t, testShareGroupRefusalsChangeNothing)
}

func testShareGroupRefusalsChangeNothing(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1, "errors.deadletterqueue.group.enable", "true")
	g := s.shareGroup("g")
	if message := g.expectConfigure(shareGroupEarliest+" errors.deadletterqueue.topic.name=dead", kerr.InvalidConfig); !strings.Contains(message, "margay deadletter") {
		t.Errorf("the refusal lacks the remedy: %s", message)
	}
	g.expectConfigure("share.session.timeout.ms=50000", kerr.InvalidConfig)
	g.expectConfigure("share.auto.offset.reset", nil)
	g.expectConfigs("")
	expectCode(t, "a join without topics", g.beat(0).ErrorCode, kerr.InvalidRequest)
	expectCode(t, "an unknown member", g.beat(1).ErrorCode, kerr.NotCoordinator)
	expectCode(t, "an unknown epoch", g.beat(2, "t").ErrorCode, kerr.FencedMemberEpoch)
	g.leave()
	expectCode(t, "seek in no topic", g.seek("none", 0, 0), kerr.UnknownTopicOrPartition)
	expectCode(t, "seek in no partition", g.seek("t", 1, 0), kerr.UnknownTopicOrPartition)
	expectCode(t, "seek to no offset", g.seek("t", 0, -1), kerr.InvalidRequest)
	expectCode(t, "seek beyond the end", g.seek("t", 0, 1), kerr.OffsetOutOfRange)
	expectCode(t, "delete offsets", g.deleteOffsets("t"), kerr.GroupIDNotFound)
	expectCode(t, "describe", g.describe().ErrorCode, kerr.GroupIDNotFound)
	g.expectOffsets("")
	g.expectListed("")
	found := g.call(4, &kmsg.FindCoordinatorRequest{CoordinatorType: 2, CoordinatorKeys: []string{"g"}}).(*kmsg.FindCoordinatorResponse)
	expectCode(t, "the share coordinator", found.Coordinators[0].ErrorCode, kerr.InvalidRequest)

	consumers := s.group("g")
	expectCode(t, "commit", consumers.commit("t", 0, 0), nil)
	expectCode(t, "a consumer group's name", g.beat(0, "t").ErrorCode, kerr.InconsistentGroupProtocol)
	g.expectConfigure(shareGroupEarliest, kerr.InconsistentGroupProtocol)
	expectCode(t, "seek in a consumer group", g.seek("t", 0, 0), kerr.GroupIDNotFound)

	expectCode(t, "delete", consumers.delete(), nil)
	g.join(1, "t")
	expectCode(t, "a commit in a share group", consumers.commit("t", 0, 0), kerr.GroupIDNotFound)
	if got := consumers.describe().State; got != "Dead" {
		t.Errorf("DescribeGroups shows the share group as %s", got)
	}
}

func TestShareGroupIsNotCreatedByARefusedSeek(t *testing.T) {
	simulate(t, testShareGroupIsNotCreatedByARefusedSeek)
}

func testShareGroupIsNotCreatedByARefusedSeek(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	q := s.shareGroupQueue("q", "a", "b")
	must(t, s.shareGroupQueue("native", "a").Group("g").Ensure(within(t), client.GroupConfig{}))
	for _, action := range []token.Action{token.Manage, token.Consume} {
		g := s.shareGroupAs(s.newKey("may-"+string(action), grant("*", action)), "g")
		expectCode(t, "seek without a queue group", g.seek("q", 0, 3), kerr.OffsetOutOfRange)
		if shareGroupSettings(t, q.Group("g")) != nil {
			t.Errorf("with %s, the seek has created the queue group", action)
		}
		expectCode(t, "seek in a native group", g.seek("native", 0, 2), kerr.OffsetOutOfRange)
		g.expectListed("")
	}

	g := s.shareGroupAs(s.newKey("worker", grant("*", token.Consume)), "g")
	expectCode(t, "seek to the end", g.seek("q", 0, 2), nil)
	expectCode(t, "seek a native group to the end", g.seek("native", 0, 1), nil)
	g.expectOffsets("native/0:1+0 q/0:2+0")
}

func TestShareGroupRequestsAreAdvertised(t *testing.T) {
	simulate(t, testShareGroupRequestsAreAdvertised)
}

func testShareGroupRequestsAreAdvertised(t *testing.T) {
	var got []string
	for _, k := range startNode(t, local.KafkaDev).dial().call(3, &kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys {
		if k.ApiKey >= kmsg.ShareGroupHeartbeat.Int16() {
			got = append(got, fmt.Sprintf("%d:%d-%d", k.ApiKey, k.MinVersion, k.MaxVersion))
		}
	}
	// The requests 83 to 87 are those of Kafka's share coordinator.
	if want := "76:1-1 77:1-1 78:1-2 79:1-2 90:0-1 91:0-0 92:0-0"; strings.Join(got, " ") != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestShareGroupChangesWaitForAllConsumers(t *testing.T) {
	simulate(t, testShareGroupChangesWaitForAllConsumers)
}

func testShareGroupChangesWaitForAllConsumers(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	a, b := s.shareGroupQueue("a", "1", "2", "3"), s.shareGroupQueue("b", "1")
	g := s.shareGroup("g")
	expectBusy := func(when string) {
		t.Helper()
		expectCode(t, "seek "+when, g.seek("b", 0, 1), kerr.NonEmptyGroup)
		expectCode(t, "delete offsets "+when, g.deleteOffsets("b"), kerr.NonEmptyGroup)
		expectCode(t, "delete "+when, g.delete(), kerr.NonEmptyGroup)
		g.expectOffsets("a/0:1+2 b/0:0+1")
	}
	expectCode(t, "seek in a new group", g.seek("a", 0, 1), nil)
	expectCode(t, "seek beyond the end", g.seek("a", 0, 4), kerr.OffsetOutOfRange)
	g.expectListed("g:share:Empty", "Share")
	g.join(2, "a", "b")
	g.expectListed("g:share:Stable")
	g.expectListed("", "classic", "consumer")
	if d := g.describe(); d.GroupState != "Stable" || len(d.Members) != 1 || len(d.Members[0].Assignment.TopicPartitions) != 2 {
		t.Errorf("described %+v", d)
	}
	expectBusy("with a member")
	g.leave()

	worker, err := b.Consume(within(t), "g")
	must(t, err)
	expectBusy("with a native consumer")
	worker.Close()

	expectCode(t, "delete offsets", g.deleteOffsets("b"), nil)
	expectCode(t, "delete them again", g.deleteOffsets("b"), kerr.UnknownTopicOrPartition)
	g.expectOffsets("a/0:1+2")
	s.createTopic("gone", 1)
	expectCode(t, "seek", g.seek("gone", 0, 0), nil)
	s.removeTopic("gone")
	expectCode(t, "delete", g.delete(), nil)
	g.expectListed("")
	if shareGroupSettings(t, a.Group("g")) != nil || shareGroupSettings(t, b.Group("g")) != nil {
		t.Error("a queue group remains")
	}
}

func TestShareGroupCreatesADeletedQueueGroupOnlyForAJoin(t *testing.T) {
	simulate(t, testShareGroupCreatesADeletedQueueGroupOnlyForAJoin)
}

func testShareGroupCreatesADeletedQueueGroupOnlyForAJoin(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	native := s.shareGroupQueue("q", "a").Group("g")
	g := s.shareGroup("g")
	g.join(1, "q", "later")
	must(t, native.Delete(within(t)))
	s.createTopic("later", 1)
	g.awaitPartitions(2)
	g.expectOffsets("later/0:0+0 q/0:-1+-1")
	g.join(2, "q", "later")
	eventually(t, "the queue group exists", func() bool { return shareGroupSettings(t, native) != nil })
	g.expectOffsets("later/0:0+0 q/0:0+1")
}

func TestShareGroupReportsTheDeadLetterLimit(t *testing.T) {
	simulate(t, testShareGroupReportsTheDeadLetterLimit)
}

func testShareGroupReportsTheDeadLetterLimit(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	q := s.shareGroupQueue("q", "poison")
	must(t, q.Group("g").Ensure(within(t), client.GroupConfig{MaxDeadLetters: 1}))
	c := s.franz(kgo.ShareGroup("g"), kgo.ConsumeTopics("q"))
	poll(t, c, 1)[0].Ack(kgo.AckReject)
	must(t, c.FlushAcks(within(t)))
	_, err := q.Push(within(t), client.Record{Value: []byte("next")})
	must(t, err)
	if f := c.PollFetches(within(t)); !errors.Is(f.Err(), kerr.UnknownServerError) || f.NumRecords() > 0 {
		t.Fatalf("at the limit: got %d records and %v", f.NumRecords(), f.Err())
	}

	_, err = q.Group("g").DiscardAll(within(t))
	must(t, err)
	ctx := within(t)
	var records []*kgo.Record
	for len(records) == 0 && ctx.Err() == nil { // a response with the error may be on its way
		records = c.PollFetches(ctx).Records()
	}
	if len(records) != 1 || string(records[0].Value) != "next" {
		t.Errorf("after the discard: got %v", records)
	}
}

func TestShareGroupNeedsConsumeOnEachTopic(t *testing.T) {
	simulate(t, testShareGroupNeedsConsumeOnEachTopic)
}

func testShareGroupNeedsConsumeOnEachTopic(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.shareGroupQueue("mine", "a")
	s.shareGroupQueue("other", "a")
	someKeys := grant("*", token.Consume)
	someKeys.Keys = []string{"a"}
	owner := s.shareGroup("g")
	owner.join(2, "mine", "other")
	owner.leave()
	for name, granted := range map[string]token.Grant{"subscriber": grant("*", token.Subscribe), "device": someKeys} {
		g := s.shareGroupAs(s.newKey(name, granted, grant("mine", token.Publish)), "g")
		expectCode(t, name+" joins", g.beat(0, "mine").ErrorCode, kerr.GroupAuthorizationFailed)
		expectCode(t, name+" seeks", g.seek("mine", 0, 1), kerr.GroupAuthorizationFailed)
		expectCode(t, name+" deletes", g.delete(), kerr.GroupAuthorizationFailed)
		expectCode(t, name+" describes", g.describe().ErrorCode, kerr.GroupAuthorizationFailed)
		g.expectConfigure(shareGroupEarliest, kerr.GroupAuthorizationFailed)
		g.expectListed("")
	}

	// This key may also consume some keys of the other topic.
	worker := s.shareGroupAs(s.newKey("worker", grant("mine", token.Consume), someKeys), "g")
	found := worker.call(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse)
	expectCode(t, "FindCoordinator", found.ErrorCode, nil)
	expectCode(t, "join both", worker.beat(0, "mine", "other").ErrorCode, kerr.TopicAuthorizationFailed)
	expectCode(t, "seek the other", worker.seek("other", 0, 1), kerr.TopicAuthorizationFailed)
	expectCode(t, "delete the other's offsets", worker.deleteOffsets("other"), kerr.TopicAuthorizationFailed)
	expectCode(t, "delete", worker.delete(), kerr.GroupAuthorizationFailed)
	worker.expectConfigure("share.delivery.count.limit=1", kerr.GroupAuthorizationFailed)
	worker.expectOffsets("mine/0:0+1")
	worker.expectListed("g:share:Empty")
	worker.join(1, "mine")
	worker.leave()
	owner.expectOffsets("mine/0:0+1 other/0:0+1")
	acls := worker.call(3, &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeTopic, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAny,
	}).(*kmsg.DescribeACLsResponse).Resources
	if len(acls) != 1 || acls[0].ResourceName != "mine" {
		t.Errorf("the worker may read %+v", acls)
	}

	manager := s.shareGroupAs(s.newKey("manager", grant("*", token.Manage)), "g")
	expectCode(t, "the manager joins", manager.beat(0, "mine").ErrorCode, kerr.GroupAuthorizationFailed)
	manager.expectConfigure("share.delivery.count.limit=1", nil)
	expectCode(t, "the manager seeks", manager.seek("other", 0, 1), nil)
	expectCode(t, "the manager deletes", manager.delete(), nil)
}

func TestShareGroupConfigsOfOneKeyDoNotDecideForAnother(t *testing.T) {
	simulate(t, testShareGroupConfigsOfOneKeyDoNotDecideForAnother)
}

func testShareGroupConfigsOfOneKeyDoNotDecideForAnother(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	orders := s.shareGroupQueue("orders", "a")
	s.shareGroupQueue("other", "a")
	someKeys := grant("*", token.Consume)
	someKeys.Keys = []string{"a"}
	appKey := s.newKey("app", grant("ord*", token.Consume))
	otherKey := s.newKey("other", grant("other", token.Consume), grant("orders", token.Subscribe), someKeys)

	app, other := s.shareGroupAs(appKey, "first"), s.shareGroupAs(otherKey, "first")
	other.expectConfigure("share.auto.offset.reset=latest", nil)
	eventually(t, "the join is refused", func() bool { return app.beat(0, "orders").ErrorCode == kerr.GroupAuthorizationFailed.Code })
	app.leave()
	expectCode(t, "seek", app.seek("orders", 0, 0), kerr.GroupAuthorizationFailed)
	if shareGroupSettings(t, orders.Group("first")) != nil {
		t.Error("the queue group exists")
	}
	other.join(1, "other")

	app, other = s.shareGroupAs(appKey, "second"), s.shareGroupAs(otherKey, "second")
	app.expectConfigure(shareGroupEarliest, nil)
	other.expectConfigure("share.auto.offset.reset=latest", kerr.GroupAuthorizationFailed)
	other.expectConfigure("share.auto.offset.reset", kerr.GroupAuthorizationFailed)
	expectCode(t, "delete", other.delete(), kerr.GroupAuthorizationFailed)
	app.join(1, "orders")
	app.expectOffsets("orders/0:0+1")
	app.leave()
	expectCode(t, "delete", app.delete(), nil)
}

func TestShareGroupIsShownToOperators(t *testing.T) { simulate(t, testShareGroupIsShownToOperators) }

func testShareGroupIsShownToOperators(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	q := s.shareGroupQueue("q", "a", "b")
	g := s.shareGroup("Billing")
	g.join(1, "q")
	shown, err := s.control.KafkaGroup(within(t), "default", "default", "Billing")
	must(t, err)
	if shown.Protocol != control.KafkaProtocolShare || shown.State != control.KafkaGroupStable || len(shown.Members) != 1 || shown.Lag != 2 || shown.LagIsLowerBound {
		t.Errorf("got %+v", shown)
	}
	reader := s.controlAs(s.newKey("reader", grant("*", token.Subscribe)))
	if hidden, err := reader.KafkaGroup(within(t), "default", "default", "Billing"); err != nil || len(hidden.Offsets) > 0 {
		t.Errorf("a subscriber sees %+v, %v", hidden.Offsets, err)
	}

	g.leave()
	_, reset := s.control.ResetKafkaGroup(within(t), "default", "default", "Billing", control.KafkaReset{To: "latest", Log: "q"})
	deleted := s.control.DeleteKafkaGroup(within(t), "default", "default", "Billing")
	if !strings.Contains(fmt.Sprint(reset), "group seek LOG "+shown.QueueGroup) || !errors.Is(deleted, code.Conflict) {
		t.Errorf("reset: %v; delete: %v", reset, deleted)
	}
	g.expectOffsets("q/0:0+2")
	must(t, q.Group(shown.QueueGroup).Delete(within(t)))
	must(t, s.control.DeleteKafkaGroup(within(t), "default", "default", "Billing"))
	g.expectListed("")
}

func TestShareGroupShowsThatItsQueueGroupIsMissing(t *testing.T) {
	simulate(t, testShareGroupShowsThatItsQueueGroupIsMissing)
}

func testShareGroupShowsThatItsQueueGroupIsMissing(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	q := s.shareGroupQueue("q", "a", "b")
	s.shareGroupQueue("intact", "a")
	g := s.shareGroup("g")
	g.join(2, "q", "intact")
	must(t, q.Group("g").Delete(within(t)))
	shown, err := s.control.KafkaGroup(within(t), "default", "default", "g")
	must(t, err)
	if shown.Lag != 1 || !shown.LagIsLowerBound || shown.Uncommitted != 2 || len(shown.Offsets) != 2 || shown.Offsets[1].Offset != nil {
		t.Errorf("without the queue group: got %+v", shown)
	}

	g.join(2, "q", "intact")
	eventually(t, "the lag is exact again", func() bool {
		shown, err := s.control.KafkaGroup(within(t), "default", "default", "g")
		return err == nil && shown.Lag == 3 && !shown.LagIsLowerBound
	})
}

func TestCommandsNameTheMissingQueueGroupOfAShareGroup(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	q := s.shareGroupQueue("q", "a")
	s.shareGroup("g").join(1, "q")
	must(t, q.Group("g").Delete(within(t)))
	info := operator.Run(t, s.context, 0, "kafka-group", "info", "g")
	if !strings.Contains(info, "is missing a queue group, with 1 member and a lag of >=0") || !strings.Contains(info, "no records from q") {
		t.Errorf("info: %s", info)
	}
	if list := operator.Run(t, s.context, 0, "kafka-group", "list"); !strings.Contains(list, "missing a queue group (share)") {
		t.Errorf("list: %s", list)
	}
}

func TestShareGroupWithoutMembersShowsTheLagOfAddedPartitions(t *testing.T) {
	simulate(t, testShareGroupWithoutMembersShowsTheLagOfAddedPartitions)
}

func testShareGroupWithoutMembersShowsTheLagOfAddedPartitions(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	g := s.shareGroup("g")
	g.join(1, "t")
	g.leave()
	expectCode(t, "grow", s.createPartitions(growRequest("t", 2)), nil)
	write := s.writer("t")
	write(0, "a", "v")
	write(1, "b", "v")
	write(1, "c", "v")
	shown, err := s.control.KafkaGroup(within(t), "default", "default", "g")
	must(t, err)
	if shown.Lag != 3 || len(shown.Offsets) != 2 || shown.LagIsLowerBound {
		t.Errorf("got %+v", shown)
	}
	g.expectOffsets("t/0:0+1 t/1:0+2")

	must(t, s.connect().Queue("t").Group("g").Delete(within(t)))
	expectCode(t, "grow", s.createPartitions(growRequest("t", 3)), nil)
	g.expectOffsets("t/0:-1+-1 t/1:-1+-1 t/2:-1+-1")
}

func TestShareGroupIsOnlyDescribedOnAReadOnlySite(t *testing.T) {
	simulate(t, testShareGroupIsOnlyDescribedOnAReadOnlySite)
}

func testShareGroupIsOnlyDescribedOnAReadOnlySite(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.shareGroupQueue("q", "a")
	g := s.shareGroup("g")
	s.makeReadOnly()
	expectNewSite(t, "the first join", g.beat(0, "q").ErrorMessage)
	must(t, s.control.LiftReadOnly(within(t)))
	eventually(t, "the site accepts changes", func() bool {
		code, _ := g.configure(shareGroupEarliest)
		return code == 0
	})
	g.join(1, "q")
	g.leave()

	s.makeReadOnly()
	expectNewSite(t, "a join", g.beat(0, "q").ErrorMessage)
	expectNewSite(t, "a config", new(g.expectConfigure("share.delivery.count.limit=2", kerr.PolicyViolation)))
	for request, code := range map[string]int16{"seek": g.seek("q", 0, 1), "delete offsets": g.deleteOffsets("q"), "delete": g.delete()} {
		if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
			t.Errorf("%s: got %v, want a retriable error", request, err)
		}
	}
	g.expectConfigs(shareGroupEarliest)
	g.expectOffsets("q/0:0+1")
	if d := g.describe(); d.GroupState != "Empty" {
		t.Errorf("described %+v", d)
	}
}

func TestShareGroupResumesAfterARestore(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("old", 2)
	g := s.shareGroup("g")
	g.expectConfigure("share.delivery.count.limit=2", nil)
	g.join(1, "t")
	s.produceNumbered("new", 3)
	// As a forced promotion might, this leaves the share group without its queue group.
	native := s.connect().Queue("t").Group("g")
	must(t, native.Delete(within(t)))
	backup := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", backup)
	s.restoreNode(backup)

	g, native = s.shareGroup("g"), s.connect().Queue("t").Group("g")
	eventually(t, "the member has restored the queue group", func() bool {
		return g.beat(1, "t").ErrorCode == 0 && shareGroupSettings(t, native) != nil
	})
	g.expectOffsets("t/0:0+5")
	if got := shareGroupSettings(t, native).MaxAttempts; got != 2 {
		t.Errorf("the queue group has %d attempts", got)
	}
}
