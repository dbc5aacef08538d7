// SPDX-License-Identifier: Apache-2.0

// Command rabbitmq runs the installed rabbitmq-server, or drives a quorum queue on it, for
// comparison with Margay. It exits 69 if RabbitMQ is not installed.
package main

import (
	"os"

	"margay.dev/bench/peers/peer"
)

func main() { os.Exit(peer.Main(self())) }

func self() peer.Peer {
	return peer.Peer{Name: "rabbitmq", Modes: []string{modeDefault}, Serve: serve, Drive: drive}
}
