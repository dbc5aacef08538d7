// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// queueing returns the rows for consuming, filtering, calling, handling, delaying and settling out of order.
func (p planner) queueing() []row {
	return []row{
		p.working(), p.workingLarge(), p.filtering(), p.calling(1, table.Near), p.calling(64, 3, "-workers", "8", "-concurrency", "4"),
		p.inOrder(), p.handling(), p.manyMessages(),
	}
}

// backlog returns the number of messages that wait when the first consumer joins.
func (p planner) backlog(n int64) int64 {
	if p.quick {
		return n / 20
	}
	return n
}

func (p planner) working() row {
	l := systems.Load{Workload: "work", Size: 128, Messages: p.backlog(200_000), Consumers: 4, MaxInFlight: 2000}
	const id = "queue-work-128"
	return named(table.Row{
		ID: id, What: "Consume a backlog, 128 B, 4 consumers",
		Note: "The queue is filled first. Margay's acks count once flushed. " +
			"JetStream's count once sent and are not flushed; the server must have them all at the end.",
		Claims: []table.Claim{
			claim(id, mq, "js", "QUIC, settlements flushed, vs JetStream, not flushed", table.Near),
			also(claim(id, mt, "js", "TLS, settlements flushed, vs JetStream, not flushed", table.Near)),
		},
	}, append(p.margay(l), p.peer("js", "JetStream, unflushed", "nats", "default", "async", l))...)
}

func (p planner) workingLarge() row {
	l := systems.Load{Workload: "work", Size: 1024, Messages: p.backlog(100_000), Consumers: 4, MaxInFlight: 2000}
	each, many := l, l
	many.AckEvery = 500
	const id = "queue-work-1k"
	return named(table.Row{
		ID: id, What: "Consume a backlog, 1 KiB, 4 consumers", Rounds: 1,
		Note: "RabbitMQ flushes acks but does not confirm them, so they count once sent. It acks up to 500 messages at once.",
		Claims: []table.Claim{
			claim(id, mq, "rabbitmq", "QUIC over a RabbitMQ quorum queue, acks of up to 500", 1.5),
			also(claim(id, mt, "rabbitmq", "TLS over a RabbitMQ quorum queue, acks of up to 500", 1.5)),
			also(claim(id, mq, "rabbitmq-each", "QUIC over a RabbitMQ quorum queue, an ack each", 1.5)),
		},
	}, append(
		p.margay(l),
		p.peer("rabbitmq", "RabbitMQ", "rabbitmq", "", "", many),
		p.peer("rabbitmq-each", "RabbitMQ quorum queue, an ack for each message", "rabbitmq", "", "", each),
	)...)
}

// driven returns Margay's cells for a measurement of bench/driver.
func (p planner) driven(args ...string) []cell {
	var cells []cell
	for _, t := range []string{"quic", "tls"} {
		job := p.Driver(slices.Concat(args, []string{"-transport", t})...)
		cells = append(cells, rate("margay-"+t, "Margay, "+strings.ToUpper(t), job, ""))
	}
	return cells
}

// filtering returns the row in which filters divide one backlog among ten groups.
func (p planner) filtering() row {
	l := systems.Load{Workload: "work", Size: 128, Messages: p.backlog(200_000), Consumers: 10, MaxInFlight: 2000, Filtered: true}
	cells := p.driven("-measure", "filtered", "-n", fmt.Sprint(l.Messages), "-groups", fmt.Sprint(l.Consumers), "-in-flight", fmt.Sprint(l.MaxInFlight))
	const id = "queue-filtered"
	return named(table.Row{
		ID: id, What: "Consume a backlog, 128 B, through ten groups that take a tenth each",
		Note: "Each of the ten groups filters one key. JetStream has ten durable consumers with one filter subject each. " +
			"Margay's acks count once flushed, and JetStream's once sent.",
		Claims: []table.Claim{
			claim(id, mq, "js", "QUIC, settlements flushed, over JetStream, not flushed", 2),
			also(claim(id, mt, "js", "TLS, settlements flushed, over JetStream, not flushed", 2)),
		},
	}, append(cells, p.peer("js", "JetStream, unflushed", "nats", "default", "async", l))...)
}

// calling returns a row in which a caller waits for a worker's replies. The target applies to BullMQ
// with and without a worker thread, because the faster one depends on the machine. tuning holds flags
// for BullMQ; see bench/peers/README.md.
func (p planner) calling(inFlight int, target float64, tuning ...string) row {
	warmup := "3s" // Node.js needs longer than the usual warm-up to compile BullMQ
	if p.quick {
		warmup = p.warmup
	}
	args := []string{"-in-flight", fmt.Sprint(inFlight), "-duration", p.duration, "-warmup", warmup}
	id := fmt.Sprint("queue-calls-", inFlight)
	return named(table.Row{
		ID: id, What: fmt.Sprintf("Calls, 128 B, %d in flight", inFlight),
		Note: "A call ends when the caller has the worker's echo. Margay's client is in Go. " +
			"BullMQ runs `add` and `waitUntilFinished` in Node.js, on a Redis with `appendfsync always`.",
		Claims: []table.Claim{
			claim(id, mq, "bullmq", "QUIC over BullMQ", target),
			claim(id, mq, "bullmq-thread", "QUIC over BullMQ with a worker thread", target),
			also(claim(id, mt, "bullmq", "TLS over BullMQ", target)),
			also(claim(id, mt, "bullmq-thread", "TLS over BullMQ with a worker thread", target)),
		},
	}, append(
		p.driven(slices.Concat([]string{"-measure", "calls"}, args)...),
		rate("bullmq", "BullMQ, flushed", p.BullMQ(slices.Concat(args, tuning)...), "redis"),
		rate("bullmq-thread", "BullMQ with a worker thread, flushed", p.BullMQ(slices.Concat(args, tuning, []string{"-thread"})...), "redis"),
	)...)
}

// inOrder compares consuming with and without key ordering.
func (p planner) inOrder() row {
	const id, ordered = "queue-order", "-ordered"
	l := systems.Load{
		Workload: "work", Size: 128, Messages: p.backlog(200_000), Keys: 100_000, Consumers: 200, Connections: 10, MaxInFlight: 50,
	}
	cells := p.margay(l)
	l.Ordered = true
	cells = append(cells, variant(p.margay(l), ordered, "key order")...)
	return named(table.Row{
		ID: id, What: "Consume a backlog, 128 B of 100,000 keys, 200 consumers on 10 connections, 50 in flight each",
		Note: "With key order, a message waits until the ack of its key's previous message is flushed. Keys are drawn at random.",
		Claims: []table.Claim{
			claim(id, mq+ordered, mq, "QUIC, key order vs unordered", 0.5),
			also(claim(id, mt+ordered, mt, "TLS, key order vs unordered", 0.5)),
		},
	}, cells...)
}

// handling returns the row with one message in the system at a time.
func (p planner) handling() row {
	const id = "queue-handle"
	r := table.Row{
		ID: id, What: "Push to handler, 128 B, one message in flight; durable",
		Note: "From before the push until the handler has the message. The next push follows when the settlement is confirmed. The baseline is " +
			"a durable publish, and a 256 B round trip over the bare transport.",
	}
	one := func(workload string) []cell {
		return p.margay(systems.Load{Workload: workload, Clients: 1, InFlight: 1, Size: 128})
	}
	cells := append(variant(one("handle"), "", "push to handler"), variant(one("pub"), "-publish", "publish")...)
	for _, t := range []string{mq, mt} {
		kind, _ := strings.CutPrefix(t, "margay-")
		ping := t + "-ping"
		cells = append(cells, p.raw(ping, "raw, "+strings.ToUpper(kind)+", there and back", kind, "-workload", "pingpong", "-size", "256", "-in-flight", "1"))
		p50 := func(cell string) table.Operand { return table.Operand{Cell: id + "/" + cell, Extra: table.P50} }
		r.Claims = append(r.Claims, table.Claim{
			What: strings.ToUpper(kind) + ", p50 vs that of a publish and a round trip", Of: []table.Operand{p50(t)},
			Against: p50(t + "-publish"), Plus: p50(ping), AtMost: 1, Also: t == mt,
		})
	}
	return named(r, cells...)
}

// manyMessages returns the row that bench/queues measures.
func (p planner) manyMessages() row {
	const id, ranges = "queue-many", "consume rate with 100,000 settled ranges, relative to none"
	r := bounded(id, "Large queues", p.OwnNode("queues", "-json", "-idle", "3s", "-due", "3s", p.quickFlag()),
		bound{"work_rate", "consume rate of one consumer", "/s", 0},
		bound{"ranges_ratio", ranges, "times", 0},
		bound{"delayed_cpu_percent", "idle CPU with 1,000,000 delayed messages", "%", 1},
		bound{"delayed_bytes_per_message", "memory per delayed message", "B", 64},
		bound{"open_seconds", "start to first delivery with them, after `kill -9`", "s", 3},
		bound{"late_p99_ms", "p99 from due to delivered, 1,000 due a second", "ms", 20},
		bound{"group_bytes", "memory per idle group", "B", 2048},
		bound{"groups_cpu_percent", "CPU of 10,000 idle groups", "%", 1})
	r.Claims = append(r.Claims, table.Claim{What: ranges, Of: []table.Operand{{Cell: id + "/margay", Extra: "ranges_ratio"}}, Number: 1, AtLeast: 0.5})
	return r
}
