// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// The cells of the Kafka rows: Margay's listener, and the cluster that -kafka names.
const (
	listenerCell     = "margay-kafka"
	listenerQUICCell = "margay-kafka-quic" // with QUIC between the brokers
	clusterCell      = "kafka"
)

// kafka returns the rows that franz-go drives, with three replicas and acks=all.
func (p planner) kafka() []row {
	if !p.quick {
		p.warmup = "1s" // each partition's first record creates its files
	}
	one := systems.Load{Workload: "pub", Clients: 1, InFlight: 2000, Size: 128}
	single := systems.Load{Workload: "pub", Clients: 1, InFlight: 1, Size: 128}
	many := systems.Load{Workload: "pub", Clients: 64, InFlight: 1, Size: 128, Shards: 12, Keys: 100_000}
	read := func(shards int) systems.Load {
		return systems.Load{Workload: "sub", Size: 128, Shards: shards, Messages: p.backlog(1_000_000)}
	}
	return []row{
		p.kafkaRow("kafka-1", "Produce 128 B, one partition", one),
		p.kafkaRow("kafka-12", "Produce 128 B, 12 partitions", spread("pub", 12, 128)),
		p.kafkaRow("kafka-linger", "Produce 128 B, 12 partitions, 5 ms linger", spread("pub", 12, 128), "-linger", "5ms"),
		p.kafkaBulk(),
		p.kafkaRow("kafka-snappy", "Produce 128 B, 12 partitions, snappy", spread("pub", 12, 128), "-compression", "snappy"),
		p.kafkaRow("kafka-lz4", "Produce 1 KiB of JSON, 12 partitions, lz4", spread("pub", 12, 1024), "-json", "-compression", "lz4"),
		p.kafkaRow("kafka-64", "Produce 128 B, 12 partitions, 64 producers, one in flight each", many),
		p.kafkaRow("kafka-single", "Produce 128 B, one partition, one in flight", single),
		p.kafkaRow("kafka-consume-1", "Consume 128 B, one partition", read(1)),
		p.kafkaRow("kafka-consume-12", "Consume 128 B, 12 partitions", read(12)),
		p.kafkaRow("kafka-consume-lz4", "Consume 128 B of JSON, 12 partitions, lz4", read(12), "-json", "-compression", "lz4"),
		p.kafkaFetchedBytes(),
		p.kafkaTail(),
		p.shareBacklog(),
		p.shareLatency(),
	}
}

// listenerCells returns the listener's cells for each transport between brokers. args are for franz-go.
func (p planner) listenerCells(l systems.Load, args []string) []cell {
	quicArgs := slices.Concat(args, []string{"-set", "cluster.peer_transport=quic"})
	overTLS := rate(listenerCell, "Margay, franz-go", p.MargayKafka(l, args...), "")
	overQUIC := rate(listenerQUICCell, "Margay, franz-go, QUIC between brokers", p.MargayKafka(l, quicArgs...), "")
	overTLS.hasBaseline, overQUIC.hasBaseline = true, true
	return []cell{overTLS, overQUIC}
}

// kafkaBulk compares 12 partitions with one, and counts the bytes that reach the disk.
func (p planner) kafkaBulk() row {
	const id = "kafka-1k"
	many := spread("pub", 12, 1024)
	r := p.kafkaRow(id, "Produce 1 KiB, 12 partitions", many)
	many.Duration, many.Warmup = p.duration, p.warmup
	one := many
	one.Shards, one.Keys = 1, 0
	lone := rate("one-partition", "Margay, franz-go, one partition", p.MargayKafka(one), "")
	lone.hasBaseline = true
	written := func(o output) float64 { return o.Numbers["disk_per_byte"] }
	more := named(r.Row, lone, p.kafkaCost("disk", "Bytes written per byte of values", "times", written, many))
	more.cells = slices.Concat(r.cells, more.cells)
	more.Claims = append(more.Claims, claim(id, listenerCell, "one-partition", "12 partitions over one", 0.8))
	return more
}

// kafkaCost returns a cell of the listener whose value should be low.
func (p planner) kafkaCost(id, system, unit string, value func(output) float64, l systems.Load, args ...string) cell {
	return cell{
		ID: id, System: system, Unit: unit, job: p.MargayKafka(l, args...),
		value: value, hasBaseline: true, cost: true,
	}
}

// kafkaFetchedBytes compares the bytes that a consumer receives with those that the producer sent.
func (p planner) kafkaFetchedBytes() row {
	l := systems.Load{Workload: "sub", Size: 256, InFlight: 2000, Messages: p.backlog(137_000)}
	ratio := func(o output) float64 { return o.Numbers["fetched_per_produced"] }
	r := table.Row{
		ID: "kafka-fetched", What: "Kafka protocol: Bytes fetched per byte produced, for 35 MB of JSON",
		Note: "franz-go produces with a linger of 5 ms, and kcat fetches.",
	}
	var cells []cell
	for _, codec := range []string{"zstd", "lz4"} {
		cells = append(cells, p.kafkaCost(codec, "Margay, "+codec, "times", ratio, l, "-json", "-kcat", "-restart", "-linger", "5ms", "-compression", codec))
		r.Claims = append(r.Claims, table.Claim{
			What: "fetched over produced, " + codec, Of: []table.Operand{{Cell: r.ID + "/" + codec}}, Number: 1, AtMost: 1.5,
		})
	}
	return named(r, cells...)
}

// kafkaTail measures the brokers' CPU time while five groups follow one producer.
func (p planner) kafkaTail() row {
	l := systems.Load{
		Workload: "fanout", Size: 1024, Shards: 3, Subscribers: 5, Rate: 10_000, InFlight: 10_000,
		Duration: p.duration, Warmup: p.warmup,
	}
	cpu := func(o output) float64 { return extras(o)[table.ServerCPU] }
	args := []string{"-json", "-compression", "lz4", "-linger", "5ms"}
	return named(table.Row{
		ID: "kafka-tail", What: "Kafka protocol: Brokers' CPU time per record, with five groups at the tail",
		Note: "franz-go produces 10,000 records of 1 KiB of JSON per second to three partitions, with lz4 and a linger of 5 ms.",
	},
		p.kafkaCost("franz-go", "Margay, franz-go", "µs", cpu, l, args...),
		p.kafkaCost("kcat", "Margay, kcat", "µs", cpu, l, append(args, "-kcat")...))
}

// shareRow compares a share group with native consumers under the same load.
func (p planner) shareRow(r table.Row, l systems.Load) row {
	cells := []cell{rate(listenerCell, "Margay, franz-go", p.MargayKafka(l), "")}
	if p.kafkaBrokers != "" {
		cells = append(cells, rate(clusterCell, "Kafka cluster, franz-go", p.Kafka(p.kafkaBrokers, l), ""))
	}
	l.Transport = "tls"
	return named(r, append(cells, rate(mt, "Margay, native client, TLS", p.MargayCluster(l), ""))...)
}

func (p planner) shareBacklog() row {
	const id = "kafka-share-work"
	return p.shareRow(table.Row{
		ID: id, What: "Kafka protocol: Consume a backlog in a share group, 128 B, 4 members",
		Note:   "The topic has three replicas. An accept counts once a quorum has flushed it. A member fetches up to 2,000 records at once.",
		Claims: []table.Claim{claim(id, listenerCell, mt, "share consumers over native ones", 0.5)},
	}, systems.Load{Workload: "work", Size: 128, Messages: p.backlog(200_000), Consumers: 4, MaxInFlight: 2000})
}

func (p planner) shareLatency() row {
	const id = "kafka-share-handle"
	p50 := func(cell string) table.Operand { return table.Operand{Cell: id + "/" + cell, Extra: table.P50} }
	l := systems.Load{Workload: "handle", Clients: 1, InFlight: 1, Size: 128, Duration: p.duration, Warmup: p.warmup}
	return p.shareRow(table.Row{
		ID: id, What: "Kafka protocol: Push to an idle share consumer, 128 B, one message in flight",
		Note: "From before the push until the handler has the message, on three replicas. The next push follows when the accept is confirmed.",
		Claims: []table.Claim{{
			What: "p50 vs the native one plus 5 ms", Of: []table.Operand{p50(listenerCell)}, Against: p50(mt), Margin: 5000, AtMost: 1,
		}},
	}, l)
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
	cells := p.listenerCells(l, args)
	r.Claims = append(r.Claims, also(claim(id, listenerCell, listenerQUICCell, "TLS over QUIC between brokers", 1)))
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
	cells := p.listenerCells(l, args)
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
