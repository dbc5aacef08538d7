// SPDX-License-Identifier: Apache-2.0

// Command redis runs or drives the installed redis-server for comparison with Margay. It exits 69
// if Redis is not installed.
package main

import (
	"os"

	"margay.dev/bench/peers/peer"
)

func main() { os.Exit(peer.Main(self())) }

func self() peer.Peer {
	return peer.Peer{Name: "redis", Modes: []string{modeDefault, modeAlways, modeNo}, TLS: true, Serve: serve, Drive: drive}
}
