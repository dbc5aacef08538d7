// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/local"
)

// BenchmarkTransactionalRate produces b.N records of 128 bytes to 12 partitions with three replicas: once
// idempotently, and once with a commit after every 100 ms of producing. Run it with a fixed -benchtime,
// such as 2000000x.
func BenchmarkTransactionalRate(b *testing.B) {
	s, c := startCluster(b, local.KafkaDev)
	rate := func(topic string, opts ...kgo.Opt) float64 {
		s.createTopic(topic, 12)
		c.Await(topic, local.Online)
		p := s.franz(append(opts, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
		produceFor(b, p, len(opts) > 0, 12, time.Hour) // the first transaction of a cluster is slow
		began := time.Now()
		for left := b.N; left > 0; {
			left -= produceFor(b, p, len(opts) > 0, left, 100*time.Millisecond)
		}
		must(b, p.Flush(within(b)))
		return float64(b.N) / time.Since(began).Seconds()
	}
	idempotent, transactional := rate("idempotent"), rate("transactional", kgo.TransactionalID("bench"))
	b.ReportMetric(idempotent, "idempotent/s")
	b.ReportMetric(transactional, "transactional/s")
	b.ReportMetric(transactional/idempotent, "ratio")
}

// produceFor produces at most limit records within a period, and returns how many. It waits for them only
// in a transaction.
func produceFor(b *testing.B, p *kgo.Client, transactional bool, limit int, period time.Duration) (n int) {
	b.Helper()
	if transactional {
		must(b, p.BeginTransaction())
	}
	ctx, value := b.Context(), make([]byte, 128)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			b.Error(err)
		}
	}
	for end := time.Now().Add(period); n < limit && (n%64 != 0 || time.Now().Before(end)); n++ {
		p.Produce(ctx, &kgo.Record{Value: value}, check)
	}
	if transactional {
		must(b, p.Flush(ctx))
		must(b, p.EndTransaction(ctx, kgo.TryCommit))
	}
	return n
}

// BenchmarkTransactionLatency compares the median time of a whole transaction of one record with that of
// one idempotent produce, b.N times in turn. Run it with a fixed -benchtime, such as 500x.
func BenchmarkTransactionLatency(b *testing.B) {
	s, c := startCluster(b, local.KafkaDev)
	s.createTopic("t", 1)
	c.Await("t", local.Online)
	plain, p := s.franz(kgo.DefaultProduceTopic("t")), s.franz(kgo.DefaultProduceTopic("t"), kgo.TransactionalID("bench"))
	var publishes, transactions []time.Duration
	for range b.N {
		began := time.Now()
		must(b, plain.ProduceSync(b.Context(), kgo.StringRecord("v")).FirstErr())
		published := time.Now()
		produceFor(b, p, true, 1, time.Hour)
		publishes, transactions = append(publishes, published.Sub(began)), append(transactions, time.Since(published))
	}
	median := func(all []time.Duration) float64 {
		return slices.Sorted(slices.Values(all))[len(all)/2].Seconds() * 1000
	}
	b.ReportMetric(median(publishes), "publish-ms")
	b.ReportMetric(median(transactions), "transaction-ms")
	b.ReportMetric(median(transactions)/median(publishes), "ratio")
}
