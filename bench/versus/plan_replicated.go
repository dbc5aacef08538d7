// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strconv"
	"strings"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// replicating returns the rows that run on three brokers.
func (p planner) replicating() []row {
	keys, shards, idle, mib := 1_000_000, "2000", "5s", "1024"
	kills := max(p.kills, 10)
	if p.quick {
		keys, shards, idle, mib, kills = 10_000, "100", "1s", "32", p.kills
	}
	return []row{
		p.quorumPipelined(),
		p.quorumOneInFlight("replicated-single", "one client", 1),
		p.quorumOneInFlight("replicated-clients", "64 clients", 64),
		p.quorumPut(),
		p.quorumQueue(),
		p.steady(),
		p.failover("replicated-failover", "`kill -9` of a stream's leader to the next acknowledgement", "0", kills, 2),
		p.fullFailover(),
		p.failover("replicated-cache", "`kill -9` of the leader of a cache of "+table.Count(keys)+" keys to the next put and get", strconv.Itoa(keys), p.kills, 3),
		bounded("replicated-shards", shards+" shards with three replicas, no control plane", p.Replicated("shards", "-n", shards, "-idle", idle),
			bound{"led_again_seconds", "all served again after a kill", "s", 10},
			bound{"idle_cpu_percent", "idle CPU of the busiest broker", "%", 5},
			bound{"rss_bytes", "resident memory of the largest broker", "B", 300e6}),
		bounded("replicated-create", "Create "+shards+" replicated logs", p.Replicated("create", "-n", shards),
			bound{"create_cpu_ratio", "CPU of all servers, relative to the first tenth of the logs", "times", 12}),
		p.plannedChange("move", "Six moves of a leader's replica", idle),
		p.plannedChange("restart", "Two rolling restarts", idle),
		p.rebuild("quic", mib, idle),
		p.rebuild("tls", mib, idle),
	}
}

func (p planner) plannedChange(mode, what, idle string) row {
	r := bounded("operate-"+mode, what+" at 2,000 publishes/s", p.Replicated(mode, "-idle", idle),
		bound{"longest_stall_seconds", "longest wait for an acknowledgement", "s", 0.25})
	r.Note = "No publish may fail during moves and restarts. The client has default settings."
	return r
}

func (p planner) rebuild(transport, mib, idle string) row {
	id, ours := "operate-rebuild-"+transport, "margay-"+transport
	number := func(name string) table.Operand { return table.Operand{Cell: id + "/" + ours, Extra: name} }
	raw, p99, quiet := number("raw_mb_per_second"), number("p99_seconds"), number("quiet_p99_seconds")
	job := p.Replicated("rebuild", "-transport", transport, "-peers", transport, "-mib", mib, "-idle", idle, "-set", "cluster.copy_rate=8GiB")
	r := named(table.Row{
		ID: id, What: "Rebuild a replica of " + mib + " MiB under 20 MB/s of writes, " + strings.ToUpper(transport) + " for clients and brokers", Rounds: 1,
		Note: "A rebuild runs from the start of the wiped broker until it is a member again, with `cluster.copy_rate` lifted. " +
			"The rate includes the records written meanwhile. The raw transport has the machine to itself.",
		Shown: []table.Shown{
			{System: "raw transport", Unit: "MB/s", Value: raw},
			{System: "publish median before", Unit: "s", Value: number("quiet_median_seconds")},
			{System: "publish median during", Unit: "s", Value: number("median_seconds")},
			{System: "publish p99 before", Unit: "s", Value: quiet},
			{System: "publish p99 during", Unit: "s", Value: p99},
		},
		Claims: []table.Claim{
			{What: "relative to the raw transport", Of: []table.Operand{number("")}, Against: raw, AtLeast: 0.6},
			{What: "publish p99, relative to before", Of: []table.Operand{p99}, Against: quiet, AtMost: 3},
		},
	}, numberCell(ours, "copy rate", "rebuild_mb_per_second", "MB/s", job, ""))
	r.overBaseline = []table.Claim{{What: "publish p99, relative to the baseline", Of: []table.Operand{p99}, AtMost: 1}}
	return r
}

// margayCluster returns three brokers with default settings, for clients of each transport.
func (p planner) margayCluster(l systems.Load) []cell {
	l.Duration, l.Warmup = p.duration, p.warmup
	var cells []cell
	for _, l.Transport = range []string{"quic", "tls"} {
		c := rate("margay-"+l.Transport, "Margay, "+strings.ToUpper(l.Transport)+" clients", p.MargayCluster(l), "")
		c.hasBaseline = true
		cells = append(cells, c)
	}
	return cells
}

// quorumCells returns Margay over both transports and JetStream with a flush for each write.
func (p planner) quorumCells(l systems.Load, via string) []cell {
	return append(p.margayCluster(l), p.jetStreamCluster("js-always", "JetStream, flushed", "always", via, l))
}

func (p planner) quorumPut() row {
	const id = "replicated-put"
	l := systems.Load{Workload: "put", Clients: 1, InFlight: 64, Size: 128, Duration: p.duration, Warmup: p.warmup}
	calls := sharing(l)
	calls.Clients, calls.InFlight, calls.Mode = 64, 1, "always"
	return named(table.Row{
		ID: id, What: "Replicated put, 128 B, one connection, 64 in flight",
		Claims: []table.Claim{claim(id, mq, "etcd", "QUIC over etcd", 5)},
	}, append(p.margayCluster(l), rate("etcd", "etcd", p.PeerCluster("etcd", calls), "etcd"))...)
}

func (p planner) quorumQueue() row {
	const id = "replicated-queue"
	l := systems.Load{Workload: "work", Size: 128, Messages: p.backlog(100_000), Consumers: 4, MaxInFlight: 2000}
	return named(table.Row{
		ID: id, What: "Consume a replicated backlog, 128 B, 4 consumers",
		Note:   "Margay's queue acks count once a quorum has flushed them, and JetStream's once sent.",
		Claims: []table.Claim{claim(id, mq, "js", "QUIC over JetStream", 2)},
	}, append(p.margayCluster(l), p.jetStreamCluster("js", "JetStream, unflushed", "default", "async", l))...)
}

func (p planner) steady() row {
	const id = "replicated-latency"
	length := "60s"
	if p.quick {
		length = "1s"
	}
	return named(table.Row{
		ID: id, What: "Quorum publish of 1 KiB at 5,000/s for " + length, Rounds: 1,
		Note:  "Latency runs from each publish's scheduled time. Segments roll at 16 MiB, and retention keeps 64 MiB.",
		Shown: []table.Shown{{System: "records deleted by retention", Value: table.Operand{Cell: id + "/" + mq, Extra: "deleted_records"}}},
	}, numberCell(mq, "Margay, QUIC client, TLS between brokers", "rate", "/s", p.Replicated("steady", "-idle", length), ""))
}

func (p planner) jetStreamCluster(id, system, mode, via string, l systems.Load) cell {
	l.Duration, l.Warmup, l.Mode, l.Via = p.duration, p.warmup, mode, via
	return rate(id, system, p.PeerCluster("nats", l), "nats")
}

func (p planner) quorumPipelined() row {
	const id = "replicated-publish"
	l := systems.Load{Workload: "pub", Clients: 1, InFlight: 500, Size: 128}
	return named(table.Row{
		ID: id, What: "Quorum publish, three replicas, 128 B, one client, 500 in flight",
		Note: "Each system runs three servers with three replicas. Clients connect to the leader.",
		Claims: []table.Claim{
			claim(id, mq, "js-async", "QUIC over JetStream async", 3),
			claim(id, mq, "js-always", "QUIC over JetStream always", 4),
			also(claim(id, mt, "js-async", "TLS over JetStream async", 3)),
			also(claim(id, mq, "js-fast", "QUIC over JetStream fast batch", 1)),
		},
	}, append(p.quorumCells(l, "async"),
		p.jetStreamCluster("js-async", "JetStream, unflushed", "default", "async", l),
		p.jetStreamCluster("js-fast", "JetStream fast batch, unflushed", "default", "fast", l))...)
}

func (p planner) quorumOneInFlight(id, who string, clients int) row {
	return named(table.Row{
		ID: id, What: "Quorum publish, three replicas, 128 B, " + who + ", one in flight",
		Claims: []table.Claim{
			claim(id, mq, "js-always", "QUIC over JetStream always", 1.2),
			also(claim(id, mt, "js-always", "TLS over JetStream always", 1.2)),
		},
	}, p.quorumCells(systems.Load{Workload: "pub", Clients: clients, InFlight: 1, Size: 128}, "sync")...)
}

// numberCell is a cell whose value is one of the numbers that its program prints.
func numberCell(id, system, number, unit string, j systems.Job, needs string) cell {
	return cell{
		ID: id, System: system, Unit: unit, job: j, needs: needs,
		value: func(o output) float64 { return o.Numbers[number] },
		extra: func(o output) map[string]float64 { return o.Numbers },
	}
}

// failover returns a row in which Margay loses kills leaders, with a target in seconds.
func (p planner) failover(id, what, keys string, kills int, target float64) row {
	const median, slowest = "failover_median_seconds", "failover_max_seconds"
	ours, theirs := id+"/"+mq, id+"/js"
	what += ", no control plane, median of " + strconv.Itoa(kills)
	if kills != p.kills {
		what += " (JetStream: " + strconv.Itoa(p.kills) + ")"
	}
	return named(table.Row{
		ID: id, What: what, Rounds: 1,
		Note: "In failovers, both clusters and Margay's client have default settings. JetStream's client is connected " +
			"to a surviving server and retries every 100 ms.",
		Shown: []table.Shown{
			{System: "Margay, slowest", Unit: "s", Value: table.Operand{Cell: ours, Extra: slowest}},
			{System: "JetStream, slowest", Unit: "s", Value: table.Operand{Cell: theirs, Extra: slowest}},
		},
		Claims: []table.Claim{
			{What: "failover time", Of: []table.Operand{{Cell: ours}}, Number: target, Unit: "s", AtMost: 1},
			{What: "relative to JetStream", Of: []table.Operand{{Cell: ours}}, Against: table.Operand{Cell: theirs}, AtMost: 1},
		},
	},
		numberCell(mq, "Margay, QUIC client, TLS between brokers", median, "s", p.Replicated("failover", "-kills", strconv.Itoa(kills), "-keys", keys), ""),
		numberCell("js", "JetStream", median, "s", p.JetStreamFailover("failover", "-kills", strconv.Itoa(p.kills), "-keys", keys), "nats"))
}

// fullFailover returns the row that compares the failover of full shards with that of empty ones.
func (p planner) fullFailover() row {
	const id, median, streams = "replicated-full-failover", "failover_median_seconds", "24"
	mib, kills := "200", strconv.Itoa(min(p.kills, 5))
	if p.quick {
		mib = "1"
	}
	args := func(mib string) []string { return []string{"-streams", streams, "-mib", mib, "-kills", kills} }
	full := numberCell(mq, "Margay, QUIC client, TLS between brokers", median, "s", p.Replicated("full-failover", args(mib)...), "")
	empty := numberCell(mq+"-empty", "Margay, empty shards", median, "s", p.Replicated("full-failover", args("0")...), "")
	full.hasBaseline, full.cost = true, true
	empty.hasBaseline, empty.cost = true, true
	ours := []table.Operand{{Cell: id + "/" + mq}}
	return named(table.Row{
		ID: id, Rounds: 1,
		What: "`kill -9` of a broker to the next acknowledgement by all of " + streams + " shards with " + mib +
			" MiB in their newest segments, no control plane, median of " + kills,
		Note: "Each shard is a stream with three replicas, filled with records of 16 KiB. Before each kill, the servers' files " +
			"are evicted from the page cache. The victim is the server that leads the most streams.",
		Claims: []table.Claim{
			{What: "relative to empty shards", Of: ours, Against: table.Operand{Cell: id + "/" + mq + "-empty"}, AtMost: 1.1},
			{What: "relative to JetStream", Of: ours, Against: table.Operand{Cell: id + "/js"}, AtMost: 1},
		},
	}, full, empty, numberCell("js", "JetStream", median, "s", p.JetStreamFailover("full-failover", args(mib)...), "nats"))
}

// bound is a number that a program prints, with its upper limit or 0 for none.
type bound struct {
	number, what, unit string
	atMost             float64
}

func bounded(id, what string, j systems.Job, bounds ...bound) row {
	r := table.Row{ID: id, What: what, Rounds: 1}
	for i, b := range bounds {
		of := table.Operand{Cell: id + "/margay", Extra: b.number}
		if b.atMost > 0 {
			r.Claims = append(r.Claims, table.Claim{What: b.what, Of: []table.Operand{of}, Number: b.atMost, Unit: b.unit, AtMost: 1})
		}
		if i > 0 {
			r.Shown = append(r.Shown, table.Shown{System: b.what, Unit: b.unit, Value: of})
		}
	}
	return named(r, numberCell("margay", bounds[0].what, bounds[0].number, bounds[0].unit, j, ""))
}

// againstBaseline keeps the throughput cells of single nodes, clusters and the Kafka listener, and pairs each
// with another margay binary. So it does with the cells that are costs. The cells of a Kafka cluster stay too.
func (p planner) againstBaseline(rows []row, binary string) []row {
	var paired []row
	for _, r := range rows {
		if r.overBaseline != nil && len(r.cells) == 1 {
			paired = append(paired, p.withBaseline(r, binary))
			continue
		}
		pair := table.Row{ID: r.ID, What: r.What}
		var cells []cell
		for _, c := range r.cells {
			c.ID = strings.TrimPrefix(c.ID, r.ID+"/")
			if c.ID == clusterCell && len(cells) > 0 {
				cells = append(cells, c)
				pair.Claims = append(pair.Claims, overKafka(r.ID))
				continue
			}
			if (!c.job.Node && !c.hasBaseline) || (!c.cost && !slices.Contains([]string{"/s", "MB/s"}, c.Unit)) {
				continue
			}
			old := c
			old.ID, old.System, old.job = c.ID+"-baseline", "baseline "+c.System, p.WithMargay(c.job, binary)
			cells = append(cells, c, old)
			over := claim(r.ID, c.ID, old.ID, c.System+" over the baseline", 0.95)
			if c.cost {
				over.AtLeast, over.AtMost = 0, 1
				pair.Claims = append(pair.Claims, r.targetsOf(r.ID+"/"+c.ID)...)
			}
			pair.Claims = append(pair.Claims, over)
		}
		if len(cells) > 0 {
			paired = append(paired, named(pair, cells...))
		}
	}
	return paired
}

// targetsOf returns the row's claims that need only the given cell.
func (r row) targetsOf(id string) []table.Claim {
	return slices.DeleteFunc(slices.Clone(r.Claims), func(c table.Claim) bool { return !slices.Equal(operands(c), []string{id}) })
}
