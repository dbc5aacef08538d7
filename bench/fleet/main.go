// SPDX-License-Identifier: Apache-2.0

// Command fleet measures what a client costs the servers: the CPU time to start it, and its memory
// and CPU time while it is idle. It prints the table of docs/benchmarks/features.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/servers"
)

func main() { program.Main("fleet", run) }

// options are the flags.
type options struct {
	binaries, data string
	baseline       string
	systems        []string
	servers        []int
	clients        int
	idle           time.Duration
	publishers     bool // also measure clients that only publish
	progress       func(format string, args ...any)
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	if len(args) > 0 && args[0] == "crowd" {
		return servers.ServeCrowd(ctx, args[1:], os.Stdin, out)
	}
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	say := program.Progress(out)
	say("| Servers | Clients | CPU time to start | The same, publishing only | Live heap and stacks | Idle CPU time a second |")
	say("| ---: | --- | ---: | ---: | ---: | ---: |")
	for _, size := range o.servers {
		rows := map[string]row{}
		for _, system := range o.systems {
			if rows[system], err = o.measureRow(ctx, system, size); err != nil {
				return fmt.Errorf("%s on %d servers: %w", system, size, err)
			}
		}
		for _, system := range o.systems {
			var peer row
			if system != servers.JetStream {
				peer = rows[servers.JetStream]
			}
			say("| %d | %s | %s |", size, system, rows[system].cells(peer))
		}
	}
	return nil
}

func parse(args []string, errOut io.Writer) (*options, error) {
	o := &options{progress: program.Progress(errOut)}
	fs := program.Flags("fleet", errOut)
	fs.StringVar(&o.binaries, "binaries", "", "directory with the programs margay and nats (required)")
	fs.StringVar(&o.baseline, "baseline", "", "directory with another release's margay and fleet, for the systems quic-baseline and tls-baseline")
	fs.StringVar(&o.data, "data", "", "directory for the servers' data (default: that for temporary files)")
	fs.IntVar(&o.clients, "clients", 300, "size of the fleet")
	fs.DurationVar(&o.idle, "idle", 30*time.Second, "time for which the idle clients are measured")
	fs.BoolVar(&o.publishers, "publishers", true, "also measure clients that only publish")
	systems := fs.String("systems", "quic,tls,jetstream", "rows to measure")
	sizes := fs.String("servers", "1,3", "sizes of the cluster")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	o.systems = strings.Split(*systems, ",")
	o.servers = program.Numbers(*sizes)
	switch {
	case fs.NArg() > 0 || o.binaries == "":
		return nil, errors.New("want -binaries DIR, and only flags (-h lists them)")
	case o.clients < processes || slices.Min(o.servers) < 1:
		return nil, fmt.Errorf("want at least %d clients and one server", processes)
	case o.idle < time.Second:
		return nil, errors.New("-idle: want at least 1s")
	}
	return o, servers.Check(o.systems, o.baseline)
}

// row is the cost of one client to all servers together.
type row struct {
	ordinary, publisher cost
}

// cells formats the row, with the ratios to peer's figures unless those are zero.
func (r row) cells(peer row) string {
	return strings.Join([]string{
		cell("%.1f ms", 1e3, r.ordinary.start, peer.ordinary.start),
		cell("%.1f ms", 1e3, r.publisher.start, peer.publisher.start),
		cell("%.0f KiB", 1.0/1024, r.ordinary.held, peer.ordinary.held),
		cell("%.0f µs", 1e6, r.ordinary.idle, peer.ordinary.idle),
	}, " | ")
}

func cell(format string, scale, value, peer float64) string {
	if value == 0 {
		return "Not measured"
	}
	text := fmt.Sprintf(format, value*scale)
	if peer <= 0 {
		return text
	}
	return fmt.Sprintf("%.1f (%s)", value/peer, text)
}
