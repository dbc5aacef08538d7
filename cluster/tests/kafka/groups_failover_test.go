// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// startGroupCluster runs three brokers in developer mode, whose leaders move only on request.
func startGroupCluster(tb testing.TB, store string) (*server, *cluster.Cluster) {
	tb.Helper()
	c := cluster.Start(tb, cluster.Config{Kafka: local.KafkaDev, Store: store, RebalanceAfter: "off"})
	return &server{tb: tb, seeds: c.KafkaBrokers(), context: c.Context(), control: c.Control(), connect: c.Connect}, c
}

// coordinatorOf returns the name of the broker that coordinates a group.
func (g *groupClient) coordinatorOf(c *cluster.Cluster) string {
	g.tb.Helper()
	var at int
	eventually(g.tb, "the group has a coordinator", func() bool {
		found := ask[*kmsg.FindCoordinatorResponse](g, &kmsg.FindCoordinatorRequest{CoordinatorKey: g.name})
		at = slices.Index(c.KafkaBrokers(), fmt.Sprint(found.Host, ":", found.Port))
		return at >= 0
	})
	return c.Brokers()[at]
}

// awaitGroupShards waits until the shards of the groups' cache are online, and calls visit for each.
// It repeats until visit accepts all.
func (s *server) awaitGroupShards(visit func(control.ShardDocument) bool) {
	s.tb.Helper()
	name := strings.Split(control.KafkaGroupsLog, "/")
	eventually(s.tb, "the shards of the groups are ready", func() bool {
		shards, err := s.control.Shards(within(s.tb), name[0], name[1], name[2])
		return err == nil && len(slices.DeleteFunc(shards, func(d control.ShardDocument) bool { return local.Online(d) && visit(d) })) == 0
	})
}

// watchBrokers keeps asking for the list of brokers, as a consumer does whose fetches fail. franz-go
// leaves a frozen coordinator only once that is missing from the list.
func (g *groupClient) watchBrokers() *groupClient {
	var running sync.WaitGroup
	g.tb.Cleanup(running.Wait)
	ctx, c := g.tb.Context(), g.kgo
	running.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); ctx.Err() == nil; <-tick {
			_, _ = c.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}) // only its effect on the client matters
		}
	})
	return g
}

// commitInBackground commits the offset i for the group "background-i", for rising i. The returned
// function stops that, and returns the number of acknowledged commits.
func (s *server) commitInBackground(topic string, opts ...kgo.Opt) (stop func() int) {
	g, count := *s.group("", opts...).watchBrokers(), 0
	ctx, cancel := context.WithCancel(s.tb.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(25 * time.Millisecond); ctx.Err() == nil; <-tick {
			g.name = fmt.Sprint("background-", count)
			if r, err := g.commitRequest(topic, 0, int64(count)).RequestWith(ctx, g.kgo); err == nil && r.Topics[0].Partitions[0].ErrorCode == 0 {
				count++
			}
		}
	})
	stop = func() int { cancel(); running.Wait(); return count }
	s.tb.Cleanup(func() { stop() })
	return stop
}

func TestGroupSurvivesMovedFrozenAndKilledCoordinators(t *testing.T) {
	t.Parallel()
	s, c := startGroupCluster(t, local.Embedded)
	s.createTopic("t", partitions)
	impatient := []kgo.Opt{kgo.RequestTimeoutOverhead(2 * time.Second), kgo.DialTimeout(2 * time.Second)}
	g := s.group("g", impatient...).watchBrokers()
	g.join("t")
	stop := s.commitInBackground("t", impatient...)
	// The member keeps its id and generation, so there is no rebalance.
	survive := func(partition int32, want string, fault func(coordinator string)) {
		t.Helper()
		expectCode(t, "commit", g.commit("t", partition, 7), nil)
		fault(g.coordinatorOf(c))
		expectCode(t, "heartbeat", ask[*kmsg.HeartbeatResponse](g, g.heartbeatRequest()).ErrorCode, nil)
		g.expectOffsets(want)
	}

	survive(0, "t/0:7", func(from string) {
		name := strings.Split(control.KafkaGroupsLog, "/")
		to := slices.DeleteFunc(c.Brokers(), func(b string) bool { return b == from })[0]
		s.awaitGroupShards(func(d control.ShardDocument) bool {
			if d.Leader == from { // refused while a move is running
				_, _ = s.control.MoveShard(within(t), name[0], name[1], name[2], d.Shard, control.MoveRequest{Leader: to})
			}
			return d.Leader != from
		})
	})

	var frozen string
	var stale *socket
	survive(1, "t/0:7 t/1:7", func(coordinator string) {
		frozen, stale = coordinator, (&server{tb: t, seeds: []string{c.Process(coordinator).Kafka}}).dial()
		stale.call(4, g.heartbeatRequest())
		c.Freeze(frozen)
	})
	// The frozen coordinator still knows a member that has left, and gets its requests as it resumes.
	former := *g
	ask[*kmsg.LeaveGroupResponse](g, &kmsg.LeaveGroupRequest{Group: g.name, Members: []kmsg.LeaveGroupRequestMember{{MemberID: g.member}}})
	heartbeat, commit := former.heartbeatRequest(), former.commitRequest("t", 0, 1)
	stale.send(4, heartbeat)
	stale.send(8, commit)
	c.Resume(frozen)
	must(t, stale.SetDeadline(time.Now().Add(patience)))
	if stale.receive(heartbeat).(*kmsg.HeartbeatResponse).ErrorCode == 0 || stale.receive(commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0 {
		t.Error("the stale coordinator served a member that has left")
	}
	s.awaitGroupShards(local.Online)
	g.join("t")

	survive(2, "t/0:7 t/1:7 t/2:7", func(coordinator string) {
		for _, seed := range s.seeds { // a broker needs the control plane for a key's first login
			(&server{tb: t, seeds: []string{seed}}).dial().call(1, &kmsg.MetadataRequest{})
		}
		c.Kill(c.ControlPlanes()...)
		c.Kill(coordinator)
	})
	s.group("new", impatient...).join("t")

	count := stop()
	if count == 0 {
		t.Error("no commit in the background succeeded")
	}
	for i := range count {
		g.name = fmt.Sprint("background-", i)
		g.expectOffsets(fmt.Sprint("t/0:", i))
	}
}

func TestControlPlaneCreatesTheCacheAndOperatorsManageItsShards(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts another cluster")
	}
	s, c := startGroupCluster(t, local.Embedded)
	socket := s.dial()
	socket.call(1, &kmsg.MetadataRequest{})
	c.Kill(c.ControlPlanes()...)
	found := socket.call(2, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).(*kmsg.FindCoordinatorResponse)
	expectCode(t, "without the control plane", found.ErrorCode, kerr.CoordinatorNotAvailable)
	c.Start(c.ControlPlanes()...)
	s.group("g").join("t")

	s.awaitGroupShards(local.Online)
	for _, command := range [][]string{{"list"}, {"move", "0", "--leader=b1", "--wait"}, {"move", "0", "--leader=b2", "--wait"}, {"verify"}} {
		operator.Run(t, s.context, 0, append([]string{"shard", command[0], control.KafkaGroupsLog}, command[1:]...)...)
	}
}

// BenchmarkCoordinatorFailover reports the time from killing a coordinator until a franz-go member with
// default settings has committed again. Run it with -benchtime 5x.
func BenchmarkCoordinatorFailover(b *testing.B) {
	s, c := startGroupCluster(b, local.Embedded)
	s.createTopic("t", partitions)
	var assigned atomic.Int64
	member := s.franz(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.MetadataMinAge(5*time.Second), kgo.DisableAutoCommit(),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assigned.Add(1) }))
	g := s.group("g")
	s.fill("t", 0, partitions)
	records := poll(b, member, partitions)
	var total, worst time.Duration
	for b.Loop() {
		s.awaitGroupShards(local.Online)
		must(b, member.CommitRecords(within(b), records...))
		coordinator := g.coordinatorOf(c)
		start := time.Now()
		c.Kill(coordinator)
		eventually(b, "a commit succeeds", func() bool { return member.CommitRecords(within(b), records...) == nil })
		total, worst = total+time.Since(start), max(worst, time.Since(start))
		c.Start(coordinator)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(total.Seconds()/float64(b.N), "mean-s")
	b.ReportMetric(worst.Seconds(), "worst-s")
	b.ReportMetric(float64(assigned.Load()-1), "rebalances")
}
