// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"

	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// careful returns the rows of writes with dedup ids or conditions.
func (p planner) careful() []row {
	return slices.Concat(p.deduplicated(), p.conditional("holds", "update"), p.conditional("fails", "conflict"))
}

func (p planner) deduplicated() []row {
	const one, three = "dedup", "replicated-dedup"
	const what = "publish with dedup ids, 128 B, one client, 500 in flight"
	l := systems.Load{Workload: "pub", Clients: 1, InFlight: 500, Size: 128, Dedup: true}
	return []row{
		named(table.Row{
			ID: one, What: "Durable " + what,
			Note:   "Every id is new, and 36 bytes long. Both systems remember ids for 2 s instead of 2 min. JetStream gets them as `Nats-Msg-Id`.",
			Claims: []table.Claim{claim(one, mq, "js-async", "QUIC over JetStream async", 2)},
		}, append(p.margay(l), p.peer("js-async", "JetStream, unflushed", "nats", "default", "async", l))...),
		named(table.Row{
			ID: three, What: "Quorum " + what,
			Claims: []table.Claim{claim(three, mq, "js-async", "QUIC over JetStream async", 2)},
		}, append(p.margayCluster(l), p.jetStreamCluster("js-async", "JetStream, unflushed", "default", "async", l))...),
	}
}

// conditional returns the rows of puts whose condition holds or fails.
func (p planner) conditional(condition, name string) []row {
	one, three := "cache-"+name, "replicated-"+name
	what := "put whose condition " + condition + ", 128 B, 64 callers on one connection"
	l := sharing(systems.Load{Workload: "put", Clients: 64, InFlight: 1, Size: 128, Condition: condition})
	etcd := l
	etcd.Duration, etcd.Warmup, etcd.Mode = p.duration, p.warmup, "always"
	return []row{
		named(table.Row{
			ID: one, What: "Durable " + what,
			Note: "Each caller has a key of its own. JetStream KV is called with `Update`, and etcd with a transaction that compares the key's revision.",
			Claims: []table.Claim{
				claim(one, mq, "js", "QUIC over JetStream KV", 1),
				claim(one, mq, "etcd", "QUIC over etcd", 1),
			},
		}, append(p.margay(l), p.peer("js", "JetStream KV, unflushed", "nats", "default", "calls", l), p.peer("etcd", "etcd", "etcd", "", "", l))...),
		named(table.Row{
			ID: three, What: "Replicated " + what,
			Claims: []table.Claim{
				also(claim(three, mq, "js", "QUIC over JetStream KV", 1)),
				claim(three, mq, "etcd", "QUIC over etcd", 1),
			},
		}, append(
			p.margayCluster(l),
			p.jetStreamCluster("js", "JetStream KV, unflushed", "default", "calls", l),
			rate("etcd", "etcd", p.PeerCluster("etcd", etcd), "etcd"),
		)...),
	}
}
