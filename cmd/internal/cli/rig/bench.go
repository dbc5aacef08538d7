// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/load"
	"margay.dev/cluster/load/disk"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

const (
	serverSpawn   = "spawn"
	serverContext = "context"

	transportQUIC = "quic"
	transportTLS  = "tls"
)

// benchFlags are those of the workloads that need a node.
type benchFlags struct {
	spec      *load.Spec
	server    string
	serverPID int
	dir       string
	profile   string
	transport string
	fsync     string
	storage   string
	ack       string
	json      bool

	connections int // connections of publishers
}

func (a *app) benchCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "bench",
		Short: "Measure throughput, latency and resource use",
		Long: `Benchmark a node, or the storage engine alone. By default each command starts its own node in a
temporary directory, creates a log there, and removes both afterwards.

Latencies are reported as percentiles. With --rate they are measured from the scheduled send time,
so they include the time that a stall delays later messages. Without it they are measured from the
actual send time.`,
		Example: `  margay bench pub
  margay bench latency --rate 5000 --clients 10`,
	},
		a.benchLoadCommand(load.Pub, "Measure publish throughput", `Publish as fast as possible, with --in-flight unacknowledged messages per client, and count the
acknowledgements. By default an acknowledgement means that the record is flushed to disk.`,
			`  margay bench pub --clients 64 --in-flight 1
  margay bench pub --size 1024 --fsync never --duration 30s`),
		a.benchLoadCommand(load.Latency, "Measure publish latency at a fixed rate", `Publish on a fixed schedule, whether or not the node keeps up. Latency is the time from a message's
scheduled send to its acknowledgement. A message that is not sent in time counts with the time it
waited.`,
			`  margay bench latency --rate 20000
  margay bench latency --rate 1000 --clients 100 --shards 8`),
		a.benchLoadCommand(load.Sub, "Measure replay throughput", `Publish messages, then read them back from the oldest. With --prepared, read existing messages.`,
			`  margay bench sub --size 4096
  margay bench sub orders --prepared --messages 100000 --server context`),
		a.benchLoadCommand(load.Fanout, "Measure delivery to many subscribers", `Publish to live subscribers, count the deliveries and measure their latency. A message is in flight
until every subscriber has received it. With one subscriber, this measures end-to-end latency.`,
			`  margay bench fanout --subscribers 100 --connections 10
  margay bench fanout --storage memory --size 4096`),
		a.benchLoadCommand(load.Put, "Measure cache writes", `Put values, with --in-flight unacknowledged puts per client, and count the acknowledgements. With
--rate, latency is measured from the scheduled send time. --watchers adds slow watchers, to show
whether they slow down writes.`,
			`  margay bench put --clients 50 --in-flight 1
  margay bench put --watchers 500 --connections 10`),
		a.benchLoadCommand(load.Get, "Measure cache reads", `Put every key once, then get the keys in random order. Each get sees all earlier writes.`,
			`  margay bench get --keys 100000
  margay bench get --clients 50 --in-flight 1`),
		a.benchLoadCommand(load.Watch, "Measure delivery to many watchers", `Put values while watchers follow one key or a prefix of all keys, and count the deliveries. The run
fails unless every watcher receives every put. Latency is the time until all watchers have received
a put.`,
			`  margay bench watch --watchers 500 --connections 10
  margay bench watch --watch prefix --watchers 100 --rate 500`),
		a.benchLoadCommand(load.Work, "Measure queue consumption throughput", `Push messages, then consume them and count the acknowledgements that are flushed to disk. Consumers
acknowledge every message and take the next without waiting for the reply.`,
			`  margay bench work
  margay bench work --consumers 200 --connections 10 --keys 100000 --ordered`),
		a.benchLoadCommand(load.Handle, "Measure the latency from push to handler", `Push messages to running consumers, and measure the time until a handler receives each one. A
message is in flight until its acknowledgement is flushed to disk. By default one message is in
flight at a time.`,
			`  margay bench handle
  margay bench handle --rate 1000 --in-flight 100`),
		a.benchStorageCommand())
}

func (a *app) benchLoadCommand(w load.Workload, short, long, example string) *cobra.Command {
	var f benchFlags
	preset := benchPreset(w)
	what := strings.ToUpper(preset)
	cmd := &cobra.Command{
		Use:   string(w) + " [" + what + "]",
		Short: short,
		Long: long + `

A ` + what + ` that you name must exist. It is used as configured, and kept.
If the benchmark writes to it, it must be unused: without records, cursors, groups or schedules.
Without a name, a temporary ` + preset + ` is created for the run.

If you give a ` + what + `, --context or --address, the benchmark uses the same node as other commands.
Otherwise it starts its own. Use --server to choose explicitly.`,
		Example:           example,
		Args:              cobra.MaximumNArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(preset),
		RunE: func(cmd *cobra.Command, args []string) error {
			a.useJSON(f.json)
			if err := f.check(args, cmd.Flags().Changed); err != nil {
				return err
			}
			return a.benchLoad(cmd.Context(), &f, args)
		},
	}
	flags := cmd.Flags()
	shared := flag.NewFlagSet("", flag.ContinueOnError)
	f.spec = load.Flags(shared, w)
	flags.AddGoFlagSet(shared)
	switch w {
	case load.Pub, load.Latency, load.Get:
		flags.IntVar(&f.connections, "connections", 0, "number of connections shared by the clients (default: one per client)")
	default: // the receivers share the connections
	}
	flags.StringVar(&f.server, "server", "", "node to measure: spawn (start a temporary one) or context (use --context or --address)")
	flags.IntVar(&f.serverPID, "server-pid", 0, "with --server context: process id of a local node, to report its CPU and memory use")
	flags.StringVar(&f.dir, "dir", "", "with --server spawn: directory for the node's data (default: the system's temporary directory)")
	flags.StringVar(&f.transport, "transport", "", "quic, or tls for TLS over TCP (default: from the address; quic for a spawned node)")
	flags.StringVar(&f.fsync, "fsync", "", "flush policy of the "+preset+" created for the run: always, interval or never (default always)")
	if !w.HasQueue() { // queues are always on disk
		flags.StringVar(&f.storage, "storage", "", "storage of the "+preset+" created for the run: disk or memory (default disk)")
		command.Complete(cmd, "storage", control.StorageDisk, control.StorageMemory)
	}
	if !w.HasKeys() && !w.HasQueue() { // caches and queues use their own ack level
		flags.StringVar(&f.ack, "ack", "", "acknowledgement level: none, leader or quorum (default: the stream's setting)")
		command.Complete(cmd, "ack", control.AckNone, control.AckLeader, control.AckQuorum)
	}
	flags.StringVar(&f.profile, "profile", "", "directory for the node's cpu, allocs, block and mutex profiles, taken under load")
	flags.BoolVar(&f.json, "json", false, "the same as --output json")
	command.Complete(cmd, "server", serverSpawn, serverContext)
	command.Complete(cmd, "transport", transportQUIC, transportTLS)
	command.Complete(cmd, "fsync", control.FsyncAlways, control.FsyncInterval, control.FsyncNever)
	return cmd
}

// benchPreset returns the kind of log that a workload runs against.
func benchPreset(w load.Workload) string {
	switch {
	case w.HasKeys():
		return control.PresetCache
	case w.HasQueue():
		return control.PresetQueue
	}
	return control.PresetStream
}

// useJSON switches to JSON for a command that has a flag of its own for it.
func (a *app) useJSON(yes bool) {
	if yes && a.Format() != output.JSON {
		a.SetFormat(output.JSON) // nothing was written to the one before
	}
}

// check validates the flags and selects the node to measure.
func (f *benchFlags) check(args []string, given func(string) bool) error {
	for _, one := range []struct {
		name, value string
		want        []string
	}{
		{"server", f.server, []string{serverSpawn, serverContext}},
		{"transport", f.transport, []string{transportQUIC, transportTLS}},
		{"fsync", f.fsync, []string{control.FsyncAlways, control.FsyncInterval, control.FsyncNever}},
		{"storage", f.storage, []string{control.StorageDisk, control.StorageMemory}},
		{"ack", f.ack, []string{control.AckNone, control.AckLeader, control.AckQuorum}},
	} {
		if (one.value != "" || given(one.name)) && !slices.Contains(one.want, one.value) {
			return exit.Misuse("--%s %q: want %s", one.name, one.value, strings.Join(one.want, " or "))
		}
	}
	s := f.spec
	for _, one := range []struct {
		name string
		zero bool
	}{
		{"clients", s.Clients == 0},
		{"in-flight", s.InFlight == 0},
		{"size", s.Size == 0},
		{"messages", s.Messages == 0},
		{"subscribers", s.Subscribers == 0},
		{"watchers", s.Watchers == 0},
		{"keys", s.Keys == 0},
		{"connections", s.Connections+f.connections == 0}, // only one is set, depending on the workload
		{"shards", s.Shards == 0},
		{"consumers", s.Consumers == 0},
		{"max-in-flight", s.MaxInFlight == 0},
	} {
		if given(one.name) && one.zero {
			return exit.Misuse("--%s 0: want at least 1", one.name)
		}
	}
	if f.spec.Workload == load.Latency && f.spec.Rate == 0 {
		return exit.Misuse("--rate 0: latency is measured at a fixed rate; use `margay bench pub` for maximum throughput")
	}
	f.spec.Fill()
	if err := f.spec.Validate(); err != nil {
		return exit.Misuse("%w", err)
	}
	switch {
	case f.server == serverSpawn && len(args) > 0:
		return exit.Misuse("--server spawn starts an empty node: leave out %s", args[0])
	case f.server == "" && (len(args) > 0 || given("context") || given("address")):
		f.server = serverContext
	case f.server == "":
		f.server = serverSpawn
	}
	if len(args) > 0 {
		for _, name := range []string{"shards", "fsync", "storage"} {
			if given(name) {
				return exit.Misuse("--%s applies only to a %s created for the run; %s keeps its own settings", name, benchPreset(f.spec.Workload), args[0])
			}
		}
	}
	return f.checkServer(args)
}

func (f *benchFlags) checkServer(args []string) error {
	switch {
	case f.connections < 0 || (f.connections > f.spec.Clients && f.connections > 0):
		return exit.Misuse("--connections %d: want 1 to --clients, which is %d", f.connections, f.spec.Clients)
	case f.serverPID < 0:
		return exit.Misuse("--server-pid %d: want a process id", f.serverPID)
	case f.server == serverSpawn && f.serverPID > 0:
		return exit.Misuse("--server-pid applies only to --server context")
	case f.server == serverContext && f.dir != "":
		return exit.Misuse("--dir applies only to --server spawn")
	case f.spec.Prepared && len(args) == 0:
		return exit.Misuse("--prepared: name the STREAM that holds the messages")
	case f.spec.Workload == load.Sub && f.storage == control.StorageMemory:
		return exit.Misuse("--storage memory keeps only the newest messages, so it cannot be replayed from the start")
	}
	return nil
}

func (a *app) benchStorageCommand() *cobra.Command {
	var spec disk.Spec
	var batch command.ByteSize = 64 << 10
	var dir, fsync string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "storage",
		Short: "Compare the storage engine with plain file writes",
		Long: `Append batches to the storage engine, with one log per writer. In alternating rounds, write the same
bytes with the same flushes to plain files. The difference is the engine's overhead. No node is
needed, and all files are removed afterwards.`,
		Example: `  margay bench storage --writers 8 --batch 64KiB
  margay bench storage --fsync never --dir /var/tmp`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.useJSON(asJSON)
			spec.Batch, spec.Fsync = int(batch), disk.Fsync(fsync)
			if err := spec.Validate(); err != nil {
				return exit.Misuse("%w", err)
			}
			if dir == "" {
				dir = os.TempDir()
			}
			if info, err := os.Stat(dir); err != nil || !info.IsDir() {
				return exit.Misuse("--dir %s: want an existing directory", dir)
			}
			a.warnVolatile(dir)
			var phase atomic.Pointer[string]
			phase.Store(new(string))
			stop := a.Progress(func() string { return *phase.Load() })
			res, err := disk.Run(cmd.Context(), dir, spec, func(s string) { phase.Store(&s) })
			stop()
			if err != nil {
				return err
			}
			res.System = "margay " + a.Process.Build().Version + ", storage alone"
			return a.printBench(res, fmt.Sprintf("%.3f", res.Ratio), func(b *strings.Builder) error { return disk.Print(b, res) })
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&spec.Writers, "writers", 8, "number of concurrent writers, each with its own log")
	flags.Var(&batch, "batch", "batch size in bytes")
	flags.StringVar(&fsync, "fsync", string(disk.Always), "when to flush: always (after each batch), interval (every 100ms) or never")
	flags.IntVar(&spec.Rounds, "rounds", 5, "number of rounds for the engine, and as many for plain files")
	flags.DurationVar(&spec.Duration, "duration", 2*time.Second, "length of a round; it ends early after 1 GiB")
	flags.StringVar(&dir, "dir", "", "where to write (default: the system's temporary directory)")
	flags.BoolVar(&asJSON, "json", false, "the same as --output json")
	command.Complete(cmd, "fsync", control.FsyncAlways, control.FsyncInterval, control.FsyncNever)
	return cmd
}
