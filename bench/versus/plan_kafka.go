// SPDX-License-Identifier: Apache-2.0

package main

import (
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// The cells of the Kafka rows: Margay's listener, and the cluster that -kafka names.
const (
	listenerCell = "margay-kafka"
	clusterCell  = "kafka"
)

// kafka returns the rows that franz-go drives, with three replicas and acks=all.
func (p planner) kafka() []row {
	if !p.quick {
		p.warmup = "1s" // each partition's first record creates its files
	}
	one := systems.Load{Workload: "pub", Clients: 1, InFlight: 2000, Size: 128}
	many := systems.Load{Workload: "pub", Clients: 64, InFlight: 1, Size: 128, Shards: 12, Keys: 100_000}
	read := func(shards int) systems.Load {
		return systems.Load{Workload: "sub", Size: 128, Shards: shards, Messages: p.backlog(1_000_000)}
	}
	return []row{
		p.kafkaRow("kafka-1", "Produce 128 B, one partition", one),
		p.kafkaRow("kafka-12", "Produce 128 B, 12 partitions", spread("pub", 12, 128)),
		p.kafkaRow("kafka-linger", "Produce 128 B, 12 partitions, 5 ms linger", spread("pub", 12, 128), "-linger", "5ms"),
		p.kafkaRow("kafka-1k", "Produce 1 KiB, 12 partitions", spread("pub", 12, 1024)),
		p.kafkaRow("kafka-snappy", "Produce 128 B, 12 partitions, snappy", spread("pub", 12, 128), "-compression", "snappy"),
		p.kafkaRow("kafka-64", "Produce 128 B, 12 partitions, 64 producers, one in flight each", many),
		p.kafkaRow("kafka-consume-1", "Consume 128 B, one partition", read(1)),
		p.kafkaRow("kafka-consume-12", "Consume 128 B, 12 partitions", read(12)),
	}
}

// kafkaRow compares the listener with the cluster of -kafka, if there is one. Without args, which are
// for franz-go alone, it also shows the native client.
func (p planner) kafkaRow(id, what string, l systems.Load, args ...string) row {
	l.Duration, l.Warmup = p.duration, p.warmup
	r := table.Row{
		ID: id, What: "Kafka protocol: " + what,
		Note: "franz-go is idempotent, with acks=all on three replicas, over plain TCP. Unless stated, it does not linger " +
			"or compress, and has 2,000 records in flight. On 12 partitions, produced records have random keys.",
	}
	listener := rate(listenerCell, "Margay, franz-go", p.MargayKafka(l, args...), "")
	listener.hasBaseline = true
	cells := []cell{listener}
	if len(args) == 0 {
		l.Transport = "tls"
		cells = append(cells, rate(mt, "Margay, native client, TLS", p.MargayCluster(l), ""))
	}
	if p.kafkaBrokers != "" {
		cells = append(cells, rate(clusterCell, "Kafka cluster, franz-go", p.Kafka(p.kafkaBrokers, l, args...), ""))
		r.Claims = append(r.Claims, overKafka(id))
	}
	return named(r, cells...)
}

func overKafka(row string) table.Claim {
	return also(claim(row, listenerCell, clusterCell, "relative to the Kafka cluster", 1))
}
