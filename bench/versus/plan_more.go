// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strconv"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

func (p planner) raw(id, system, transport string, args ...string) cell {
	return rate(id, system, p.Raw(transport, append([]string{"-duration", p.duration, "-warmup", p.warmup}, args...)...), "")
}

func megabytes(cells []cell) []cell {
	for i := range cells {
		cells[i] = bytesRate(cells[i])
	}
	return cells
}

// transporting returns the rows that compare Margay with the limits of the transport and the disk.
func (p planner) transporting() []row {
	log := systems.Load{Workload: "pub", Clients: 1, InFlight: 4000, Size: 4096, Storage: "memory", Fsync: "never"}
	shards := func(id, what string, n, connections int) cell {
		l := systems.Load{
			Workload: "pub", Clients: n, Connections: connections, Shards: n, InFlight: 64, Size: 128, Transport: "quic",
			Duration: p.duration, Warmup: p.warmup,
		}
		c := rate(id, fmt.Sprintf("Margay, %d shards, a publisher each, %s", n, what), p.Margay(l), "")
		c.extra = ofNode
		return c
	}
	return []row{
		named(table.Row{
			ID: "memory-4k", What: "Log in memory, 4 KiB, one way, 4,000 in flight",
			Note: "The raw transports write 64 KiB at a time, which is faster than 4 KiB at a time would be: Margay joins records before it writes.",
			Claims: []table.Claim{
				claim("memory-4k", mq, "raw-quic", "QUIC vs raw quic-go", 0.7),
				claim("memory-4k", mt, "raw-tls", "TLS vs raw TLS", 0.6),
			},
		}, megabytes(slices.Concat(p.margay(log), []cell{
			p.raw("raw-quic", "raw quic-go", "quic", "-workload", "upload", "-size", "65536"),
			p.raw("raw-tls", "raw TLS over TCP, one way, writes of 64 KiB", "tls", "-workload", "upload", "-size", "65536"),
		}))...),
		p.storage(),
		named(table.Row{
			ID: "shards", What: "Many shards, flushed, 64 in flight for each publisher",
			Note: "Publishers of one program share a connection. With one for each, 256 of them cost more than their shards do.",
			Claims: []table.Claim{
				claim("shards", "shards-256", "shards-8", "256 shards vs 8, over 8 connections", 0.8),
				also(claim("shards", "shards-256-own", "shards-8", "the same, over 256 connections", 0.8)),
			},
		},
			shards("shards-8", "8 connections", 8, 8), shards("shards-256", "8 connections", 256, 8),
			shards("shards-256-own", "a connection each", 256, 256)),
	}
}

// storage returns the row that alternates with bare writes in one command, so each result has both
// sides.
func (p planner) storage() row {
	const bare = "bare_mb_per_second"
	c := cell{
		ID: "margay", System: "Margay's log", Unit: "MB/s",
		job:   p.Storage("--writers", "8", "--batch", "64KiB", "--rounds", "2", "--duration", p.duration),
		value: func(o output) float64 { return o.Storage.BytesPerSecond / 1e6 },
		extra: func(o output) map[string]float64 { return map[string]float64{bare: o.Bare.BytesPerSecond / 1e6} },
	}
	against := claim("storage", "margay", "margay", "the log vs bare writes with the same flushes", 0.9)
	against.Against.Extra = bare
	return named(table.Row{
		ID: "storage", What: "Storage alone, batches of 64 KiB, flushed, 8 writers",
		Shown:  []table.Shown{{System: "bare writes, interleaved", Unit: "MB/s", Value: table.Operand{Cell: "storage/margay", Extra: bare}}},
		Claims: []table.Claim{against},
	}, c)
}

// delivering returns the rows for fan-out and replay.
func (p planner) delivering() []row {
	var rows []row
	for _, f := range []struct {
		name                     string
		subscribers, connections int
		want                     float64
	}{{"10", 10, 10, table.Near}, {"100", 100, 10, 1.5}, {"own", 100, 100, table.Near}, {"1000", 1000, 100, 1.5}} {
		id := "fanout-" + f.name
		l := systems.Load{
			Workload: "fanout", Clients: 1, Size: 128, Subscribers: f.subscribers, Connections: f.connections, Storage: "memory", Fsync: "never",
		}
		cells := append(p.margay(l), p.peer("nats", "core NATS", "nats", "default", "core", l))
		l.TLS = true
		cells = append(cells, p.peer("nats-tls", "core NATS with TLS", "nats", "default", "core", l))
		rows = append(rows, named(table.Row{
			ID: id, What: fmt.Sprintf("Fan-out, 128 B, to %d subscribers on %d connections; deliveries", f.subscribers, f.connections),
			Note: "Fan-out counts deliveries. Margay uses an in-memory stream, because core NATS stores nothing.",
			Claims: []table.Claim{
				claim(id, mq, "nats", "QUIC over core NATS", f.want),
				also(claim(id, mt, "nats", "TLS over core NATS", f.want)),
				also(claim(id, mt, "nats-tls", "TLS over core NATS, TLS", f.want)),
			},
		}, cells...))
	}
	messages := func(n int64) int64 {
		if p.quick {
			return n / 10
		}
		return n
	}
	small := systems.Load{Workload: "sub", Size: 128, Messages: messages(300_000), Fsync: "never"}
	large := systems.Load{Workload: "sub", Size: 4096, Messages: messages(50_000), Fsync: "never"}
	js := func(l systems.Load) cell {
		return p.peer("js", "JetStream", "nats", "default", "async", l)
	}
	return append(rows,
		named(table.Row{
			ID: "replay-128", What: "Replay from disk, 128 B",
			Claims: []table.Claim{
				claim("replay-128", mq, "js", "QUIC over JetStream", 3),
				also(claim("replay-128", mt, "js", "TLS over JetStream", 3)),
			},
		}, append(p.margay(small), js(small))...),
		named(table.Row{
			ID: "replay-4k", What: "Replay from disk, 4 KiB",
			Note: "Replay reads a log that is in the page cache. Raw quic-go is the transport alone.",
			Claims: []table.Claim{
				claim("replay-4k", mq, "raw-quic", "QUIC vs raw quic-go", 0.9),
				claim("replay-4k", mt, "js", "TLS over JetStream", 2),
			},
		}, megabytes(append(
			p.margay(large), js(large),
			p.raw("raw-quic", "raw quic-go", "quic", "-workload", "download", "-size", "65536"),
		))...),
		p.replaysAndLive(),
	)
}

// remembering returns the rows for memory use.
func (p planner) remembering() []row {
	const twice = 2 // machine noise does not affect memory
	amount := func(id, system, unit string, j systems.Job, value func(output) float64) cell {
		return cell{ID: id, System: system, Unit: unit, job: j, value: value}
	}
	number := func(row, of, what, unit string, n float64) table.Claim {
		return table.Claim{What: what, Of: []table.Operand{{Cell: row + "/" + of}}, Number: n, Unit: unit, AtMost: 1}
	}
	rss := func(o output) float64 { return float64(o.Idle.RSS) / 1e6 }
	each := func(o output) float64 { return float64(o.Idle.Bytes) / 1e3 }
	connections, lanes := "500", "10000"
	if p.quick {
		connections, lanes = "50", "500"
	}
	idle := claim("connection", mq, "raw-quic", "an idle connection vs raw quic-go's", 0)
	idle.AtMost = 1.2
	return []row{
		named(table.Row{
			ID: "idle", What: "An idle node: resident memory", Rounds: twice,
			Claims: []table.Claim{number("idle", "margay", "resident memory", "MB", 40)},
		}, amount("margay", "Margay", "MB", p.Driver("-measure", "process"), rss)),
		named(
			table.Row{ID: "connection", What: "An idle connection: memory of the server", Rounds: twice, Claims: []table.Claim{idle}},
			amount(mq, "Margay, QUIC", "KB", p.Driver("-measure", "connections", "-n", connections, "-transport", "quic"), each),
			amount(mt, "Margay, TLS", "KB", p.Driver("-measure", "connections", "-n", connections, "-transport", "tls"), each),
			amount("raw-quic", "raw quic-go", "KB", p.Raw("quic", "-workload", "idle", "-connections", connections), each),
			amount("raw-tls", "raw TLS over TCP", "KB", p.Raw("tls", "-workload", "idle", "-connections", connections), each),
		),
		named(table.Row{
			ID: "lane", What: "An idle subscription: memory of the server", Rounds: twice,
			Claims: []table.Claim{number("lane", mq, "a subscription's lane, of "+lanes, "KB", 18)},
		}, amount(mq, "Margay, QUIC", "KB", p.Driver("-measure", "lanes", "-n", lanes, "-transport", "quic"), each)),
		named(table.Row{
			ID: "routing", What: "Routing a publish to its shard", Rounds: twice,
			Claims: []table.Claim{number("routing", "margay", "one look-up", "ns", 20)},
		}, amount("margay", "Margay", "ns", p.Alone("-measure", "routing"), func(o output) float64 { return 1e9 / o.Rate })),
	}
}

// lossy returns the rows that compare the transports across a bad network.
func (p planner) lossy() []row {
	across := func(id, what string, l systems.Load) row {
		l.Duration, l.Warmup = "6s", "1s"
		if p.quick {
			l.Duration, l.Warmup = p.duration, p.warmup
		}
		over := func(id, system, transport, congestion string) cell {
			l.Transport = transport
			return rate(id, system, p.Lossy(l, congestion), "")
		}
		return named(table.Row{
			ID: id, What: what, Rounds: 1,
			Note: "The link adds 40 ms per round trip and drops 1% of IP packets at random in each direction. " +
				"TLS depends on the kernel's congestion control; CUBIC is the Linux default. Each figure covers " + l.Duration + " on one stream.",
		}, over(mq, "QUIC", "quic", "cubic"), over(mt, "TLS, CUBIC", "tls", "cubic"), over(mt+"-bbr", "TLS, BBR", "tls", "bbr"))
	}
	return []row{
		across("lossy-publish", "Publish, 2,000 in flight", systems.Load{Workload: "pub", InFlight: 2000}),
		across("lossy-latency", "Publish at 500/s", systems.Load{Workload: "latency", Rate: 500}),
	}
}

// replaysAndLive returns the row for the latency of live traffic while the node reads history.
func (p planner) replaysAndLive() row {
	const id = "history-live"
	records := 2_000_000
	if p.quick {
		records = 50_000
	}
	number := func(name string) table.Operand { return table.Operand{Cell: id + "/" + mq, Extra: name} }
	median, all, alone := number(""), number("replay_rate"), number("alone_replay_rate")
	job := p.Driver("-measure", "replays", "-n", strconv.Itoa(records), "-duration", p.duration)
	r := named(table.Row{
		ID: id, What: "Publish to delivery, concurrently with 16 filtered replays of " + table.Count(records) + " records",
		Note: "A filtered replay selects one key of 10,000. Its rate counts the records that the broker examines.",
		Shown: []table.Shown{
			{System: "p99", Unit: "s", Value: number("p99_seconds")},
			{System: "median without replays", Unit: "s", Value: number("quiet_median_seconds")},
			{System: "the 16 replays", Unit: "/s", Value: all},
			{System: "one replay alone", Unit: "/s", Value: alone},
		},
		Claims: []table.Claim{{What: "median", Of: []table.Operand{median}, Number: 0.010, Unit: "s", AtMost: 1}},
	}, numberCell(mq, "median", "median_seconds", "s", job, ""))
	r.overBaseline = []table.Claim{
		{What: "the 16 replays over the baseline", Of: []table.Operand{all}, AtLeast: 0.6},
		{What: "one replay alone over the baseline", Of: []table.Operand{alone}, AtLeast: table.Near},
	}
	return r
}

// withBaseline adds to a row of one cell the same cell for another margay binary, and the claims about it.
func (p planner) withBaseline(r row, binary string) row {
	ours := r.cells[0]
	old := ours
	old.ID, old.System, old.job = ours.ID+"-baseline", "baseline "+ours.System, p.WithMargay(ours.job, binary)
	r.cells, r.Cells = []cell{ours, old}, []table.Cell{ours.Cell, old.Cell}
	r.Shown = slices.Clone(r.Shown)
	for _, s := range r.Shown {
		s.System, s.Value.Cell = "baseline "+s.System, old.ID
		r.Shown = append(r.Shown, s)
	}
	r.Claims = slices.Clone(r.Claims)
	for _, c := range r.overBaseline {
		c.Against = table.Operand{Cell: old.ID, Extra: c.Of[0].Extra}
		r.Claims = append(r.Claims, c)
	}
	return r
}
