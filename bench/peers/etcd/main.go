// SPDX-License-Identifier: Apache-2.0

// Command etcd serves or drives one or three embedded etcd members for comparison with Margay.
package main

import (
	"fmt"
	"os"

	"margay.dev/bench/peers/peer"
)

func main() {
	if isMember() {
		fmt.Fprintln(os.Stderr, "etcd member:", member(os.Args[2], os.Args[3], os.Args[4], os.Args[5]))
		os.Exit(peer.ExitFailed)
	}
	os.Exit(peer.Main(self()))
}

func self() peer.Peer {
	return peer.Peer{Name: "etcd", Modes: []string{modeAlways, modeCluster}, Serve: serve, Drive: drive}
}
