// SPDX-License-Identifier: Apache-2.0

// Command redis runs or drives the installed redis-server for comparison with Margay. `redis bullmq`
// measures calls through BullMQ. It exits 69 if Redis or BullMQ is not installed.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"margay.dev/bench/peers/peer"
)

func main() {
	if len(os.Args) < 2 || os.Args[1] != "bullmq" {
		os.Exit(peer.Main(self()))
	}
	if err := measureBullMQ(context.Background(), os.Args[2:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "redis bullmq:", err)
		if errors.Is(err, peer.ErrUnavailable) {
			os.Exit(peer.ExitUnavailable)
		}
		os.Exit(peer.ExitFailed)
	}
}

func self() peer.Peer {
	return peer.Peer{Name: "redis", Modes: []string{modeDefault, modeAlways, modeNo}, TLS: true, Serve: serve, Drive: drive}
}
