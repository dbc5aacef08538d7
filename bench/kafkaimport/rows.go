// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/program"
)

const (
	recordSize = 1000
	rounds     = 3
)

// copied is the result of copying a backlog.
type copied struct {
	took time.Duration // from the creation of the copy
	peak int64         // the importer's resident bytes
}

// withImporter fills a topic of the source, and lets an importer copy it. It calls then while that still runs.
func (b *bench) withImporter(ctx context.Context, t topic, l load, then func(copied) error) (err error) {
	if err := b.source.create(ctx, t); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.source.remove(ctx, t)) }()
	if _, err := b.source.produce(ctx, t, l); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, b.binary, "kafka-import", "run", t.name, "--from", strings.Join(b.source.seeds, ","), "--to", strings.Join(b.target.seeds, ","))
	events, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewReader(events)
	defer func() {
		_ = cmd.Process.Signal(os.Interrupt) // it may have ended
		rest, _ := io.ReadAll(lines)
		if failed := cmd.Wait(); failed != nil {
			err = errors.Join(err, fmt.Errorf("the importer: %w: %s", failed, rest))
		}
	}()
	if line, _ := lines.ReadString('\n'); !strings.Contains(line, "created") {
		return fmt.Errorf("the importer reports: %s", line)
	}
	var c copied
	began := time.Now()
	sample := func() { c.peak = max(c.peak, proc.RSS(cmd.Process.Pid)) }
	if err := b.target.await(ctx, t, b.source.offsets(ctx, t), sample); err != nil {
		return err
	}
	c.took = time.Since(began)
	sample()
	return then(c)
}

// copyBacklog leaves neither the topic nor its copy behind.
func (b *bench) copyBacklog(ctx context.Context, partitions, records int) (c copied, err error) {
	t := newTopic(partitions)
	err = b.withImporter(ctx, t, load{records: records, size: recordSize}, func(result copied) error {
		c = result
		return nil
	})
	return c, errors.Join(err, b.target.remove(ctx, t))
}

func (b *bench) backlog(ctx context.Context) error {
	var direct, imported []float64
	for range rounds {
		t := newTopic(b.partitions)
		if err := b.target.create(ctx, t); err != nil {
			return err
		}
		took, err := b.target.produce(ctx, t, load{records: b.records, size: recordSize})
		if err := cmp.Or(err, b.target.remove(ctx, t)); err != nil {
			return err
		}
		c, err := b.copyBacklog(ctx, b.partitions, b.records)
		if err != nil {
			return err
		}
		direct, imported = append(direct, float64(b.records)/took.Seconds()), append(imported, float64(b.records)/c.took.Seconds())
	}
	b.row("| Copying a backlog | %.2f of franz-go's rate (%.0f and %.0f records/s) | 0.8 |", median(imported)/median(direct), median(imported), median(direct))
	return b.lag(ctx, median(direct)/2)
}

// lag samples how long Margay takes to have as many records as the source has at some moment.
func (b *bench) lag(ctx context.Context, perSecond float64) error {
	t := newTopic(b.partitions)
	records := int(perSecond * b.follow.Seconds())
	var lags []time.Duration
	var took time.Duration
	err := b.withImporter(ctx, t, load{records: b.partitions, size: recordSize}, func(copied) error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() (err error) {
			took, err = b.source.produce(ctx, t, load{records: records, size: recordSize, perSecond: perSecond})
			return err
		})
		g.Go(func() (err error) {
			for offsets := int64(0); offsets < int64(records+b.partitions) && err == nil; {
				offsets = b.source.offsets(ctx, t)
				began := time.Now()
				err = b.target.await(ctx, t, offsets, func() {})
				lags = append(lags, time.Since(began))
				err = cmp.Or(err, program.Sleep(ctx, 50*time.Millisecond))
			}
			return err
		})
		return g.Wait()
	})
	if err := errors.Join(err, b.target.remove(ctx, t)); err != nil {
		return err
	}
	b.row("| Lag while following %.0f records/s | %d ms in the median, and %d ms at most | Under 1 s |",
		float64(records)/took.Seconds(), median(lags).Milliseconds(), slices.Max(lags).Milliseconds())
	return nil
}

func (b *bench) memory(ctx context.Context) error {
	var peaks []any
	base := b.records / 4
	for _, c := range [][2]int{{b.partitions, base}, {b.partitions, 10 * base}, {10 * b.partitions, base}} {
		result, err := b.copyBacklog(ctx, c[0], c[1])
		if err != nil {
			return err
		}
		peaks = append(peaks, result.peak>>20)
	}
	b.row("| The importer's memory | %d MiB; %d MiB with ten times the data; %d MiB with ten times the partitions | Flat; at most linear |", peaks...)
	return nil
}

func (b *bench) replay(ctx context.Context) error {
	marked, plain, small := newTopic(1), newTopic(1), newTopic(1)
	l := load{records: b.replayed, size: 100}
	nothing := func(copied) error { return nil }
	err := cmp.Or(b.withImporter(ctx, plain, l, nothing), b.withImporter(ctx, marked, load{records: l.records, size: l.size, perTransaction: 10}, nothing))
	if err := cmp.Or(err, b.target.create(ctx, small)); err != nil {
		return err
	}
	l.options = []kgo.Opt{kgo.ProducerBatchMaxBytes(1200)} // ten records
	if _, err := b.target.produce(ctx, small, l); err != nil {
		return err
	}
	rates := map[topic][]float64{}
	for range 2*rounds + 1 {
		for _, t := range []topic{marked, plain, small} {
			took, err := b.target.replay(ctx, t, b.replayed)
			if err != nil {
				return err
			}
			rates[t] = append(rates[t], float64(b.replayed)/took.Seconds())
		}
	}
	rate := median(rates[marked])
	b.row("| Replaying with a marker after every ten records | %.2f of a plain import (%.0f and %.0f records/s); %.2f of a topic with batches of ten | 0.7 |",
		rate/median(rates[plain]), rate, median(rates[plain]), rate/median(rates[small]))
	return nil
}
