// SPDX-License-Identifier: Apache-2.0

// Command etcd serves or drives a single embedded etcd member for comparison with Margay.
package main

import (
	"os"

	"margay.dev/bench/peers/peer"
)

func main() { os.Exit(peer.Main(self())) }

func self() peer.Peer {
	return peer.Peer{Name: "etcd", Modes: []string{modeAlways}, Serve: serve, Drive: drive}
}
