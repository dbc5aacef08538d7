// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

// A groupReader joins the group that is named like the topic, reads n values, commits and leaves.
type groupReader func(t *testing.T, s *server, topic string, n int) []string

func expectValues(t *testing.T, got []string, from, to int) {
	t.Helper()
	var want []string
	for i := from; i < to; i++ {
		want = append(want, strconv.Itoa(i))
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Fatalf("got %v, want %d to %d", got, from, to-1)
	}
}

func TestGroupsOfClientsWithThreeBrokers(t *testing.T) {
	t.Parallel()
	cluster, _ := startCluster(t, local.KafkaTLS)
	for name, read := range map[string]groupReader{"franz-go": readAsFranzGroup, "sarama": readAsSaramaGroup, "kcat": readAsKcatGroup} {
		t.Run(name+" resumes and rewinds", func(t *testing.T) {
			s := *cluster
			s.tb = t
			s.createTopic(name, partitions)
			s.fill(name, 0, 30)
			expectValues(t, read(t, &s, name, 30), 0, 30)
			g := s.group(name)
			g.expectOffsets(fmt.Sprintf("%[1]s/0:10 %[1]s/1:10 %[1]s/2:10", name))
			s.fill(name, 30, 60)
			for p := range int32(partitions) {
				eventually(t, "the group is empty and rewound", func() bool { return g.commit(name, p, 8) == 0 })
			}
			expectValues(t, read(t, &s, name, 36), 24, 60)
			g.expectOffsets(fmt.Sprintf("%[1]s/0:20 %[1]s/1:20 %[1]s/2:20", name))
		})
	}
	for _, balancer := range []kgo.GroupBalancer{kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()} {
		t.Run(balancer.ProtocolName()+" rebalances", func(t *testing.T) {
			s := *cluster
			s.tb = t
			checkRebalance(t, &s, balancer)
		})
	}
}

func readAsFranzGroup(t *testing.T, s *server, topic string, n int) (values []string) {
	t.Helper()
	c := s.franz(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	defer c.Close()
	for _, r := range poll(t, c, n) {
		values = append(values, string(r.Value))
	}
	must(t, c.CommitUncommittedOffsets(within(t)))
	return values
}

func readAsKcatGroup(t *testing.T, s *server, topic string, n int) []string {
	t.Helper()
	return output(t, s.kcat("-G", topic, "-X", "auto.offset.reset=earliest", "-c", strconv.Itoa(n), "-q", topic))
}

// saramaHandler collects values, and calls done when it has enough.
type saramaHandler struct {
	mu     sync.Mutex
	values []string
	enough int
	done   func()
}

func (*saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		session.MarkMessage(m, "")
		h.mu.Lock()
		if h.values = append(h.values, string(m.Value)); len(h.values) == h.enough {
			h.done()
		}
		h.mu.Unlock()
	}
	return nil
}

func readAsSaramaGroup(t *testing.T, s *server, topic string, n int) []string {
	t.Helper()
	cfg := s.saramaConfig()
	cfg.Consumer.Offsets.Initial, cfg.Consumer.MaxWaitTime = sarama.OffsetOldest, 100*time.Millisecond
	cfg.Consumer.Group.Session.Timeout = patience
	g, err := sarama.NewConsumerGroup(s.seeds, topic, cfg)
	must(t, err)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	h := &saramaHandler{enough: n, done: cancel}
	for ctx.Err() == nil && err == nil {
		err = g.Consume(ctx, []string{topic}, h)
	}
	must(t, errors.Join(err, g.Close()))
	return h.values
}

// checkRebalance lets members come and go while records arrive. Each record must be read once.
func checkRebalance(t *testing.T, s *server, balancer kgo.GroupBalancer) {
	t.Helper()
	topic := balancer.ProtocolName()
	s.createTopic(topic, partitions)
	var mu sync.Mutex
	var values []string
	readBy := map[int]int{}
	start := func(id int) (stop func()) {
		c := s.franz(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.Balancers(balancer), kgo.BlockRebalanceOnPoll(),
			kgo.AutoCommitMarks(), kgo.HeartbeatInterval(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			for ; ctx.Err() == nil; c.AllowRebalance() {
				c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
					mu.Lock()
					defer mu.Unlock()
					values = append(values, string(r.Value))
					readBy[id]++
					c.MarkCommitRecords(r)
				})
			}
			c.Close()
		})
		stop = func() { cancel(); running.Wait() }
		t.Cleanup(stop)
		return stop
	}
	g, produced := s.group(topic), 0
	settle := func(members int) {
		s.fill(topic, produced, produced+30) // during the rebalance
		eventually(t, fmt.Sprint(members, " members share the partitions"), func() bool {
			d, owners, owned := g.describe(), 0, 0
			for _, m := range d.Members {
				if a := new(kmsg.ConsumerMemberAssignment); a.ReadFrom(m.MemberAssignment) == nil && len(a.Topics) > 0 {
					owners, owned = owners+1, owned+len(a.Topics[0].Partitions)
				}
			}
			return len(d.Members) == members && owners == members && owned == partitions
		})
		s.fill(topic, produced+30, produced+60)
		produced += 60
		eventually(t, "all records are read", func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(values) >= produced
		})
	}
	first := start(1)
	settle(1)
	second, third := start(2), start(3)
	settle(3)
	first()
	settle(2)
	second()
	third()
	expectValues(t, values, 0, produced)
	if len(readBy) != 3 {
		t.Errorf("records by member: %v, want some for each of three", readBy)
	}
	g.expectOffsets(fmt.Sprintf("%[1]s/0:60 %[1]s/1:60 %[1]s/2:60", topic))
}
