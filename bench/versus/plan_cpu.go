// SPDX-License-Identifier: Apache-2.0

package main

import (
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// noWorse is the target of a row that only must not regress.
const noWorse = 1.1

// cpuTimes returns the rows whose value is the CPU time of the client and all servers for one request.
// Their targets apply to the baseline that docs/benchmarks names for them.
func (p planner) cpuTimes() []row {
	replicated := func(l systems.Load) systems.Job {
		// The brokers' time covers the driver's whole run, so there is no warm-up.
		l.Duration, l.Warmup, l.Transport = p.duration, "0s", "quic"
		return p.MargayCluster(l)
	}
	alone := func(transport string, l systems.Load) systems.Job {
		l.Size, l.Duration, l.Warmup, l.Transport = 128, p.duration, p.warmup, transport
		if l.Workload == "get" {
			l.Keys, l.Warmup = 10_000, p.duration // long enough to read most keys
		}
		return p.Margay(l)
	}
	plain := func(size, inFlight int) systems.Load {
		return systems.Load{Workload: "pub", Clients: 1, InFlight: inFlight, Size: size}
	}
	waiting := func(workload string, clients int) systems.Load {
		return systems.Load{Workload: workload, Clients: clients, InFlight: 1}
	}
	most := 1000
	if p.quick {
		most = 100
	}
	dedup, updates := plain(128, 500), sharing(waiting("put", 64))
	dedup.Dedup, updates.Condition = true, "holds"
	return []row{
		cpuRow("cpu-shards-12", "replicated publish to 12 shards, 128 B", replicated(spread("pub", 12, 128)), 0.85),
		cpuRow("cpu-shards-1k", "replicated publish to 12 shards, 1 KiB", replicated(spread("pub", 12, 1024)), 0.90),
		cpuRow("cpu-shards-100", "replicated publish to 100 shards, 128 B", replicated(spread("pub", 100, 128)), 0.70),
		cpuRow("cpu-shards-1000", "replicated publish to 1,000 shards, 128 B", replicated(spread("pub", most, 128)), 0.75),
		cpuRow("cpu-dedup", "publish with dedup ids", alone("quic", dedup), 0.45),
		cpuRow("cpu-replicated-dedup", "replicated publish with dedup ids", replicated(dedup), 0.50),
		cpuRow("cpu-update", "put whose condition holds, 64 callers", alone("quic", updates), 0.90),
		cpuRow("cpu-replicated-1k", "replicated publish to one shard, 1 KiB", replicated(plain(1024, 2000)), noWorse),
		cpuRow("cpu-replicated-128", "replicated publish to one shard, 128 B", replicated(plain(128, 500)), noWorse),
		cpuRow("cpu-get-1", "get over TLS, one in flight", alone("tls", waiting("get", 1)), noWorse),
		cpuRow("cpu-get-64", "get over TLS, 64 in flight", alone("tls", sharing(waiting("get", 64))), noWorse),
		cpuRow("cpu-get-50", "get over TLS, 50 clients", alone("tls", waiting("get", 50)), noWorse),
		cpuRow("cpu-publish-64", "64 waiting publishers over TLS", alone("tls", waiting("pub", 64)), noWorse),
	}
}

func cpuRow(id, what string, job systems.Job, atMost float64) row {
	total := func(o output) float64 {
		return o.ClientCPUPerMessage + extras(o)[table.ServerCPU] + float64(o.ClusterCPU.Microseconds())/float64(o.Messages)
	}
	r := named(table.Row{ID: id, What: "CPU time per request: " + what},
		cell{ID: "margay", System: "client and servers", Unit: "µs", job: job, value: total})
	r.overBaseline = []table.Claim{{What: "relative to the baseline", Of: []table.Operand{{Cell: id + "/margay"}}, AtMost: atMost}}
	return r
}
