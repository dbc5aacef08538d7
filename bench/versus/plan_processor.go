// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strconv"

	"margay.dev/bench/internal/table"
)

// clientHeap names an extra value: the largest live heap of the processor's process.
const clientHeap = "client_heap_bytes"

// processing returns the rows of exactly-once processing.
func (p planner) processing() []row {
	return []row{p.processorBacklog(), p.processorLatency(), p.processorKeys()}
}

// nativeProcessors returns Margay's cells for each transport.
func (p planner) nativeProcessors(args ...string) []cell {
	return []cell{
		rate(mq, "Margay, QUIC", p.Processor(append([]string{"-transport", "quic"}, args...)...), ""),
		rate(mt, "Margay, TLS", p.Processor(append([]string{"-transport", "tls"}, args...)...), ""),
	}
}

// franzProcessors returns franz-go's cell for Margay's listener, and one for the cluster of -kafka if there is one.
func (p planner) franzProcessors(poll int, args ...string) []cell {
	size := strconv.Itoa(poll)
	args = append([]string{"-poll", size}, args...)
	what := "franz-go, polls of " + table.Count(poll)
	cells := []cell{rate("franz-"+size, what+", on Margay's Kafka listener", p.Processor(args...), "")}
	if p.kafkaBrokers != "" {
		cells = append(cells, rate(clusterCell+"-"+size, what+", on the Kafka cluster", p.KafkaProcessor(p.kafkaBrokers, args...), ""))
	}
	return cells
}

func (p planner) events(n int64) string { return strconv.FormatInt(p.backlog(n), 10) }

func (p planner) processorBacklog() row {
	const id = "processor-backlog"
	args := []string{"-keys", "10000", "-events", p.events(200_000)}
	r := named(table.Row{
		ID: id, What: "Process a backlog exactly once, 10,000 keys",
		Note: "Each JSON event updates its key's totals and yields one output record. All logs have three shards and three " +
			"replicas. Each run checks every output, and Margay's also its stored states. franz-go commits one transaction for " +
			"each poll, over plain TCP. Its state is in memory only, while Margay's is durable. A backlog's time runs from the " +
			"first handled event until the last output is committed.",
		Claims: []table.Claim{
			claim(id, mq, "franz-500", "QUIC over polls of 500", 2),
			claim(id, mt, "franz-500", "TLS over polls of 500", 2),
			also(claim(id, mq, "franz-8000", "QUIC vs polls of 8,000", 1)),
			also(claim(id, mt, "franz-8000", "TLS vs polls of 8,000", 1)),
		},
	}, slices.Concat(p.nativeProcessors(args...), p.franzProcessors(500, args...), p.franzProcessors(8000, args...))...)
	r.slow = true
	return r
}

func (p planner) processorLatency() row {
	const id = "processor-latency"
	args := []string{"-keys", "10000", "-rate", "1000", "-events", "8000"}
	if p.quick {
		args = []string{"-keys", "10000", "-rate", "1000", "-events", "4000", "-warmup", "0s"}
	}
	cells := slices.Concat(p.nativeProcessors(args...), p.franzProcessors(500, args...))
	for i := range cells {
		cells[i].Unit, cells[i].cost = "µs", true
		cells[i].value = func(o output) float64 { return extras(o)[table.P50] }
	}
	return named(table.Row{
		ID: id, What: "Process exactly once at 1,000 events a second: median latency",
		Note:   "Latency runs from when an event is due until a consumer has its committed output.",
		Claims: []table.Claim{atMost(id, mq, "franz-500", "QUIC over polls of 500", 0.5), atMost(id, mt, "franz-500", "TLS over polls of 500", 0.5)},
	}, cells...)
}

func (p planner) processorKeys() row {
	const id = "processor-keys"
	r := table.Row{
		ID: id, What: "Process a backlog exactly once: the time for ten times the keys",
		Note: "In the row with ten times the keys, the client uses QUIC. Its memory is the largest live heap that a collection has found.",
		Claims: []table.Claim{
			atMost(id, "many", "few", "ten times the keys", 10),
			atMost(id, "many", "few-short", "ten times the keys and the events", 10),
		},
	}
	timed := func(name string, keys int, events int64) cell {
		system := table.Count(keys) + " keys, " + table.Count(int(p.backlog(events))) + " events"
		r.Shown = append(r.Shown, table.Shown{
			System: system + ": the client's memory", Unit: "B", Value: table.Operand{Cell: id + "/" + name, Extra: clientHeap},
		})
		return cell{
			ID: name, System: system, Unit: "s", cost: true,
			job:   p.Processor("-transport", "quic", "-keys", strconv.Itoa(keys), "-events", p.events(events)),
			value: func(o output) float64 { return o.Seconds },
			extra: func(o output) map[string]float64 { return map[string]float64{clientHeap: o.Numbers[clientHeap]} },
		}
	}
	cells := []cell{timed("few-short", 10_000, 50_000), timed("few", 10_000, 500_000), timed("many", 100_000, 500_000)}
	keys := named(r, cells...)
	keys.slow = true
	return keys
}

// atMost sets the target that one cell of a row stays within a multiple of another.
func atMost(row, of, against, what string, multiple float64) table.Claim {
	c := claim(row, of, against, what, 0)
	c.AtMost = multiple
	return c
}
