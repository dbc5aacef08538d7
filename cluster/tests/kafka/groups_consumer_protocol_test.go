// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// fleet runs franz-go members of the group "g" with the consumer protocol. It fails the test if two
// of them have a partition at once.
type fleet struct {
	*server
	mu       sync.Mutex
	owners   map[string]*kgo.Client // by "TOPIC/PARTITION"
	released int                    // partitions that were revoked or lost
}

func (s *server) fleet() *fleet { return &fleet{server: s, owners: map[string]*kgo.Client{}} }

func (f *fleet) start(opts ...kgo.Opt) *kgo.Client {
	f.tb.Helper()
	each := func(apply func(c *kgo.Client, partition string)) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, c *kgo.Client, topics map[string][]int32) {
			f.mu.Lock()
			defer f.mu.Unlock()
			for topic, partitions := range topics {
				for _, p := range partitions {
					apply(c, fmt.Sprint(topic, "/", p))
				}
			}
		}
	}
	take := each(func(c *kgo.Client, partition string) {
		if owner := f.owners[partition]; owner != nil && owner != c {
			f.tb.Errorf("%s has two owners", partition)
		}
		f.owners[partition] = c
	})
	release := each(func(_ *kgo.Client, partition string) {
		delete(f.owners, partition)
		f.released++
	})
	return f.franz(append([]kgo.Opt{
		kgo.ConsumerGroup("g"), kgo.ServerSideBalancer(), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(take), kgo.OnPartitionsRevoked(release), kgo.OnPartitionsLost(release),
	}, opts...)...)
}

// shares returns the sorted numbers of partitions of the members that have any, and how many
// partitions they have released so far.
func (f *fleet) shares() (shares []int, released int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	counts := map[*kgo.Client]int{}
	for _, c := range f.owners {
		counts[c]++
	}
	return slices.Sorted(maps.Values(counts)), f.released
}

func (f *fleet) await(want ...int) (released int) {
	f.tb.Helper()
	eventually(f.tb, fmt.Sprint("the members have ", want, " partitions"), func() bool {
		var shares []int
		shares, released = f.shares()
		return slices.Equal(shares, want)
	})
	return released
}

// receive returns the next n values. It passes over errors, such as those of a deleted topic.
func receive(tb testing.TB, c *kgo.Client, n int) (values []string) {
	tb.Helper()
	for ctx := within(tb); len(values) < n; {
		for r := range c.PollFetches(ctx).RecordsAll() {
			values = append(values, string(r.Value))
		}
		if ctx.Err() != nil {
			tb.Fatalf("received only %v of %d values", values, n)
		}
	}
	return values
}

// sessionTimeout also sets the heartbeat interval, to a third of it.
func sessionTimeout(d time.Duration) margaytest.Option {
	return func(c *node.Config) { c.Kafka.SessionTimeout = d }
}

func (g *groupClient) describeConsumers() kmsg.ConsumerGroupDescribeResponseGroup {
	g.tb.Helper()
	return ask[*kmsg.ConsumerGroupDescribeResponse](g, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{g.name}}).Groups[0]
}

// joinConsumers joins with the consumer protocol. change may alter the request.
func (g *groupClient) joinConsumers(id string, change func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatResponse {
	g.tb.Helper()
	r := &kmsg.ConsumerGroupHeartbeatRequest{Group: g.name, MemberID: id, RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{"t"}}
	if change != nil {
		change(r)
	}
	joined := ask[*kmsg.ConsumerGroupHeartbeatResponse](g, r)
	if joined.ErrorCode == 0 {
		g.member, g.generation = id, joined.MemberEpoch
	}
	return joined
}

func TestConsumerProtocolRebalancesAcrossAFailover(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("t", partitions)
	s.fill("t", 0, 30)
	f, g := s.fleet(), s.group("g")
	// Without commits, franz-go leaves a dead coordinator only once that is missing from the metadata.
	options := []kgo.Opt{kgo.ConsumeTopics("t"), kgo.MetadataMaxAge(time.Second)}
	first := f.start(options...)
	expectValues(t, receive(t, first, 30), 0, 30)
	eventually(t, "the member has committed", func() bool { return first.CommitUncommittedOffsets(within(t)) == nil })
	s.awaitGroupShards(local.Online)
	second := f.start(options...)
	eventually(t, "the second member has joined", func() bool { return len(g.describeConsumers().Members) == 2 })
	c.Kill(g.coordinatorOf(c))
	if released := f.await(1, 2); released != 1 {
		t.Errorf("%d partitions were released for a share of one", released)
	}
	first.Close()
	s.fill("t", 30, 60)
	expectValues(t, receive(t, second, 30), 30, 60)
}

func TestConsumerProtocolFollowsNewTopicsAndPartitions(t *testing.T) {
	simulate(t, testConsumerProtocolFollowsNewTopicsAndPartitions)
}

func testConsumerProtocolFollowsNewTopicsAndPartitions(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	f := s.fleet()
	s.createTopic("t1", 1) // franz-go joins only once some topic matches
	s.createTopic("other", 1)
	member, g := f.start(kgo.ConsumeRegex(), kgo.ConsumeTopics("^t1?$")), s.group("g")
	f.await(1)
	s.createTopic("t", partitions)
	s.fill("t", 0, 6)
	expectValues(t, receive(t, member, 6), 0, 6)
	must(t, member.CommitUncommittedOffsets(within(t)))
	grow := &kmsg.CreatePartitionsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: partitions + 1}}}
	expectCode(t, "grow", ask[*kmsg.CreatePartitionsResponse](g, grow).Topics[0].ErrorCode, nil)
	if released := f.await(1 + partitions + 1); released != 0 {
		t.Errorf("the member has released %d partitions", released)
	}
}

func TestGroupChangesItsProtocolOnlyWhileEmpty(t *testing.T) {
	simulate(t, testGroupChangesItsProtocolOnlyWhileEmpty)
}

func testGroupChangesItsProtocolOnlyWhileEmpty(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	g := s.group("g")
	leave := func() {
		ask[*kmsg.LeaveGroupResponse](g, &kmsg.LeaveGroupRequest{Group: g.name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: g.member}}})
	}
	g.join("t")
	expectCode(t, "commit", g.commit("t", 0, 4), nil)
	expectCode(t, "describe a classic group", g.describeConsumers().ErrorCode, kerr.GroupIDNotFound)
	refused := g.joinConsumers("m", nil)
	expectCode(t, "join among classic members", refused.ErrorCode, kerr.InconsistentGroupProtocol)
	if !strings.Contains(*refused.ErrorMessage, "group.protocol=classic") {
		t.Errorf("the message has no remedy: %s", *refused.ErrorMessage)
	}
	fallback := s.fleet().start(kgo.ConsumeTopics("t"), kgo.Balancers(kgo.RangeBalancer()))
	eventually(t, "franz-go has joined as a classic member", func() bool { return len(g.describe().Members) == 2 })
	leave()
	fallback.Close()
	eventually(t, "the group is empty", func() bool { return g.describe().State == "Empty" })

	expectCode(t, "join", g.joinConsumers("m", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.InstanceID = new("i") }).ErrorCode, nil)
	s.node.Restart()
	g.expectOffsets("t/0:4")
	classic := &kmsg.JoinGroupRequest{Group: "g", SessionTimeoutMillis: 10_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	expectCode(t, "classic join", ask[*kmsg.JoinGroupResponse](g, classic).ErrorCode, kerr.InconsistentGroupProtocol)
	d := g.describeConsumers()
	if d.State != "Stable" || d.AssignorName != "uniform" || *d.Members[0].InstanceID != "i" || d.Members[0].Assignment.TopicPartitions[0].Topic != "t" {
		t.Errorf("described %+v", d)
	}
	var assignment kmsg.ConsumerMemberAssignment
	must(t, assignment.ReadFrom(g.describe().Members[0].MemberAssignment))
	if got := fmt.Sprint(assignment.Topics); got != "[{t [0]}]" {
		t.Errorf("DescribeGroups shows %s", got)
	}
	for filter, want := range map[string]int{"Consumer": 1, "classic": 0} {
		if listed := ask[*kmsg.ListGroupsResponse](g, &kmsg.ListGroupsRequest{TypesFilter: []string{filter}}); len(listed.Groups) != want {
			t.Errorf("groups of type %s: %+v", filter, listed.Groups)
		}
	}
	seen, err := s.control.KafkaGroup(within(t), "default", "default", "g")
	must(t, err)
	if seen.Protocol != control.KafkaProtocolConsumer || seen.State != control.KafkaGroupStable || seen.Members[0].InstanceID != "i" || seen.Offsets[0].Member != "m" {
		t.Errorf("the operator sees %+v", seen)
	}
	expectError(t, "delete with a member", deleteGroup(t, s.control, "g"), code.Conflict)

	leave()
	_, err = resetGroup(t, s.control, "g", control.KafkaReset{To: "earliest"})
	must(t, err)
	g.join("t")
	g.expectOffsets("t/0:0")
}

func TestConsumerProtocolFollowsGrantsAndTheSessionTimeout(t *testing.T) {
	simulate(t, testConsumerProtocolFollowsGrantsAndTheSessionTimeout)
}

func testConsumerProtocolFollowsGrantsAndTheSessionTimeout(t *testing.T) {
	s := startNode(t, local.KafkaTLS)
	s.createTopic("t", 1)
	s.createTopic("secret", 1)
	g := s.groupAs(s.newKey("reader", grant("t", token.Subscribe), grant("secret", token.Publish)), "g")
	named := g.joinConsumers("m", func(r *kmsg.ConsumerGroupHeartbeatRequest) { r.SubscribedTopicNames = []string{"secret"} })
	expectCode(t, "by name", named.ErrorCode, kerr.TopicAuthorizationFailed)
	matched := g.joinConsumers("m", func(r *kmsg.ConsumerGroupHeartbeatRequest) {
		r.SubscribedTopicNames, r.SubscribedTopicRegex = nil, new(".*")
	})
	if matched.ErrorCode != 0 || len(matched.Assignment.Topics) != 1 || matched.HeartbeatIntervalMillis != 3000 {
		t.Errorf("by expression: %+v", matched)
	}

	brief := startNode(t, local.KafkaDev, sessionTimeout(3*time.Second)).group("g")
	if joined := brief.joinConsumers("m", nil); joined.HeartbeatIntervalMillis != 1000 {
		t.Errorf("with a short session: %+v", joined)
	}
	eventually(t, "the session has ended", func() bool { return brief.describeConsumers().State == "Empty" })
}

// BenchmarkConsumerProtocolJoin adds a member to a group of 100 that reads 1,000 partitions. It reports
// the time until that member has records, and the partitions that others release. Run it with
// -benchtime 5x.
func BenchmarkConsumerProtocolJoin(b *testing.B) {
	const members, size, interval = 100, 1000, 3 * time.Second
	s, _ := startGroupCluster(b, local.Embedded)
	create := createRequest("t", size)
	create.Topics[0].ReplicationFactor = 1 // the group itself has three replicas
	expectCode(b, "create", ask[*kmsg.CreateTopicsResponse](s.group(""), create).Topics[0].ErrorCode, nil)
	records := make([]*kgo.Record, size)
	for i := range records {
		records[i] = &kgo.Record{Topic: "t", Partition: int32(i), Value: []byte("x")}
	}
	must(b, s.franz(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(within(b), records...).FirstErr())
	f := s.fleet()
	start := func() *kgo.Client { return f.start(kgo.ConsumeTopics("t"), kgo.MetadataMinAge(5*time.Second)) }
	for range members {
		start()
	}
	even := slices.Repeat([]int{size / members}, members)
	// The new member takes its share from as many others, one partition each.
	const share = size / (members + 1)
	grown := slices.Concat(slices.Repeat([]int{share}, share+1), even[share:])
	var total, worst time.Duration
	moved := 0
	for b.Loop() {
		before := f.await(even...)
		began := time.Now()
		member := start()
		receive(b, member, 1)
		total, worst = total+time.Since(began), max(worst, time.Since(began))
		moved += f.await(grown...) - before
		member.Close()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(total.Seconds()/float64(b.N), "mean-s")
	b.ReportMetric(worst.Seconds()/interval.Seconds(), "worst-heartbeats")
	b.ReportMetric(float64(moved)/float64(b.N), "moved")
	if moved != share*b.N {
		b.Errorf("%d joins moved %d partitions, want %d each", b.N, moved, share)
	}
}
