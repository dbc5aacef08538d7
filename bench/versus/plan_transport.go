// SPDX-License-Identifier: Apache-2.0

package main

import (
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

// betweenBrokers returns the rows that compare the two transports between brokers. The client uses QUIC.
func (p planner) betweenBrokers() []row {
	const overTLS, overQUIC = "peers-tls", "peers-quic"
	l := systems.Load{Workload: "pub", Clients: 1, InFlight: 2000, Size: 1024, Duration: p.duration, Warmup: p.warmup, Transport: "quic"}
	near := named(table.Row{
		ID: "peers-transport", What: "Replicated publish, 1 KiB, 2,000 in flight, QUIC client",
		Claims: []table.Claim{claim("peers-transport", overTLS, overQUIC, "TLS over QUIC between brokers", 1)},
	},
		rate(overTLS, "TLS between brokers", p.MargayCluster(l, "-peers", "tls"), ""),
		rate(overQUIC, "QUIC between brokers", p.MargayCluster(l, "-peers", "quic"), ""))
	if !p.quick {
		l.Duration, l.Warmup = "6s", "1s"
	}
	l.InFlight = 500 // the backlog must drain across the link at the end
	lossy := named(table.Row{
		ID: "peers-lossy", What: "Replicated publish, 1 KiB, 500 in flight, with the link between the brokers", Rounds: 1,
		Note: "In the replicated row, only the brokers' traffic crosses the link. Their client uses QUIC.",
	},
		rate(overQUIC, "QUIC between brokers", p.LossyCluster(l, "quic", "cubic"), ""),
		rate(overTLS, "TLS between brokers, CUBIC", p.LossyCluster(l, "tls", "cubic"), ""),
		rate(overTLS+"-bbr", "TLS between brokers, BBR", p.LossyCluster(l, "tls", "bbr"), ""))
	return []row{near, lossy}
}

// cpuTimes returns the rows whose value is the CPU time of the client and all servers for one request.
// Their targets apply to the baseline that docs/benchmarks names for them.
func (p planner) cpuTimes() []row {
	replicated := func(size, inFlight int) systems.Job {
		// The brokers' time covers the driver's whole run, so there is no warm-up.
		return p.MargayCluster(systems.Load{
			Workload: "pub", Clients: 1, InFlight: inFlight, Size: size, Duration: p.duration, Warmup: "0s", Transport: "quic",
		})
	}
	overTLS := func(l systems.Load) systems.Job {
		l.Size, l.Duration, l.Warmup, l.Transport = 128, p.duration, p.warmup, "tls"
		if l.Workload == "get" {
			l.Keys, l.Warmup = 10_000, p.duration // long enough to read most keys
		}
		return p.Margay(l)
	}
	gets := func(clients int) systems.Load { return systems.Load{Workload: "get", Clients: clients, InFlight: 1} }
	return []row{
		cpuRow("cpu-replicated-1k", "replicated publish from a QUIC client, 1 KiB", replicated(1024, 2000), 0.70),
		cpuRow("cpu-replicated-128", "replicated publish from a QUIC client, 128 B", replicated(128, 500), 0.85),
		cpuRow("cpu-get-1", "get over TLS, one in flight", overTLS(gets(1)), 0.75),
		cpuRow("cpu-get-64", "get over TLS, 64 in flight", overTLS(sharing(gets(64))), 0.80),
		cpuRow("cpu-get-50", "get over TLS, 50 clients", overTLS(gets(50)), 0.85),
		cpuRow("cpu-publish-64", "64 waiting publishers over TLS", overTLS(systems.Load{Workload: "pub", Clients: 64, InFlight: 1}), 0.85),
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
