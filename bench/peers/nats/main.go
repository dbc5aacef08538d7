// SPDX-License-Identifier: Apache-2.0

// Command nats serves or drives an embedded NATS server with JetStream for comparison with Margay.
// `nats failover` and `nats full-failover` measure leader changes in a cluster of three, and
// `nats link` a row of `lossy table`.
// `nats herd` runs the servers and clients of bench/herd and bench/fleet.
package main

import (
	"fmt"
	"os"

	"margay.dev/bench/peers/peer"
)

func main() {
	own := map[string]func([]string) error{"member": member, "failover": measureFailover, "full-failover": measureFullFailover, "link": measureLink, "herd": herd}
	if len(os.Args) < 2 || own[os.Args[1]] == nil {
		p := self()
		p.Modes = append(p.Modes, modeDefault+clustered, modeAlways+clustered) // these run this binary again
		os.Exit(peer.Main(p))
	}
	if err := own[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "nats:", err)
		os.Exit(peer.ExitFailed)
	}
}

func self() peer.Peer {
	return peer.Peer{Name: "nats", Modes: []string{modeDefault, modeAlways}, TLS: true, Serve: serve, Drive: drive}
}
