// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

const (
	// franzBuffered is franz-go's default limit of buffered records.
	franzBuffered = 50_000
	// storedPerByte names an extra value: the size of one replica for one byte of values.
	storedPerByte = "stored_per_byte"
)

// bulkTarget holds the rates that Margay should reach, relative to the Kafka cluster, by the transport
// between its brokers.
type bulkTarget struct{ quic, tls float64 }

// kafkaInBulk returns the rows of a typical load test, in which franz-go lingers and buffers as it does
// by default.
func (p planner) kafkaInBulk() []row {
	produce := func(shards, size int) systems.Load {
		l := spread("pub", shards, size)
		l.InFlight = franzBuffered
		return l
	}
	consume := func(size int, records int64) systems.Load {
		return systems.Load{Workload: "sub", InFlight: franzBuffered, Size: size, Shards: 12, Messages: p.backlog(records)}
	}
	near := bulkTarget{quic: 0.9, tls: 0.9}
	zstd := []string{"-json", "-compression", "zstd"}
	return []row{
		p.bulkRow("kafka-bulk-12", "Produce 128 B, 12 partitions", near, produce(12, 128)),
		p.bulkRow("kafka-bulk-1", "Produce 128 B, one partition", near, produce(1, 128)),
		p.bulkRow("kafka-bulk-100", "Produce 128 B, 100 partitions", near, produce(100, 128)),
		p.bulkRow("kafka-bulk-1k", "Produce 1 KiB, 12 partitions", bulkTarget{quic: 0.7, tls: 0.9}, produce(12, 1024)),
		p.bulkRow("kafka-bulk-zstd", "Produce 1 KiB of JSON with zstd, 12 partitions", near, produce(12, 1024), zstd...),
		p.bulkRow("kafka-bulk-consume", "Consume 128 B, 12 partitions", near, consume(128, 2_000_000)),
		p.bulkRow("kafka-bulk-unzstd", "Consume 1 KiB of JSON with zstd, 12 partitions", near, consume(1024, 400_000), append(zstd, "-restart")...),
		p.bulkRow("kafka-bulk-recent", "Consume the same while the brokers have the producer's bytes", near, consume(1024, 400_000), zstd...),
	}
}

// bulkRow measures the listener with each transport between brokers, and the cluster of -kafka if there
// is one. args are for franz-go.
func (p planner) bulkRow(id, what string, target bulkTarget, l systems.Load, args ...string) row {
	l.Duration, l.Warmup = p.duration, p.warmup
	if !p.quick {
		l.Warmup = "1s" // each partition's first record creates its files
	}
	args = append([]string{"-linger", "10ms"}, args...)
	r := table.Row{
		ID: id, What: "Kafka protocol in bulk: " + what,
		Note: "franz-go is idempotent, with acks=all on three replicas, over plain TCP. It lingers for 10 ms, " +
			"buffers 50,000 records, and compresses only if stated.",
	}
	cells := []cell{
		rate(listenerCell, "Margay, franz-go", p.MargayKafka(l, args...), ""),
		rate(listenerQUICCell, "Margay, franz-go, QUIC between brokers", p.MargayKafka(l, slices.Concat(args, peersOverQUIC())...), ""),
	}
	for i := range cells {
		cells[i].hasBaseline = true
	}
	if p.kafkaBrokers != "" {
		cells = append(cells, rate(clusterCell, "Kafka cluster, franz-go", p.Kafka(p.kafkaBrokers, l, args...), ""))
		r.Claims = []table.Claim{
			claim(id, listenerCell, clusterCell, "relative to the Kafka cluster", target.tls),
			claim(id, listenerQUICCell, clusterCell, "the same with QUIC between brokers", target.quic),
		}
	}
	for i, c := range cells {
		cells[i].extra = func(o output) map[string]float64 { return map[string]float64{storedPerByte: o.Numbers[storedPerByte]} }
		if c.ID != listenerQUICCell { // the transport does not affect the files
			r.Shown = append(r.Shown, table.Shown{
				System: c.System + ": bytes stored per byte of values", Unit: "times",
				Value: table.Operand{Cell: id + "/" + c.ID, Extra: storedPerByte},
			})
		}
	}
	return named(r, cells...)
}
