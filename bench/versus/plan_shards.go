// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strconv"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

const (
	// oneShard is the suffix of the cells that repeat a row's load on a single shard.
	oneShard = "-one"

	shardsNote = "One client gives each record a random one of 100,000 keys, which selects its shard. Unless a rate is given, " +
		"2,000 records are in flight. JetStream has one stream per shard, and a connection to each leader."
)

// sharding returns the rows that spread records over the shards of three brokers.
func (p planner) sharding() []row {
	if !p.quick {
		p.warmup = "1s" // each shard's first record creates its files
	}
	hundred := p.scaling("shards-100", 100, 0.42, p.shardedJetStream("js-async", spread("pub", 100, 128)))
	hundred.Claims = append(hundred.Claims, bothTransports(hundred.ID, "js-async", "JetStream, unflushed", 2.5)...)
	return []row{
		p.scaling("shards-12", 12, 0.7), hundred, p.scaling("shards-1000", 1000, 0.1),
		p.kibibyte(1), p.kibibyte(12), p.shardedLatency(), p.shardedDelivery(), p.manyLogs(),
	}
}

func spread(workload string, shards, size int) systems.Load {
	return systems.Load{Workload: workload, Clients: 1, InFlight: 2000, Size: size, Shards: shards, Keys: 100_000}
}

func (p planner) shardedJetStream(id string, l systems.Load) cell {
	if id == "js-always" {
		return p.jetStreamCluster(id, "JetStream, flushed", "always", "async", l)
	}
	return p.jetStreamCluster(id, "JetStream, unflushed", "default", "async", l)
}

// onOneShard returns Margay's cells for the load on a single shard.
func (p planner) onOneShard(l systems.Load) []cell {
	l.Shards = 1
	return variant(p.margayCluster(l), oneShard, "one shard")
}

// bothTransports claims a ratio to another system. Only the default transport decides the row.
func bothTransports(row, against, system string, atLeast float64) []table.Claim {
	return []table.Claim{
		claim(row, mq, against, "QUIC relative to "+system, atLeast),
		also(claim(row, mt, against, "TLS relative to "+system, atLeast)),
	}
}

func (p planner) scaling(id string, shards int, atLeast float64, others ...cell) row {
	if p.quick {
		shards = min(shards, 100)
	}
	l := spread("pub", shards, 128)
	return named(table.Row{
		ID: id, What: fmt.Sprintf("Replicated publish, 128 B, %s shards", table.Count(shards)), Note: shardsNote,
		Claims: []table.Claim{
			claim(id, mq, mq+oneShard, "QUIC relative to one shard", atLeast),
			also(claim(id, mt, mt+oneShard, "TLS relative to one shard", atLeast)),
		},
	}, slices.Concat(p.margayCluster(l), p.onOneShard(l), others)...)
}

func (p planner) kibibyte(shards int) row {
	id, l, target := fmt.Sprint("shards-1k-", shards), spread("pub", shards, 1024), 1.0
	if shards == 1 {
		target = 1.4
	}
	return named(table.Row{
		ID: id, What: "Replicated publish, 1 KiB, " + table.Plural(shards, "shard", "shards"), Note: shardsNote,
		Claims: bothTransports(id, "js-async", "JetStream, unflushed", target),
	}, append(p.margayCluster(l), p.shardedJetStream("js-async", l))...)
}

// steadily returns 5,000 records of 1 KiB a second over 100 shards.
func steadily(workload string) systems.Load {
	l := spread(workload, 100, 1024)
	l.Rate, l.InFlight = 5000, 5000
	return l
}

func p99Claim(row, against, what string, atMost float64) table.Claim {
	c := claim(row, mq, against, "p99 relative to "+what, 0)
	c.Of[0].Extra, c.Against.Extra, c.AtMost = table.P99, table.P99, atMost
	return c
}

func (p planner) shardedLatency() row {
	const id = "shards-latency"
	l := steadily("latency")
	return named(table.Row{
		ID: id, What: "Publish 1 KiB at 5,000/s to 100 shards", Note: shardsNote,
		Claims: []table.Claim{p99Claim(id, mq+oneShard, "one shard", 3)},
	}, p.margayCluster(l)[0], p.onOneShard(l)[0])
}

func (p planner) shardedDelivery() row {
	const id = "shards-delivery"
	l := steadily("fanout")
	return named(table.Row{
		ID: id, What: "Publish 1 KiB at 5,000/s to 100 shards, until a live subscriber has it",
		Note:   "JetStream delivers through one unreplicated push consumer per stream, without acks.",
		Claims: []table.Claim{p99Claim(id, "js-always", "JetStream, flushed", 0.5)},
	}, p.margayCluster(l)[0], p.shardedJetStream("js-always", l))
}

func (p planner) manyLogs() row {
	const id = "shards-logs"
	over := func(name, system string, logs int) cell {
		return rate(name, system, p.Replicated("logs", "-n", strconv.Itoa(logs), "-idle", p.duration), "")
	}
	return named(table.Row{
		ID: id, What: "100 publishers with one record in flight each, flushes delayed by 2 ms",
		Note:   "The 100 waiting publishers share one client. The brokers add the delay to each flush, as a network disk would.",
		Claims: []table.Claim{claim(id, mq, mq+oneShard, "100 logs relative to one", 0.5)},
	}, over(mq, "Margay, QUIC clients, a log each", 100), over(mq+oneShard, "Margay, QUIC clients, one shared log", 1))
}
