// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"

	"margay.dev/bench/internal/table"
)

// entry places a row of the plan in the report.
type entry struct {
	row string
	// what names the work, and against lists the cells that Margay is compared with. If both are
	// empty, the report shows the values of all the row's cells.
	what, against string
	// variant is the suffix of Margay's cells.
	variant string
	// headline lists the cells whose comparisons are also in the README.
	headline string
}

// The transport between the brokers in a group's comparisons. A group without comparisons has neither.
const (
	oneNode      = ""
	defaultPeers = "TLS"
)

// layout is the report. A run measures only the cells named here, unless it has -all.
var layout = []struct {
	group   string
	brokers string // see [table.Comparison.Brokers]
	entries []entry
}{
	{"Streams on one node", oneNode, []entry{
		{row: "publish-128", what: "Publish, 500 in flight", against: "js-async js-fast redis-always", headline: "js-async"},
		{row: "publish-1k", what: "Publish 1 KiB, 500 in flight", against: "js-async"},
		{row: "publish-64", what: "Publish, 64 clients, one in flight each", against: "js-always redis-always redis-tls", headline: "redis-always"},
		{row: "publish-1", what: "Publish, one in flight", against: "js-always redis-always"},
		{row: "dedup", what: "Publish with dedup ids, 500 in flight", against: "js-async", headline: "js-async"},
		{row: "fanout-10", what: "Fan-out to 10 on 10 connections", against: "nats"},
		{row: "fanout-100", what: "Fan-out to 100 on 10 connections", against: "nats"},
		{row: "fanout-own", what: "Fan-out to 100 on 100 connections", against: "nats"},
		{row: "fanout-1000", what: "Fan-out to 1,000 on 100 connections", against: "nats"},
		{row: "replay-128", what: "Replay", against: "js", headline: "js"},
		{row: "replay-4k", what: "Replay 4 KiB records", against: "js raw-quic"},
		{row: "history-live"},
	}},
	{"Caches on one node", oneNode, []entry{
		{row: "cache-put-64", what: "Put, 64 in flight", against: "etcd redis-always redis-tls"},
		{row: "cache-put-50", what: "Put, 50 clients, one in flight each", against: "redis-always"},
		{row: "cache-put-1", what: "Put, one in flight", against: "redis-always"},
		{row: "cache-update", what: "Conditional put, 64 callers", against: "js etcd"},
		{row: "cache-conflict", what: "Conditional put that fails, 64 callers", against: "js etcd"},
		{row: "cache-get-64", what: "Get, 64 in flight", against: "js redis-pipeline redis-tls rueidis-tls", headline: "redis-pipeline"},
		{row: "cache-get-64", what: "GetMany, 64 keys per call", against: "redis-pipeline redis-tls", variant: "-many"},
		{row: "cache-get-50", what: "Get, 50 clients, one in flight each", against: "redis"},
		{row: "cache-get-1", what: "Get, one in flight", against: "redis"},
		{row: "watch-key-500", what: "500 watchers on 10 connections", against: "etcd"},
		{row: "watch-own", what: "200 watchers on 200 connections", against: "etcd"},
		{row: "cache-keys"},
		{row: "cache-list"},
		{row: "cache-shuffled"},
	}},
	{"Queues on one node", oneNode, []entry{
		{row: "queue-work-128", what: "Consume a queue", against: "js", headline: "js"},
		{row: "queue-work-1k", what: "Consume a queue of 1 KiB messages", against: "rabbitmq"},
		{row: "queue-filtered", what: "Consume a backlog through ten groups that take a tenth each", against: "js"},
		{row: "queue-calls-1", what: "Calls, one at a time", against: "bullmq bullmq-thread"},
		{row: "queue-calls-64", what: "Calls, 64 in flight", against: "bullmq bullmq-thread"},
		{row: "queue-many"},
	}},
	{"Three replicas", defaultPeers, []entry{
		{row: "replicated-publish", what: "Replicated publish, 500 in flight", against: "js-async js-fast js-always", headline: "js-async"},
		{row: "replicated-clients", what: "Replicated publish, 64 clients, one each", against: "js-always"},
		{row: "replicated-single", what: "Replicated publish, one in flight", against: "js-always"},
		{row: "replicated-put", what: "Replicated put, 64 in flight", against: "etcd", headline: "etcd"},
		{row: "replicated-dedup", what: "Replicated publish with dedup ids, 500 in flight", against: "js-async"},
		{row: "replicated-update", what: "Replicated conditional put, 64 callers", against: "js etcd"},
		{row: "replicated-conflict", what: "Replicated conditional put that fails, 64 callers", against: "js etcd"},
		{row: "replicated-queue", what: "Consume a replicated queue", against: "js"},
		{row: "replicated-latency"},
		{row: "peers-transport"},
	}},
	{"Many shards with three replicas", defaultPeers, []entry{
		{row: "shards-12", what: "Replicated publish by key, 12 shards", against: mq + oneShard},
		{row: "shards-100", what: "Replicated publish by key, 100 shards", against: mq + oneShard + " js-async", headline: "js-async"},
		{row: "shards-1000", what: "Replicated publish by key, 1,000 shards", against: mq + oneShard},
		{row: "shards-1k-1", what: "Replicated publish, 1 KiB, one shard", against: "js-async"},
		{row: "shards-1k-12", what: "Replicated publish, 1 KiB, 12 shards", against: "js-async"},
		{row: "shards-latency"},
		{row: "shards-delivery"},
		{row: "shards-logs"},
	}},
	{"Processors with three replicas", "", []entry{{row: "processor-backlog"}, {row: "processor-latency"}, {row: "processor-keys"}}},
	{"Failures and operations", "", []entry{
		{row: "replicated-failover"},
		{row: "replicated-full-failover"},
		{row: "replicated-cache"},
		{row: "replicated-shards"},
		{row: "replicated-create"},
		{row: "operate-move"},
		{row: "operate-restart"},
		{row: "operate-rebuild-quic"},
		{row: "operate-rebuild-tls"},
	}},
	{"Tiered streams", "", []entry{{row: "tier-publish"}, {row: "tier-publish-1k"}, {row: "tier-replay"}, {row: "tier-memory"}, {row: "tier-rebuild"}}},
	{"QUIC or TLS on a lossy link", "", []entry{{row: "lossy-publish"}, {row: "lossy-latency"}, {row: "peers-lossy"}}},
}

// arrange applies the layout to the plan. It returns the report's rows in order, then the others.
func arrange(plan []row) []row {
	var rows []row
	for _, g := range layout {
		for _, e := range g.entries {
			if i := slices.IndexFunc(plan, func(r row) bool { return r.ID == e.row }); i >= 0 {
				rows = append(rows, plan[i])
				plan = slices.Delete(plan, i, i+1)
			}
			r, prefix := &rows[len(rows)-1], e.row+"/"
			r.Group = g.group
			for against := range strings.FieldsSeq(e.against) {
				c := table.Comparison{
					What: e.what, QUIC: prefix + mq + e.variant, TLS: prefix + mt + e.variant,
					Against: prefix + against, Headline: slices.Contains(strings.Fields(e.headline), against), Brokers: g.brokers,
				}
				if against == mq+oneShard {
					c.AgainstTLS = prefix + mt + oneShard
				}
				r.Comparisons = append(r.Comparisons, c)
			}
		}
	}
	return append(rows, plan...)
}
