// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/local"
)

// BenchmarkAgainstNativeClient produces b.N records of 128 bytes to three replicas and reads them
// back, with franz-go and with the native client. Both have at most 10,000 records in flight, and
// neither compresses. Run it with MARGAY_TEST_TRANSPORT=tls and a fixed -benchtime, such as 1000000x.
func BenchmarkAgainstNativeClient(b *testing.B) {
	const inFlight = 10_000
	s, c := startCluster(b, local.KafkaTLS)
	value, topics := make([]byte, 128), 0
	for _, partitions := range []int32{1, 12} {
		for _, protocol := range []string{"native", "kafka"} {
			b.Run(fmt.Sprint(protocol, "/", partitions), func(b *testing.B) {
				topics++
				topic := fmt.Sprint("t", topics)
				s.createTopic(topic, partitions)
				c.Await(topic, local.Online)
				produce, consume := s.nativeLoad(b, topic, value, inFlight)
				if protocol == "kafka" {
					produce, consume = s.kafkaLoad(b, topic, value, inFlight)
				}
				for _, phase := range []struct {
					unit string
					run  func()
				}{{"produced/s", produce}, {"fetched/s", consume}} {
					began := time.Now()
					phase.run()
					b.ReportMetric(float64(b.N)/time.Since(began).Seconds(), phase.unit)
				}
				if protocol == "kafka" && partitions == 1 {
					b.ReportMetric(s.rateWithoutDecoding(b, topic), "served/s")
				}
			})
		}
	}
}

func (s *server) nativeLoad(b *testing.B, topic string, value []byte, inFlight int) (produce, consume func()) {
	b.Helper()
	c, ctx := s.connect(), within(b)
	return func() {
			p, pending := c.Publisher(topic), make([]client.Future, inFlight)
			for i := range b.N {
				if i >= inFlight {
					_, err := pending[i%inFlight].Wait(ctx)
					if err != nil {
						b.Fatal(err)
					}
				}
				pending[i%inFlight] = p.PublishAsync(ctx, client.Record{Value: value})
			}
			must(b, p.Close(ctx))
		}, func() {
			sub, err := c.Subscribe(ctx, topic, client.FromEarliest(), client.UntilMark())
			must(b, err)
			defer sub.Close()
			for _, err := range sub.Records(ctx) {
				if err != nil {
					b.Fatal(err)
				}
			}
		}
}

func (s *server) kafkaLoad(b *testing.B, topic string, value []byte, inFlight int) (produce, consume func()) {
	b.Helper()
	ctx := within(b)
	return func() {
			p := s.franz(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(inFlight))
			var failed atomic.Bool
			done := func(_ *kgo.Record, err error) {
				if err != nil {
					failed.Store(true)
				}
			}
			for range b.N {
				p.Produce(ctx, &kgo.Record{Value: value}, done)
			}
			if must(b, p.Flush(ctx)); failed.Load() {
				b.Fatal("a record was not stored")
			}
		}, func() {
			c := s.franz(kgo.ConsumeTopics(topic))
			defer c.Close()
			for left := b.N; left > 0; {
				f := c.PollFetches(ctx)
				must(b, f.Err())
				f.EachRecord(func(*kgo.Record) { left-- })
			}
		}
}

// rateWithoutDecoding fetches partition 0 with franz-go, but reads only the batches' headers. That
// separates the listener's cost from the client's.
func (s *server) rateWithoutDecoding(b *testing.B, topic string) float64 {
	b.Helper()
	c, ctx := s.franz(), within(b)
	topics, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, c)
	must(b, err)
	leader, began := c.Broker(int(topics.Topics[0].Partitions[0].Leader)), time.Now()
	for next := int64(0); next < int64(b.N); {
		request := fetchRequest(topic, next, patience)
		request.Topics[0].TopicID = topics.Topics[0].TopicID // Fetch 13 and later carry no name
		r, err := request.RequestWith(ctx, leader)
		must(b, err)
		next = lastOffset(b, r.Topics[0].Partitions[0]) + 1
	}
	return float64(b.N) / time.Since(began).Seconds()
}

// The test is not parallel, because it measures the whole process, including the clients' sockets.
func TestIdleConsumersAreCheap(t *testing.T) {
	consumers := 1000
	if testing.Short() {
		consumers = 200
	}
	s := startNode(t, local.KafkaTLS)
	s.createTopic("t", 1)
	inUse := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc + m.StackInuse)
	}
	before := inUse()
	for range consumers {
		c := s.dial()
		expectCode(t, "login", c.login(defaultUser, s.context.APIKey), nil)
		expectCode(t, "fetch", c.fetch("t", 0, 0).ErrorCode, nil)
		c.send(12, fetchRequest("t", 0, time.Minute))
	}
	each := (inUse() - before) / consumers
	if t.Logf("%d bytes for each of %d consumers", each, consumers); each > 200_000 {
		t.Fail()
	}
}
