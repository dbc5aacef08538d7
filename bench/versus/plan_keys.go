// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// caching returns the rows for puts, gets and large caches.
func (p planner) caching() []row {
	return slices.Concat(p.putting(), p.getting(), []row{
		p.slowWatchers(), p.manyKeys(), p.listing("cache-list", "List 1,000,000 keys"),
		p.listing("cache-shuffled", "List 1,000,000 keys written in random order", "-random"),
	})
}

func (p planner) putting() []row {
	puts := func(clients, inFlight int) systems.Load {
		return systems.Load{Workload: "put", Clients: clients, InFlight: inFlight, Size: 128}
	}
	peers := func(l, calls systems.Load) []cell {
		via := "async"
		if l.InFlight == 1 {
			via = "calls"
		}
		return []cell{
			p.peer("js-always", "JetStream KV, flushed", "nats", "always", via, l),
			p.peer("etcd", "etcd", "etcd", "", "", calls),
			p.peer("redis-always", "Redis, flushed", "redis", "always", "", l),
			p.peer("redis-tls", "Redis with TLS, flushed", "redis", "always", "", withTLS(l)),
		}
	}
	one, single, many := puts(1, 64), puts(1, 1), puts(50, 1)
	together := sharing(puts(64, 1))
	const id = "cache-put-64"
	return []row{
		named(table.Row{
			ID: id, What: "Durable put, 128 B, one connection, 64 in flight",
			Note: "Puts are pipelined, except etcd's, which come from 64 goroutines on one connection.",
			Claims: []table.Claim{
				claim(id, mq, "js-always", "QUIC over JetStream KV, always", 15),
				claim(id, mq, "etcd", "QUIC over etcd", 4),
				claim(id, mq, "redis-always", "QUIC vs Redis SET, always, pipelined", 1),
				also(claim(id, mt, "redis-always", "TLS vs Redis SET, always, pipelined", table.Near)),
				also(claim(id, mq, "js", "QUIC, flushed, over JetStream KV, not flushed", 1)),
			},
		}, slices.Concat(p.margay(one), peers(one, together), []cell{
			p.peer("js-always-calls", "JetStream KV, always, calls", "nats", "always", "calls", together),
			p.peer("js", "JetStream KV, not flushed, async", "nats", "default", "async", one),
		})...),
		few(named(table.Row{ID: "cache-put-1", What: "Durable put, 128 B, one connection, one in flight"}, slices.Concat(p.margay(single), peers(single, single))...)),
		few(named(table.Row{ID: "cache-put-50", What: "Durable put, 128 B, 50 connections, one in flight each"}, slices.Concat(p.margay(many), peers(many, many))...)),
	}
}

// sharing makes all clients use one connection. For a library with only blocking calls, independent
// goroutines are faster than one that dispatches calls to others.
func sharing(l systems.Load) systems.Load {
	l.Share = 1
	return l
}

// few limits the rounds of a row on which no claim depends.
func few(r row) row {
	r.Rounds = 3
	return r
}

func (p planner) getting() []row {
	p.warmup = p.duration // long enough to read most keys
	gets := func(clients, inFlight int) systems.Load {
		return systems.Load{Workload: "get", Clients: clients, InFlight: inFlight, Size: 128, Keys: 10_000}
	}
	one, single, many := gets(1, 64), gets(1, 1), gets(50, 1)
	together := sharing(gets(64, 1))
	js := func(l systems.Load) cell { return p.peer("js", "JetStream KV", "nats", "default", "calls", l) }
	etcd := func(l systems.Load) cell { return p.peer("etcd", "etcd get", "etcd", "", "", l) }
	redis := func(id, how string, l systems.Load) cell {
		return p.peer(id, "Redis"+how, "redis", "always", "", l)
	}
	getMany := variant(p.driven("-measure", "getmany", "-n", fmt.Sprint(one.Keys), "-duration", p.duration), "-many", "GetMany")
	const id = "cache-get-64"
	return []row{
		named(table.Row{
			ID: id, What: "Get, 128 B of 10,000 keys, one connection, 64 in flight",
			Note: "`Get` runs in 64 goroutines on one connection, as for JetStream KV and rueidis. The Redis pipeline is hand-written and makes no call per get. `GetMany` runs in one goroutine and counts keys. " +
				"All gets draw from 10,000 keys, after a warm-up as long as the measurement, so Margay serves most from its value cache.",
			Claims: []table.Claim{
				claim(id, mq, "js", "QUIC over JetStream KV", 4),
				claim(id, mq, "redis-50", "QUIC over Redis GET of 50 clients, not pipelined", 1.5),
				also(claim(id, mt, "js", "TLS over JetStream KV", 4)),
				also(claim(id, mt, "redis-50", "TLS over Redis GET of 50 clients, not pipelined", 1.5)),
				also(claim(id, mq, "js-raw", "QUIC over JetStream KV, raw", 1)),
				claim(id, mq, "redis-pipeline", "QUIC vs Redis GET, pipelined", 0.5),
				claim(id, mq+"-many", "redis-pipeline", "GetMany, QUIC vs Redis GET, pipelined", 1),
			},
		}, slices.Concat(p.margay(together), []cell{
			js(together), p.peer("js-raw", "JetStream KV, raw", "nats", "default", "raw", one), etcd(together),
			redis("redis-50", ", 50 clients, one in flight each", many), redis("redis-pipeline", ", pipelined", one),
			redis("redis-tls", " with TLS, pipelined", withTLS(one)), getMany[0], getMany[1],
			p.peer("rueidis-tls", "Redis with TLS, through rueidis", "redis", "always", "rueidis", withTLS(gets(64, 1))),
		})...),
		few(named(
			table.Row{ID: "cache-get-1", What: "Get, 128 B of 10,000 keys, one connection, one in flight"},
			append(p.margay(single), js(single), etcd(single), redis("redis", "", single))...,
		)),
		few(named(
			table.Row{ID: "cache-get-50", What: "Get, 128 B of 10,000 keys, 50 connections, one in flight each"},
			append(p.margay(many), js(many), etcd(many), redis("redis", "", many))...,
		)),
	}
}

// fallBehind is how long slow watchers lag before puts are counted, so that their client buffers
// are full.
const fallBehind = "3s"

// slowWatchers compares puts with and without slow watchers.
func (p planner) slowWatchers() row {
	const id, slow = "cache-slow", "-slow"
	l := systems.Load{Workload: "put", Clients: 1, InFlight: 64, Size: 128}
	p.warmup = fallBehind
	cells := p.margay(l)
	l.Watchers, l.Connections = 500, 10
	cells = append(cells, variant(p.margay(l), slow, "500 slow watchers")...)
	return named(table.Row{
		ID: id, What: "Durable put, 64 in flight, with 500 watchers on 10 connections that take 10 ms for each change",
		Note: "The watchers have fallen behind when the count begins. They are in the process that puts, and share its cores with the server's.",
		Claims: []table.Claim{
			claim(id, mq+slow, mq, "QUIC with slow watchers vs none", table.Near),
			also(claim(id, mt+slow, mt, "TLS with slow watchers vs none", table.Near)),
		},
	}, cells...)
}

// manyKeys returns the row that bench/keys measures.
func (p planner) manyKeys() row {
	r := bounded("cache-keys", "A cache of 1,000,000 keys", p.OwnNode("keys", "-json", "-overwrites", "3", p.quickFlag()),
		bound{"fill_rate", "puts of new keys", "/s", 0},
		bound{"open_stopped_seconds", "start to first get, after a clean stop", "s", 2},
		bound{"open_killed_seconds", "start to first get, after `kill -9`", "s", 5},
		bound{"index_bytes_per_key", "index memory per key, excluding the key", "B", 120},
		bound{"disk_ratio", "peak disk use over 3,000,000 overwrites, relative to live data", "times", 3},
		bound{"reclaim_p99_ratio", "put p99 during compaction, relative to quiet", "times", 3},
		bound{"expiry_p99_ratio", "put p99 while 200,000 keys expire, relative to quiet", "times", 2})
	r.Note = "Put latency is timed for 10 s at 20,000 puts a second, from each put's scheduled time." +
		" One stall can set the quiet period's p99, and then gives a ratio below 1."
	return r
}

func (p planner) quickFlag() string { return fmt.Sprint("-quick=", p.quick) }

func (p planner) listing(id, what string, flags ...string) row {
	args := slices.Concat([]string{"-measure", "list"}, flags, []string{"-n", fmt.Sprint(p.backlog(1_000_000))})
	return bounded(id, what, p.Driver(args...),
		bound{"list_cpu_seconds", "broker CPU", "s", 0},
		bound{"list_cpu_ratio", "broker CPU, relative to 100,000 keys", "times", 12})
}

// watching returns the rows that deliver every put to every watcher.
func (p planner) watching() []row {
	var rows []row
	for _, n := range []int{100, 500} {
		for _, what := range []string{"key", "prefix"} {
			rows = append(rows, p.watched(what, n))
		}
	}
	for _, n := range []int{100, 500} {
		for _, what := range []string{"key", "prefix"} {
			rows = append(rows, p.watchedInTime(what, n))
		}
	}
	return append(append(rows, p.watchedSeparately()), p.manyWatchers()...)
}

// watchedSeparately gives each watcher its own connection.
func (p planner) watchedSeparately() row {
	const id, n = "watch-own", 200
	l := watchLoad("key", n, wide)
	l.Connections = n
	return named(table.Row{
		ID: id, What: "Watch, one key, 200 watchers on 200 connections, 128 B; deliveries",
		Claims: []table.Claim{claim(id, mq, "etcd", "QUIC over etcd", 1.5)},
	}, append(p.margay(l), p.etcdWatch("etcd", "etcd", l))...)
}

// wide is the number of puts in flight when deliveries are counted, enough that no system waits for
// the putter. JetStream KV keeps at most 64 values of a key, and its watchers miss any more.
const wide, wideJetStream = 1024, 64

func watchLoad(what string, watchers, inFlight int) systems.Load {
	return systems.Load{
		Workload: "watch", Clients: 1, InFlight: inFlight, Size: 128, Watch: what, Watchers: watchers, Connections: 10,
	}
}

// etcd has two fast modes. With few puts in flight, each goes to the watchers at once. With more
// than a watch stream's queue of 128, watchers fall behind and catch up ten times a second, in
// batches that grow with the window.
var etcdFew, etcdMany = map[int]int{100: 8, 500: 2}, map[int]int{100: 1024, 500: 256}

func (p planner) watched(what string, n int) row {
	id := fmt.Sprintf("watch-%s-%d", what, n)
	few, many := etcdFew[n], etcdMany[n]
	return named(table.Row{
		ID: id, What: fmt.Sprintf("Watch, one %s, %d watchers on 10 connections, 128 B; deliveries", what, n),
		Note: "Watches count deliveries, and every watcher must receive every put.",
		Claims: []table.Claim{
			claim(id, mq, "etcd", "QUIC over etcd that catches up", 1.5),
			claim(id, mq, "etcd-few", "QUIC over etcd, few puts in flight", 1.5),
			claim(id, mq, "js", "QUIC over JetStream KV", 5),
			also(claim(id, mt, "etcd", "TLS over etcd that catches up", 1.5)),
			also(claim(id, mt, "etcd-few", "TLS over etcd, few puts in flight", 1.5)),
			also(claim(id, mt, "js", "TLS over JetStream KV", 5)),
		},
	}, append(
		p.margay(watchLoad(what, n, wide)),
		p.etcdWatch("etcd", "etcd", watchLoad(what, n, many)),
		p.etcdWatch("etcd-few", fmt.Sprintf("etcd watch, %d puts in flight", few), watchLoad(what, n, few)),
		p.peer("js", "JetStream KV, unflushed", "nats", "default", "", watchLoad(what, n, wideJetStream)),
	)...)
}

func (p planner) etcdWatch(id, system string, l systems.Load) cell {
	return p.peer(id, system, "etcd", "", "", l)
}

// timedFor multiplies the duration of a cell that measures a 99th percentile, because a fixed rate
// gives few samples.
const timedFor = 3

// moderate is the put rate of the latency rows, about a tenth of etcd's maximum.
var moderate = map[int]float64{100: 500, 500: 200}

func (p planner) watchedInTime(what string, n int) row {
	id, l := fmt.Sprintf("watch-time-%s-%d", what, n), watchLoad(what, n, 64)
	l.Rate = moderate[n]
	if d, err := time.ParseDuration(p.duration); err == nil {
		p.duration = (timedFor * d).String()
	}
	r := table.Row{
		ID:   id,
		What: fmt.Sprintf("Watch, one %s, %d watchers on 10 connections, %.0f puts a second; until the last has it", what, n, l.Rate),
	}
	for _, t := range []string{mq, mt} {
		for _, percentile := range []string{table.P50, table.P99} {
			transport, _ := strings.CutPrefix(t, "margay-")
			name, _, _ := strings.Cut(percentile, "_")
			c := claim(id, t, "etcd", strings.ToUpper(transport)+", "+name+" vs etcd", 0)
			c.Of[0].Extra, c.Against.Extra, c.AtMost, c.Also = percentile, percentile, 1/table.Near, t == mt
			r.Claims = append(r.Claims, c)
		}
	}
	return named(r, append(p.margay(l), p.etcdWatch("etcd", "etcd watch", l))...)
}

func (p planner) manyWatchers() []row {
	const twice, id = 2, "watch-5000"
	few, l := watchLoad("key", 500, 64), watchLoad("key", 5000, 64)
	l.Connections = 50
	cells := append(p.margay(l), variant(p.margay(few), "-500", "500 watchers on 10 connections")...)
	cells = append(cells, p.etcdWatch("etcd", "etcd watch", l))
	n := "5000"
	if p.quick {
		n = "500"
	}
	memory := func(name, system, transport string) cell {
		return cell{
			ID: name, System: system, Unit: "B",
			job:   p.Driver("-measure", "watches", "-n", n, "-transport", transport),
			value: func(o output) float64 { return float64(o.Idle.Bytes) },
		}
	}
	bound := table.Claim{
		What: "a watch, of 5,000 on 50 connections", Of: []table.Operand{{Cell: "watch-memory/" + mq}}, Number: 1024, Unit: "B", AtMost: 1,
	}
	return []row{
		named(table.Row{
			ID: id, What: "Watch, one key, 5,000 watchers on 50 connections, 64 puts of 128 B in flight; deliveries", Claims: []table.Claim{
				claim(id, mq, mq+"-500", "QUIC, 5,000 watchers vs 500", table.Near),
				also(claim(id, mt, mt+"-500", "TLS, 5,000 watchers vs 500", table.Near)),
			},
		}, cells...),
		named(table.Row{
			ID: "watch-memory", What: "An idle watch: memory of the server", Rounds: twice, Claims: []table.Claim{bound},
		}, memory(mq, "Margay, QUIC", "quic"), memory(mt, "Margay, TLS", "tls")),
	}
}
