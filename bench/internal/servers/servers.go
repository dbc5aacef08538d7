// SPDX-License-Identifier: Apache-2.0

// Package servers starts Margay or JetStream for a crowd of clients, for `herd` and `fleet`.
package servers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// The systems that [Open] starts. JetStream's clients use TLS.
const (
	QUIC      = "quic"
	TLS       = "tls"
	JetStream = "jetstream"
)

// BaselineSuffix follows QUIC or TLS to select the servers and clients in [Config.Baseline].
const BaselineSuffix = "-baseline"

// Config describes the servers and their clients.
type Config struct {
	System   string // QUIC, TLS or JetStream; the first two may end in BaselineSuffix
	Binaries string // directory with the programs margay and nats
	Baseline string // directory with another release's margay, and its build of the calling program
	Dir      string // directory for the servers' data
	Servers  int    // size of the cluster; 1 is a single node
	Shards   int    // shards of each of Margay's logs
	Role     string // crowd.Publisher or crowd.Ordinary
	// SharedToken gives Margay's clients one token. Otherwise each exchanges an API key for its own.
	SharedToken bool
}

// System is a node or a cluster that keeps its addresses and data across restarts.
type System interface {
	Start(context.Context) error
	Kill(context.Context) error
	Close() error
	// PIDs may be called concurrently with the other methods.
	PIDs() []int
	// Crowd returns the command line of a process that runs crowd.Serve.
	Crowd() []string
	// Held returns the live heap and stacks of all servers after a collection, in bytes.
	Held(context.Context) (int64, error)
}

// Check returns an error if [Open] cannot start one of the systems. baseline is [Config.Baseline].
func Check(systems []string, baseline string) error {
	for _, system := range systems {
		switch transport, needsBaseline := strings.CutSuffix(system, BaselineSuffix); {
		case system == JetStream:
		case transport != QUIC && transport != TLS:
			return fmt.Errorf("-systems %q: want quic, tls, jetstream, quic-baseline or tls-baseline", system)
		case needsBaseline && baseline == "":
			return fmt.Errorf("-systems %q: want -baseline DIR", system)
		}
	}
	return nil
}

// Open starts the servers, and creates the logs that the clients use. For Margay, the calling
// program must pass the arguments after a first one of "crowd" to [ServeCrowd].
func Open(ctx context.Context, cfg Config) (System, error) {
	if cfg.System == JetStream {
		return openJetStream(ctx, cfg)
	}
	clients, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if transport, ok := strings.CutSuffix(cfg.System, BaselineSuffix); ok {
		cfg.System, cfg.Binaries = transport, cfg.Baseline
		clients = filepath.Join(cfg.Baseline, filepath.Base(clients))
	}
	return openMargay(ctx, cfg, clients)
}

// Signal sends sig to each process.
func Signal(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // it may just have been killed
	}
}
