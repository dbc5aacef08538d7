// SPDX-License-Identifier: Apache-2.0

// Command kafka measures a Kafka cluster with franz-go for bench/versus, and prints the result as
// JSON. It uses a topic of its own with three replicas, and an idempotent producer with acks=all.
// The connections have neither TLS nor a login.
//
//	kafka -margay BINARY -dir DIR -workload WORKLOAD [flags]    starts three Margay brokers
//	kafka -brokers HOST:PORT,... -workload WORKLOAD [flags]     uses any running cluster
//
// The workloads are pub, latency, sub, fanout, work and handle. With fanout, each subscriber is a consumer
// group of one member. With work and handle, the consumers are the members of one share group.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
	"margay.dev/cluster/load"
	"margay.dev/cluster/local"
)

func main() { program.Main("kafka", run) }

// options are the flags.
type options struct {
	spec        *load.Spec
	cluster     local.Config
	brokers     string
	linger      time.Duration
	compression string
	json, kcat  bool
	restart     bool
	crashes     int
	profile     string
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := program.Flags("kafka", errOut)
	o.spec = load.Flags(fs, "")
	fs.StringVar(&o.brokers, "brokers", "", "comma-separated addresses of a running cluster with at least three brokers")
	fs.StringVar(&o.cluster.Binary, "margay", "", "the margay binary to start a cluster with")
	fs.StringVar(&o.cluster.Dir, "dir", "", "a new directory for that cluster")
	fs.Func("set", "a setting for every broker of that cluster, as KEY=VALUE", func(s string) error {
		o.cluster.Settings = append(o.cluster.Settings, s)
		return nil
	})
	fs.DurationVar(&o.linger, "linger", 0, "how long a producer waits for a batch to fill")
	fs.StringVar(&o.compression, "compression", "none", "none, snappy, lz4, gzip or zstd")
	fs.BoolVar(&o.json, "json", false, "fill the records with JSON events, which compress, instead of random bytes")
	fs.BoolVar(&o.kcat, "kcat", false, "consume with kcat instead of franz-go")
	fs.BoolVar(&o.restart, "restart", false, "with sub: restart the brokers that -margay starts before reading, so that they forget the producer's bytes")
	fs.IntVar(&o.crashes, "crashes", 0, "with work: how many members first fetch the whole backlog, and lose their connection")
	fs.StringVar(&o.profile, "profile", "", "an existing directory for a CPU profile of each broker that -margay starts")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	_, known := codecs()[o.compression]
	switch {
	case fs.NArg() > 0 || o.linger < 0 || !known:
		return o, errors.New("want flags only, a linger of 0 or more and a known compression (-h lists them)")
	case (o.brokers == "") == (o.cluster.Binary == ""):
		return o, errors.New("want either -brokers or -margay")
	case o.profile != "" && o.brokers != "":
		return o, errors.New("-profile needs -margay")
	case !slices.Contains([]load.Workload{load.Pub, load.Latency, load.Sub, load.Fanout, load.Work, load.Handle}, o.spec.Workload):
		return o, errors.New("-workload must be pub, latency, sub, fanout, work or handle")
	case o.spec.Workload.HasQueue() && (o.kcat || o.spec.Ordered):
		return o, errors.New("a share group supports neither -kcat nor -ordered")
	}
	o.spec.Fill()
	if s := o.spec; o.crashes > 0 && (s.Workload != load.Work || s.Shards > 1 || s.Clients > 1 || s.Messages > maxCrashedRecords) {
		return o, fmt.Errorf("-crashes needs the workload work, one partition, one client and at most %d messages", maxCrashedRecords)
	}
	return o, o.spec.Validate()
}

// result adds the sizes of batches and fetches to the result of a run.
type result struct {
	*load.Result
	RecordsPerBatch float64 `json:"records_per_batch"`
	// FetchedPerProduced divides the bytes of one consumer's Fetch responses by those of the producers'
	// records, after their compression.
	FetchedPerProduced float64 `json:"fetched_per_produced,omitempty"`
	// DiskPerByte is what each broker has written to its disk for one byte of values, or 0 if unknown.
	DiskPerByte float64 `json:"disk_per_byte,omitempty"`
	// StoredPerByte is the size of one replica of the topic for one byte of values.
	StoredPerByte float64 `json:"stored_per_byte,omitempty"`
}

func run(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	sys := &system{options: o, seeds: strings.Split(o.brokers, ",")}
	name := "Kafka protocol"
	if o.brokers == "" {
		o.cluster.Kafka = local.KafkaDev
		o.cluster.ProcessFaultsOnly = true
		var c *local.Cluster
		c, err = local.Up(ctx, o.cluster)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Down()) }()
		name = "margay"
		sys.seeds = c.KafkaBrokers()
		sys.local = c
	}
	if err := sys.createTopic(ctx); err != nil {
		return err
	}
	if o.spec.Workload != load.Sub { // a replay is profiled once its records exist
		sys.startProfiles(ctx)
	}
	r, err := sys.measure(ctx)
	if err == nil {
		r.System = name
		r.Server = sys.serverUse(r)
	}
	disk := sys.diskPerByte()
	stored, storedErr := sys.storedPerByte(ctx)
	if err := errors.Join(err, storedErr, sys.profiling.Wait(), sys.Close()); err != nil {
		return fmt.Errorf("measure topic %s: %w", sys.topic, err)
	}
	return json.NewEncoder(out).Encode(result{
		Result:             r,
		DiskPerByte:        disk,
		StoredPerByte:      stored,
		RecordsPerBatch:    float64(sys.written.records.Load()) / float64(max(sys.written.batches.Load(), 1)),
		FetchedPerProduced: float64(sys.fetched.bytes.Load()) / float64(max(sys.written.bytes.Load()*int64(o.spec.Subscribers), 1)),
	})
}

func (s *system) measure(ctx context.Context) (*load.Result, error) {
	if !s.spec.Workload.HasQueue() {
		return load.Run(ctx, s, *s.spec, load.Options{BeforeReplay: s.restartBrokers})
	}
	g := shareGroup{s}
	if err := g.create(ctx); err != nil {
		return nil, fmt.Errorf("create the share group: %w", err)
	}
	return load.Run(ctx, load.Queued(g), *s.spec, load.Options{})
}

// restartBrokers carries out -restart.
func (s *system) restartBrokers(ctx context.Context) error {
	if !s.restart || s.local == nil {
		return nil
	}
	if err := s.local.Stop(ctx, s.local.Brokers()...); err != nil {
		return err
	}
	if err := s.local.Start(ctx, s.local.Brokers()...); err != nil {
		return err
	}
	return s.local.Settle(ctx, s.topic)
}

// brokerCPU returns the CPU time of all brokers so far, or zero if another program has started them.
func (s *system) brokerCPU() (sum time.Duration) {
	if s.local == nil {
		return 0
	}
	for _, p := range s.local.Processes() {
		if p.Kafka != "" {
			sum += proc.CPU(p.PID)
		}
	}
	return sum
}

// serverUse returns the brokers' CPU time since the first client of the workload began, or nil if it
// is unknown. A warm-up counts with its records.
func (s *system) serverUse(r *load.Result) *load.Server {
	used := s.brokerCPU() - s.cpuBefore
	records := s.written.records.Load()
	if s.spec.Workload == load.Sub || s.spec.Workload == load.Work {
		records = r.Messages
	}
	if used <= 0 || records == 0 {
		return nil
	}
	return &load.Server{CPU: used.Seconds(), CPUPerMessage: float64(used.Microseconds()) / float64(records)}
}

// minProfile is the length of a profile if the workload ends by its count of records.
const minProfile = 3 * time.Second

// startProfiles begins a CPU profile of each broker, if the flag asks for them. s.profiling awaits them.
func (s *system) startProfiles(ctx context.Context) {
	if s.profile == "" {
		return
	}
	ctx = context.WithoutCancel(ctx) // a replay may end first
	length := max(s.spec.Warmup+s.spec.Duration, minProfile)
	for _, p := range s.local.Processes() {
		if p.Kafka == "" {
			continue
		}
		s.profiling.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, length+adminTimeout)
			defer cancel()
			n, err := node.New(s.local.Context())
			if err != nil {
				return err
			}
			defer n.Close()
			var profile bytes.Buffer
			if err := n.ProfileAt(ctx, p.HTTP, length, &profile); err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(s.profile, p.Name+".pprof"), profile.Bytes(), 0o600)
		})
	}
}
