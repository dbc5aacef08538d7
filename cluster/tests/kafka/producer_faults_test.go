// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

func (c *socket) receiveProduced() kmsg.ProduceResponseTopicPartition {
	c.tb.Helper()
	return c.receive(produceRequest("", nil)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

func (s *server) storedValues(topic string) (values []string) {
	s.tb.Helper()
	for _, r := range s.stored(topic) {
		values = append(values, string(r.Value))
	}
	return values
}

// A producer that is not idempotent retries after a timeout, so its batch must get a definite result.
func TestPlainProducerLearnsTheOutcomeOfAStall(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{local.KafkaDev, local.KafkaTLS} { // they reach a new leader with different tokens
		t.Run(mode, func(t *testing.T) {
			s, c := startCluster(t, mode)
			s.createTopic("t", 1)
			var want []string
			for _, moves := range []bool{false, true} {
				leader := c.Await("t", local.Online)[0].Leader
				followers := slices.DeleteFunc(c.Brokers(), func(name string) bool { return name == leader })
				at := *s
				at.seeds = []string{c.Process(leader).Kafka}
				producer, observer := at.dial(), at.dial()
				if s.secure {
					expectCode(t, "login", producer.login(defaultUser, s.context.APIKey), nil)
					expectCode(t, "login", observer.login(defaultUser, s.context.APIKey), nil)
				}
				eventually(t, "the leader serves", func() bool { return observer.fetch("t", 0, 0).ErrorCode == 0 })

				c.Freeze(followers...)
				const pipelined = 8 // more than the five that an idempotent producer may retry
				for i := range pipelined {
					producer.send(9, produceRequest("t", batchOf(noProducer, fmt.Sprint(moves, i))))
				}
				eventually(t, "the lease ends", func() bool { return observer.fetch("t", 0, 0).ErrorCode != 0 })
				if moves {
					c.Freeze(leader)
				}
				c.Resume(followers...)
				if moves {
					c.Await("t", func(d control.ShardDocument) bool { return d.Leader != "" && d.Leader != leader })
					c.Resume(leader)
				}

				for i := range pipelined {
					got := producer.receiveProduced()
					if got.ErrorCode != kerr.NotLeaderForPartition.Code { // which means that it arrived after the lease's end
						expectOffset(t, fmt.Sprint("batch ", i), got, int64(len(want)))
						want = append(want, fmt.Sprint(moves, i))
					}
				}
			}
			if got := s.storedValues("t"); !slices.Equal(got, want) {
				t.Errorf("stored %q, acknowledged %q", got, want)
			}
		})
	}
}

func (s *server) createAgain(topic string) {
	s.tb.Helper()
	r := kmsg.NewPtrDeleteTopicsRequest()
	r.TopicNames, r.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	deleted, err := r.RequestWith(within(s.tb), s.franz())
	must(s.tb, err)
	expectCode(s.tb, "delete", deleted.Topics[0].ErrorCode, nil)
	s.createTopic(topic, 1)
}

func TestIdempotentKcatOutlivesItsTopic(t *testing.T) {
	t.Parallel()
	s, _ := startCluster(t, local.KafkaTLS) // developer mode would create the topic by itself
	s.createTopic("t", 1)
	cmd := s.kcat("-P", "-t", "t", "-X", "enable.idempotence=true")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	// kcat sends a line only when it has read a whole block of its input, so each record is followed by
	// empty lines, which it skips.
	send := func(value string) {
		t.Helper()
		_, err := io.WriteString(in, value+strings.Repeat("\n", 8<<10))
		must(t, err)
	}
	send("old")
	s.fetch("t", 1)
	s.createAgain("t")
	send("new")
	must(t, in.Close())
	if err := cmd.Wait(); err != nil {
		t.Fatalf("kcat: %v: %s", err, stderr.String())
	}
	if got := s.storedValues("t"); !slices.Equal(got, []string{"new"}) {
		t.Errorf("stored %q", got)
	}
}

func TestPipelinedBatchDoesNotOvertakeARefusedFirstBatch(t *testing.T) {
	simulate(t, testPipelinedBatchDoesNotOvertakeARefusedFirstBatch)
}

func testPipelinedBatchDoesNotOvertakeARefusedFirstBatch(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	first, second := batchOf(producerAt{id: 42, sequence: 7}, "a"), batchOf(producerAt{id: 42, sequence: 8}, "b")
	damaged := slices.Clone(first)
	damaged[len(damaged)-2]++
	c := s.dial()
	c.send(9, produceRequest("t", damaged))
	c.send(9, produceRequest("t", second))
	expectCode(t, "the damaged batch", c.receiveProduced().ErrorCode, kerr.CorruptMessage)
	expectCode(t, "its successor", c.receiveProduced().ErrorCode, kerr.NotLeaderForPartition)
	c.send(9, produceRequest("t", first))
	c.send(9, produceRequest("t", second))
	expectOffset(t, "the retry", c.receiveProduced(), 0)
	expectOffset(t, "its successor", c.receiveProduced(), 1)
}

func TestShortLivedProducersBlockNoNewcomer(t *testing.T) {
	simulate(t, testShortLivedProducersBlockNoNewcomer)
}

func testShortLivedProducersBlockNoNewcomer(t *testing.T) {
	if process.RaceDetector() {
		t.Skip("under the race detector, this many batches outlast the broker's longest timeout")
	}
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	const connections, each = 50, 202
	const producers = connections * each
	expectOffset(t, "the first producer", s.dial().produce("t", batchOf(producerAt{id: producers}, "x")), 0)
	var sockets []*socket
	for i := range int64(connections) {
		r := produceRequest("t", nil)
		r.TimeoutMillis = int32(patience.Milliseconds())
		r.Topics[0].Partitions = nil
		for id := i * each; id < (i+1)*each; id++ {
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Records: batchOf(producerAt{id: id}, "x")})
		}
		sockets = append(sockets, s.dial())
		sockets[i].send(9, r)
	}
	for _, c := range sockets {
		for _, p := range c.receive(produceRequest("", nil)).(*kmsg.ProduceResponse).Topics[0].Partitions {
			if p.ErrorCode != 0 {
				t.Fatal(*p.ErrorMessage)
			}
		}
		must(t, c.Close())
	}
	for range 2 {
		expectOffset(t, "retry of the first producer", s.dial().produce("t", batchOf(producerAt{id: producers}, "x")), 0)
		must(t, s.franz(kgo.DefaultProduceTopic("t")).ProduceSync(within(t), kgo.StringRecord("new")).FirstErr())
		native := s.connect()
		_, err := native.Publisher("t").Publish(within(t), client.Record{Value: []byte("native")})
		must(t, err)
		native.Close()
		s.node.Restart()
	}
	if n := len(s.stored("t")); n != 1+producers+4 {
		t.Errorf("%d records are stored", n)
	}
}

func TestProduceReportsTheLogStart(t *testing.T) { simulate(t, testProduceReportsTheLogStart) }

func testProduceReportsTheLogStart(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	if got := c.produce("t", batchOf(noProducer, "a", "b", "c")); got.LogStartOffset != 0 {
		t.Errorf("a new topic starts at %d", got.LogStartOffset)
	}
	r := &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}}},
	}}
	expectCode(t, "delete records", c.call(2, r).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode, nil)
	if got := c.produce("t", batchOf(noProducer, "d")); got.LogStartOffset != 2 {
		t.Errorf("after a deletion, the topic starts at %d", got.LogStartOffset)
	}
}
