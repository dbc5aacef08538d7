// SPDX-License-Identifier: Apache-2.0

// Command kafkaimport measures `margay kafka-import`, and prints the table of docs/benchmarks/features.md.
// It starts Margay's brokers and the importer as processes. The source is franz-go's kfake in this process,
// or any Kafka cluster without a login.
//
//	kafkaimport -margay BINARY [-source HOST:PORT] [-only backlog,memory,replay]
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"margay.dev/bench/internal/program"
	"margay.dev/cluster/local"
)

func main() { program.Main("kafkaimport", run) }

// bench is the two clusters, and the flags.
type bench struct {
	source, target side
	binary         string
	records        int // number of records in the backlog
	partitions     int
	replayed       int
	follow         time.Duration
	row            func(format string, args ...any)
}

func run(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	b := &bench{row: program.Progress(out)}
	fs := program.Flags("kafkaimport", errOut)
	fs.StringVar(&b.binary, "margay", "bin/margay", "the margay binary")
	fs.IntVar(&b.records, "records", 400_000, "records of 1,000 bytes in the backlog")
	fs.IntVar(&b.partitions, "partitions", 8, "partitions of the backlog")
	fs.IntVar(&b.replayed, "replayed", 200_000, "records of 100 bytes in each replayed topic")
	fs.DurationVar(&b.follow, "follow", 5*time.Second, "how long the lag is sampled")
	source := fs.String("source", "", "brokers of a Kafka cluster to use as the source, instead of kfake")
	brokers := fs.Int("brokers", 3, "Margay's brokers")
	parent := fs.String("dir", "", "where Margay's data goes (default: the temporary directory)")
	only := fs.String("only", "backlog,memory,replay", "the rows to measure; backlog includes the lag")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 || min(b.records, b.replayed) < 100 || b.partitions < 1 {
		return errors.New("want flags only, at least 100 records and at least one partition")
	}
	if b.binary, err = filepath.Abs(b.binary); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(*parent, "kafkaimport")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if *source == "" {
		fake, err := kfake.NewCluster(kfake.NumBrokers(1))
		if err != nil {
			return err
		}
		defer fake.Close()
		*source = fake.ListenAddrs()[0]
	}
	margay, err := local.Up(ctx, local.Config{Binary: b.binary, Dir: filepath.Join(dir, "cluster"), Brokers: *brokers, Kafka: local.KafkaDev, ProcessFaultsOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, margay.Down()) }()
	b.source.seeds, b.target.seeds = strings.Split(*source, ","), margay.KafkaBrokers()
	if err := cmp.Or(b.source.connect(), b.target.connect()); err != nil {
		return err
	}
	defer b.source.admin.Close()
	defer b.target.admin.Close()

	b.row("| Work | Result | Target |\n| --- | --- | --- |")
	rows := map[string]func(context.Context) error{"backlog": b.backlog, "memory": b.memory, "replay": b.replay}
	for name := range strings.SplitSeq(*only, ",") {
		if rows[name] == nil {
			return fmt.Errorf("-only: there is no row %q", name)
		}
		if err := rows[name](ctx); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func median[T cmp.Ordered](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }
