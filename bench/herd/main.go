// SPDX-License-Identifier: Apache-2.0

// Command herd measures how long a crowd of clients takes to return to a restarted node or cluster,
// relative to the time that it needs 20 at a time. It prints the table of docs/benchmarks/features.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/servers"
	"margay.dev/cluster/load"
)

func main() { program.Main("herd", run) }

// options are the flags.
type options struct {
	binaries, data   string
	baseline         string
	systems          []string
	clients, servers []int
	share            float64
	progress         func(format string, args ...any)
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
	say("| Servers | Clients | %s |", strings.Join(o.systems, " | "))
	say("| --- | ---: |%s", strings.Repeat(" --- |", len(o.systems)))
	for _, size := range o.servers {
		cells := make([][]string, len(o.clients))
		for _, system := range o.systems {
			results, err := o.measure(ctx, system, size)
			if err != nil {
				return fmt.Errorf("%s on %d servers: %w", system, size, err)
			}
			for i, r := range results {
				cells[i] = append(cells[i], r.String())
			}
		}
		for i, clients := range o.clients {
			say("| %d | %s | %s |", size, load.Thousands(int64(clients)), strings.Join(cells[i], " | "))
		}
	}
	return nil
}

func parse(args []string, errOut io.Writer) (*options, error) {
	o := &options{progress: program.Progress(errOut)}
	fs := program.Flags("herd", errOut)
	fs.StringVar(&o.binaries, "binaries", "", "directory with the programs margay and nats (required)")
	fs.StringVar(&o.baseline, "baseline", "", "directory with another release's margay and herd, for the systems quic-baseline and tls-baseline")
	fs.StringVar(&o.data, "data", "", "directory for the servers' data (default: that for temporary files)")
	fs.Float64Var(&o.share, "share", 1, "share of the time for which the servers may run, as under a CPU limit")
	systems := fs.String("systems", "quic,tls,jetstream", "columns to measure")
	clients := fs.String("clients", "1500,5000", "sizes of the crowd")
	sizes := fs.String("servers", "1,3", "sizes of the cluster")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	o.systems = strings.Split(*systems, ",")
	o.clients, o.servers = program.Numbers(*clients), program.Numbers(*sizes)
	switch {
	case fs.NArg() > 0 || o.binaries == "":
		return nil, errors.New("want -binaries DIR, and only flags (-h lists them)")
	case slices.Min(o.clients) < processes || slices.Min(o.servers) < 1:
		return nil, fmt.Errorf("want at least %d clients and one server", processes)
	case o.share < 0.01 || o.share > 1:
		return nil, errors.New("-share: want 0.01 to 1")
	}
	return o, servers.Check(o.systems, o.baseline)
}
