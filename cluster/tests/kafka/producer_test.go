// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func expectOffset(tb testing.TB, what string, got kmsg.ProduceResponseTopicPartition, want int64) {
	tb.Helper()
	if got.ErrorCode != 0 || got.BaseOffset != want {
		tb.Errorf("%s: offset %d, %v; want offset %d", what, got.BaseOffset, kerr.ErrorForCode(got.ErrorCode), want)
	}
}

func TestRetriesGetTheirOriginalOffset(t *testing.T) {
	simulate(t, testRetriesGetTheirOriginalOffset)
}

func testRetriesGetTheirOriginalOffset(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c := s.dial()
	at := func(sequence int32) producerAt { return producerAt{id: 42, sequence: sequence} }
	expectOffset(t, "first", c.produce("t", batchOf(at(0), "a", "b")), 0)
	expectOffset(t, "second", c.produce("t", batchOf(at(2), "c")), 2)
	s.node.Restart()
	c = s.dial()
	expectOffset(t, "retry after a restart", c.produce("t", batchOf(at(0), "a", "b")), 0)
	expectCode(t, "retry with another count", c.produce("t", batchOf(at(1), "b", "c")).ErrorCode, kerr.OutOfOrderSequenceNumber)
	expectCode(t, "skipped sequence", c.produce("t", batchOf(at(4), "e")).ErrorCode, kerr.OutOfOrderSequenceNumber)
	expectOffset(t, "third", c.produce("t", batchOf(at(3), "d")), 3)
	expectOffset(t, "new epoch", c.produce("t", batchOf(producerAt{id: 42, epoch: 1}, "e")), 4)
	s.node.Restart()
	c = s.dial()
	expectCode(t, "old epoch", c.produce("t", batchOf(at(4), "e")).ErrorCode, kerr.InvalidProducerEpoch)
	expectCode(t, "new epoch after 0", c.produce("t", batchOf(producerAt{id: 42, epoch: 2, sequence: 1}, "f")).ErrorCode, kerr.OutOfOrderSequenceNumber)
	for range 2 {
		expectOffset(t, "unknown producer after 0", c.produce("t", batchOf(producerAt{id: 43, sequence: 3}, "f")), 5)
	}
}

// seedProducer stores one batch natively, as if a Kafka producer had reached a sequence.
func (s *server) seedProducer(topic string, id int64, sequence uint64) {
	s.tb.Helper()
	lane, info, err := s.rawLookup(topic)
	must(s.tb, err)
	builder := batch.NewBuilder(batch.Limits{})
	must(s.tb, builder.Add(batch.Record{}))
	// Stored producers depend on this hash of the id and the epoch.
	b, err := builder.Build(xxhash.Sum64(append(binary.BigEndian.AppendUint64(nil, uint64(id)), 0, 0)), sequence, batch.None)
	must(s.tb, err)
	must(s.tb, lane.Call(&wire.Publish{Log: info.Log, Batch: b}, &wire.Published{}))
}

func TestIdempotenceSurvivesTheSequenceWrap(t *testing.T) {
	simulate(t, testIdempotenceSurvivesTheSequenceWrap)
}

func testIdempotenceSurvivesTheSequenceWrap(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.seedProducer("t", 42, 3<<31-2)
	before, after := batchOf(producerAt{id: 42, sequence: math.MaxInt32 - 1}, "a", "b", "c"), batchOf(producerAt{id: 42, sequence: 1}, "d")
	for range 2 { // the second connection only retries
		c := s.dial()
		expectOffset(t, "across the wrap", c.produce("t", before), 1)
		expectOffset(t, "after the wrap", c.produce("t", after), 4)
	}
	if n := len(s.stored("t")); n != 5 {
		t.Errorf("%d records are stored", n)
	}
}

func TestQuotaDelaysPipelinedBatchesWithoutReordering(t *testing.T) {
	simulate(t, testQuotaDelaysPipelinedBatchesWithoutReordering)
}

func testQuotaDelaysPipelinedBatchesWithoutReordering(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	for topic, id := range map[string]int64{"idempotent": 42, "plain": -1} {
		s.createTopic(topic, 1)
		_, err := s.control.Tenancy().SetQuota(within(t), defaultUser+"/"+topic, 0, control.Quota{RecordsIn: 200})
		must(t, err)
		c, began := s.dial(), time.Now()
		const batches, size = 6, 100
		for i := range int32(batches) {
			c.send(9, produceRequest(topic, batchOf(producerAt{id: id, sequence: i * size}, make([]string, size)...)))
		}
		for i := range int64(batches) {
			expectOffset(t, topic, c.receive(produceRequest("", nil)).(*kmsg.ProduceResponse).Topics[0].Partitions[0], i*size)
		}
		if took := time.Since(began); took < time.Second {
			t.Errorf("%s: the quota allowed 600 records in %v", topic, took)
		}
	}
}

func TestIdempotentProducerAndConsumerSurviveLeaderFaults(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaDev)
	s.createTopic("t", 3)
	// franz-go would otherwise hide a sequence error by starting a new epoch. It would also take a
	// broker that ends during a connection's first request for a missing login.
	p := s.franz(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.StopProducerOnDataLossDetected(),
		kgo.ProduceRequestTimeout(time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.DialTimeout(time.Second), kgo.AlwaysRetryEOF())
	consumer := s.franz(kgo.ConsumeTopics("t"), kgo.FetchMaxWait(200*time.Millisecond), kgo.RequestTimeoutOverhead(time.Second), kgo.AlwaysRetryEOF())
	var sent int
	var failure atomic.Pointer[error]
	next := make([]int64, 3)
	// step injects a fault while batches are in flight, and waits until all are stored and read.
	step := func(fault func()) {
		t.Helper()
		const n = 3000
		ctx, faulted := within(t), make(chan struct{})
		go func() {
			defer close(faulted)
			for i := range n {
				r := &kgo.Record{Partition: int32(i % 3), Value: []byte(strconv.Itoa((sent + i) / 3))}
				p.Produce(ctx, r, func(_ *kgo.Record, err error) {
					if err != nil {
						failure.Store(&err)
					}
				})
				if i%10 == 0 {
					<-time.After(time.Millisecond) // spreads the records over many batches
				}
			}
		}()
		got := poll(t, consumer, 1)
		fault()
		<-faulted
		if must(t, p.Flush(ctx)); failure.Load() != nil {
			t.Fatal(*failure.Load())
		}
		sent += n
		for _, r := range append(got, poll(t, consumer, n-len(got))...) {
			if want := next[r.Partition]; r.Offset != want || string(r.Value) != strconv.FormatInt(want, 10) {
				t.Fatalf("partition %d: %q at offset %d, want %d", r.Partition, r.Value, r.Offset, want)
			}
			next[r.Partition]++
		}
	}
	killed := c.Leader("t", 0)
	step(func() { c.Kill(killed) })
	c.Start(killed)
	frozen := c.Await("t", local.Online)[0].Leader
	step(func() { c.Freeze(frozen) })
	c.Resume(frozen)
	leader := c.Await("t", local.Online)[1].Leader
	other := slices.DeleteFunc(c.Brokers(), func(name string) bool { return name == leader })[0]
	step(func() {
		// The move is refused during a rebalance, and while a broker's heartbeat is late.
		eventually(t, "the move is accepted", func() bool {
			_, err := s.control.MoveShard(within(t), "default", "default", "t", 1, control.MoveRequest{Leader: other})
			if err != nil {
				t.Log(err)
			}
			return err == nil
		})
	})
	step(func() { c.Stop(other) })
	if stored := len(s.stored("t")); stored != sent {
		t.Errorf("%d records are stored, %d were sent", stored, sent)
	}
}

func TestConsumerIsSentAwayByAnIsolatedLeader(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, local.KafkaDev)
	s.createTopic("t", 1)
	leader := c.Await("t", local.Online)[0].Leader
	s.seeds = []string{c.Process(leader).Kafka}
	socket, ctx := s.dial(), within(t)
	for socket.fetch("t", 0, 0).ErrorCode != 0 { // the leader may still be opening the shard
		must(t, ctx.Err())
	}
	c.Partition(leader, slices.DeleteFunc(append(c.Brokers(), "cp1"), func(name string) bool { return name == leader })...)
	var got int16
	for got == 0 && ctx.Err() == nil {
		got = socket.fetch("t", 0, 100*time.Millisecond).ErrorCode
	}
	expectCode(t, "fetch", got, kerr.NotLeaderForPartition)
}

// franz-go starts at sequence 0 again, with the same epoch, if a topic is purged from the client.
func TestRestartedSequencesAreNotTakenForRetries(t *testing.T) {
	simulate(t, testRestartedSequencesAreNotTakenForRetries)
}

func testRestartedSequencesAreNotTakenForRetries(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	for _, batches := range []int{10, 300} { // inside and beyond the shard's window
		topic := fmt.Sprint("t", batches)
		s.createTopic(topic, 1)
		p := s.franz(kgo.DefaultProduceTopic(topic))
		for range batches {
			must(t, p.ProduceSync(within(t), kgo.StringRecord("old")).FirstErr())
		}
		p.PurgeTopicsFromClient(topic)
		must(t, p.ProduceSync(within(t), kgo.StringRecord("new")).FirstErr())
		if all := s.stored(topic); len(all) != batches+1 {
			t.Errorf("%d records were acknowledged, and %d are stored", batches+1, len(all))
		}
	}
}

// The window of retries belongs to the shard, so a new connection does not widen it.
func TestOnlyTheLastFiveBatchesCanBeRetried(t *testing.T) {
	simulate(t, testOnlyTheLastFiveBatchesCanBeRetried)
}

func testOnlyTheLastFiveBatchesCanBeRetried(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	at := func(sequence int32) []byte { return batchOf(producerAt{id: 42, sequence: sequence}, "x") }
	first := s.dial()
	for i := range int32(6) {
		expectOffset(t, "a new batch", first.produce("t", at(i)), int64(i))
	}
	second := s.dial()
	expectCode(t, "the sixth newest batch", second.produce("t", at(0)).ErrorCode, kerr.OutOfOrderSequenceNumber)
	expectOffset(t, "the fifth newest batch", second.produce("t", at(1)), 1)
}
