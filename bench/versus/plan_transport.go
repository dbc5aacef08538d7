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
