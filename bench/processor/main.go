// SPDX-License-Identifier: Apache-2.0

// Command processor measures exactly-once processing on three brokers for bench/versus, and prints the
// result as JSON. Each event updates the totals of its key, and yields one output record with them. A run
// fails unless the output has every event once, in the order of its key, with the right totals.
//
//	processor -margay BINARY -dir DIR [flags]              Margay's Process
//	processor -margay BINARY -dir DIR -poll N [flags]      franz-go's transactions, on Margay's Kafka listener
//	processor -brokers HOST:PORT,... -poll N [flags]       the same on any running cluster
//
// Without -rate, the events form a backlog. With it, they arrive while the processor runs, and their
// latency is measured.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"time"

	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/cluster/local"
)

func main() { program.Main("processor", run) }

const replicas = 3

// options are the flags.
type options struct {
	cluster              local.Config
	brokers, transport   string
	poll                 int
	events, keys, shards int
	rate                 int
	warmup, limit        time.Duration
	profile              string
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := program.Flags("processor", errOut)
	fs.StringVar(&o.cluster.Binary, "margay", "", "the margay binary to start a cluster with")
	fs.StringVar(&o.cluster.Dir, "dir", "", "a new directory for that cluster")
	fs.StringVar(&o.brokers, "brokers", "", "with -poll: comma-separated addresses of a running Kafka cluster with at least three brokers")
	fs.StringVar(&o.transport, "transport", "tls", "the transport of Margay's client: quic or tls")
	fs.IntVar(&o.poll, "poll", 0, "use franz-go, with at most this many records in a transaction; 0 uses Margay's client")
	fs.IntVar(&o.events, "events", 200_000, "number of events")
	fs.IntVar(&o.keys, "keys", 10_000, "number of keys, of which each event has a random one")
	fs.IntVar(&o.shards, "shards", 3, "shards of the input, the state and the output")
	fs.IntVar(&o.rate, "rate", 0, "events per second; 0 for a backlog")
	fs.DurationVar(&o.warmup, "warmup", time.Second, "with -rate: time from the first output until latencies count")
	fs.DurationVar(&o.limit, "limit", 3*time.Minute, "time after which the run fails")
	fs.StringVar(&o.profile, "profile", "", "file for a CPU profile of this process while it processes")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	switch {
	case fs.NArg() > 0, min(o.events, o.keys, o.shards) < 1, min(o.poll, o.rate) < 0:
		return o, errors.New("want flags only, and positive numbers (-h lists them)")
	case (o.brokers == "") == (o.cluster.Binary == ""):
		return o, errors.New("want either -brokers or -margay")
	case o.brokers != "" && o.poll == 0:
		return o, errors.New("-brokers needs -poll")
	case o.transport != "quic" && o.transport != "tls":
		return o, errors.New("-transport must be quic or tls")
	}
	return o, nil
}

func run(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	m := &measurement{options: o}
	name, seeds := "Kafka protocol", strings.Split(o.brokers, ",")
	if o.brokers == "" {
		o.cluster.Kafka, o.cluster.ProcessFaultsOnly = local.KafkaDev, true
		m.local, err = local.Up(ctx, o.cluster)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, m.local.Down()) }()
		name, seeds = "margay", m.local.KafkaBrokers()
	}
	m.system = &native{options: o, local: m.local}
	if o.poll > 0 {
		m.system = newFranz(o, seeds, m.local)
	}
	ctx, cancel := context.WithTimeout(ctx, o.limit)
	defer cancel()
	r, err := m.run(ctx)
	if err != nil {
		return err
	}
	r.System = name
	return json.NewEncoder(out).Encode(r)
}

// brokerCPU returns the CPU time of all brokers so far, or zero if another program has started them.
func brokerCPU(c *local.Cluster) (sum time.Duration) {
	if c == nil {
		return 0
	}
	for _, p := range c.Processes() {
		if p.Kafka != "" {
			sum += proc.CPU(p.PID)
		}
	}
	return sum
}
