// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// row is a row of the table with its cells.
type row struct {
	table.Row
	cells []cell
	// partial is set if -only chose fewer cells than the report shows.
	partial bool
	// slow is set if a cell moves a fixed amount of data, which can take minutes.
	slow bool
	// overBaseline holds the claims that -baseline adds to a row of one cell, which then keeps its own.
	// Each is against the same value of the baseline.
	overBaseline []table.Claim
}

// planner builds rows.
type planner struct {
	systems.Binaries
	duration, warmup string
	kills            int
	quick            bool
	kafkaBrokers     string // addresses of a Kafka cluster to compare with; empty for none
	tierSettings     string // comma-separated settings of the brokers' store; empty for a directory
}

// plan returns all rows with all their cells.
func (p planner) plan() []row {
	return arrange(slices.Concat(
		p.publishing(), p.transporting(), p.delivering(), p.caching(), p.watching(), p.queueing(),
		p.remembering(), p.replicating(), p.sharding(), p.tiering(), p.kafka(), p.kafkaInBulk(), p.lossy(),
		p.betweenBrokers(), p.cpuTimes(), p.careful(), p.processing(),
	))
}

// named adds cells to a row, prefixing their names with the row's.
func named(r table.Row, cells ...cell) row {
	for i := range cells {
		cells[i].ID = r.ID + "/" + cells[i].ID
		r.Cells = append(r.Cells, cells[i].Cell)
	}
	return row{Row: r, cells: cells}
}

func rate(id, system string, j systems.Job, needs string) cell {
	return cell{ID: id, System: system, Unit: "/s", job: j, needs: needs}
}

// bytesRate converts a cell's rate from messages to bytes per second.
func bytesRate(c cell) cell {
	c.Unit = "MB/s"
	c.value = func(o output) float64 { return float64(o.Bytes) / o.Seconds / 1e6 }
	return c
}

// variant appends to the ids and the systems of cells, and returns them.
func variant(cells []cell, id, system string) []cell {
	for i := range cells {
		cells[i].ID += id
		cells[i].System += ", " + system
	}
	return cells
}

// The names of the cells that most rows have.
const (
	mq = "margay-quic"
	mt = "margay-tls"
)

func (p planner) margay(l systems.Load) []cell {
	l.Duration, l.Warmup = p.duration, p.warmup
	var cells []cell
	for _, t := range []string{"quic", "tls"} {
		l.Transport = t
		c := rate("margay-"+t, "Margay, "+strings.ToUpper(t), p.Margay(l), "")
		c.extra = ofNode
		cells = append(cells, c)
	}
	return cells
}

// peer returns a cell of a peer. via selects how it publishes, if it has several ways.
func (p planner) peer(id, system, name, mode, via string, l systems.Load) cell {
	l.Duration, l.Warmup, l.Mode, l.Via = p.duration, p.warmup, mode, via
	l.Fsync, l.Storage, l.Transport = "", "", ""
	return rate(id, system, p.Peer(name, l), name)
}

// Names of extra values that only a node has.
const (
	recordsPerFlush = "records_per_flush"
	allocsPerRecord = "allocations_per_record"
	allocsPerBatch  = "allocations_per_batch"
)

// ofNode extracts a run's values from the node's metrics. The node was started for this run alone.
func ofNode(o output) map[string]float64 {
	e := map[string]float64{}
	per := func(name string, all, n float64) {
		if n > 0 {
			e[name] = all / n
		}
	}
	m := o.Metrics
	per(recordsPerFlush, m["margay_flush_records_sum"], m["margay_flush_records_count"])
	per(allocsPerRecord, m["go_memstats_mallocs_total"], m[`margay_publish_records_total{result="stored"}`])
	per(allocsPerBatch, m["go_memstats_mallocs_total"], m["margay_append_batches_total"])
	return e
}

// claim sets the target that one cell of a row reaches a multiple of another.
func claim(row, of, against, what string, atLeast float64) table.Claim {
	return table.Claim{
		What: what, Of: []table.Operand{{Cell: row + "/" + of}}, Against: table.Operand{Cell: row + "/" + against}, AtLeast: atLeast,
	}
}

func withTLS(l systems.Load) systems.Load {
	l.TLS = true
	return l
}

// also marks a claim as informational.
func also(c table.Claim) table.Claim {
	c.Also = true
	return c
}

func (p planner) publishing() []row {
	load := systems.Load{Workload: "pub", Clients: 1, InFlight: 500, Size: 128}
	one128 := slices.Concat(p.margay(load), []cell{
		p.peer("js-async", "JetStream, unflushed", "nats", "default", "async", load),
		p.peer("js-fast", "JetStream fast batch, unflushed", "nats", "default", "fast", load),
		p.peer("js-always", "JetStream, flushed", "nats", "always", "async", load),
		p.peer("redis-always", "Redis, flushed", "redis", "always", "", load),
	})
	one128 = append(one128, p.peer("js-async-tls", "JetStream, async, over TLS", "nats", "default", "async", withTLS(load)))
	load.Size = 1024
	one1k := slices.Concat(p.margay(load), []cell{
		p.peer("js-async", "JetStream, unflushed", "nats", "default", "async", load),
		p.peer("js-always", "JetStream, flushed", "nats", "always", "async", load),
	})
	return slices.Concat([]row{
		named(table.Row{
			ID: "publish-128", What: "Durable publish, 128 B, one client, 500 in flight",
			Claims: []table.Claim{
				claim("publish-128", mq, "js-async", "QUIC over JetStream async", 2),
				claim("publish-128", mq, "js-fast", "QUIC over JetStream fast batch", 1.5),
				claim("publish-128", mq, "js-always", "QUIC over JetStream always", 40),
				claim("publish-128", mq, "redis-always", "QUIC over Redis always", 1.2),
				also(claim("publish-128", mt, "redis-always", "TLS over Redis always", 1.2)),
				also(claim("publish-128", mt, "js-async-tls", "TLS over JetStream async, TLS", 2)),
			},
		}, one128...),
		named(table.Row{
			ID: "publish-1k", What: "Durable publish, 1 KiB, one client, 500 in flight",
			Claims: []table.Claim{
				claim("publish-1k", mq, "js-async", "QUIC over JetStream async", 1.5),
				claim("publish-1k", mq, "js-always", "QUIC over JetStream always", 20),
			},
		}, one1k...),
	}, p.oneInFlight(), p.derived())
}

func (p planner) oneInFlight() []row {
	many := systems.Load{Workload: "pub", Clients: 64, InFlight: 1, Size: 128}
	one := many
	one.Clients = 1
	durable := func(l systems.Load) []cell {
		return slices.Concat(p.margay(l), []cell{
			p.peer("js-always", "JetStream, flushed", "nats", "always", "sync", l),
			p.peer("redis-always", "Redis, flushed", "redis", "always", "", l),
			p.peer("redis-tls", "Redis with TLS, flushed", "redis", "always", "", withTLS(l)),
			p.peer("etcd", "etcd", "etcd", "", "", l),
		})
	}
	unflushed := func(l systems.Load) []cell {
		l.Fsync = "never"
		return slices.Concat(p.margay(l), []cell{
			p.peer("js", "JetStream", "nats", "default", "sync", l),
			p.peer("redis", "Redis XADD, every second", "redis", "default", "", l),
		})
	}
	better := func(row string) table.Claim {
		c := claim(row, mq, "js", "the better of QUIC and TLS vs JetStream", table.Near)
		c.Of = append(c.Of, table.Operand{Cell: row + "/" + mt})
		return c
	}
	return []row{
		named(table.Row{
			ID: "publish-64", What: "Durable publish, 128 B, 64 clients, one in flight each",
			Claims: []table.Claim{
				claim("publish-64", mq, "js-always", "QUIC over JetStream always", 5),
				claim("publish-64", mt, "redis-always", "TLS vs Redis always", 0.9),
				claim("publish-64", mt, "redis-tls", "TLS vs Redis always with TLS", 1.1),
				also(claim("publish-64", mq, "etcd", "QUIC vs etcd", table.Near)),
			},
		}, durable(many)...),
		named(table.Row{
			ID: "publish-1", What: "Durable publish, 128 B, one client, one in flight",
			Claims: []table.Claim{
				claim("publish-1", mq, "js-always", "QUIC vs JetStream always", table.Near),
				claim("publish-1", mt, "js-always", "TLS over JetStream always", 1.2),
			},
		}, durable(one)...),
		named(table.Row{
			ID: "unflushed-1", What: "Publish, not flushed, 128 B, one client, one in flight",
			Claims: []table.Claim{better("unflushed-1")},
		}, unflushed(one)...),
		named(table.Row{
			ID: "unflushed-64", What: "Publish, not flushed, 128 B, 64 clients, one in flight each",
			Claims: []table.Claim{better("unflushed-64")},
		}, unflushed(many)...),
	}
}

// derived returns the rows that compare cells of earlier rows.
func (p planner) derived() []row {
	number := func(what, cell, extra, unit string, n float64) table.Claim {
		return table.Claim{What: what, Of: []table.Operand{{Cell: cell, Extra: extra}}, Number: n, Unit: unit}
	}
	perFlush := number("records that one flush makes durable, 64 waiting, QUIC", "publish-64/"+mq, recordsPerFlush, "", waiting)
	perFlush.AtLeast = 0.25
	allocs := number("allocations per record at 500 in flight, transport included", "publish-128/"+mq, allocsPerRecord, "", 1)
	allocs.AtMost = 1
	show := func(system, cell, extra string) table.Shown {
		return table.Shown{System: system, Value: table.Operand{Cell: cell, Extra: extra}}
	}
	return []row{
		{
			ID: "group-commit", What: "Group commit: 64 waiters, one shard",
			Note: "Publishers acknowledged by one flush arrive during the next, " +
				"so in a closed loop each flush serves about half of them.",
			Shown: []table.Shown{
				show("records per flush, 64 waiting, QUIC", "publish-64/"+mq, recordsPerFlush),
				show("records per flush, 64 waiting, TLS", "publish-64/"+mt, recordsPerFlush),
				show("records per flush, one waiting, QUIC", "publish-1/"+mq, recordsPerFlush),
			},
			Claims: []table.Claim{perFlush},
		},
		{
			ID: "allocations", What: "Allocations of the broker in steady state",
			Note: "All allocations of the process since its start, by its own metrics, over the records and batches that it stored.",
			Shown: []table.Shown{
				show("for each record at 500 in flight, QUIC", "publish-128/"+mq, allocsPerRecord),
				show("for each record at 500 in flight, TLS", "publish-128/"+mt, allocsPerRecord),
				show("for each batch at 500 in flight, QUIC", "publish-128/"+mq, allocsPerBatch),
				show("for each batch at 500 in flight, TLS", "publish-128/"+mt, allocsPerBatch),
			},
			Claims: []table.Claim{allocs},
		},
	}
}

// waiting is how many clients wait in the row publish-64.
const waiting = 64
