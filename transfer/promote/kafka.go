// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/reconcile"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file does the I/O of package reconcile.

// leaderName stands for the leader in the generations that a promotion writes.
const leaderName = "promotion"

// planKafka adds Kafka's findings to the report, and returns the corrections.
func (p *promotion) planKafka(ctx context.Context) (appends reconcile.Appends, _ error) {
	usesGroups := slices.ContainsFunc(p.state.Logs, func(l control.Log) bool { return l.FullName() == control.KafkaGroupsLog })
	// After a planned switch, all shards end at one moment. The node resumes as it would after a crash.
	if !usesGroups || p.report.Planned {
		return nil, nil
	}
	partitions, err := p.readPartitions(ctx)
	if err != nil {
		return nil, err
	}
	var compactedUntil int64
	p.report.Findings, appends, err = reconcile.Plan(ctx, reconcile.Copy{
		Logs: p.state.Logs, CatalogVersion: p.state.Catalog.Version, Partitions: partitions,
		Restored: time.UnixMicro(int64(p.state.RestoredVersion)), // a restore derives it from the clock
		WalkCache: func(ref control.ShardRef, visit func(batch.Batch) error) error {
			return p.withLog(ref, nil, func(log *storage.Disk) error {
				if s := log.State(); s.StartSequence > 0 {
					compactedUntil = max(compactedUntil, s.OldestAppendTime)
				}
				return walk(ctx, log, visit)
			})
		},
	})
	if damaged(err) {
		p.report.warn("Kafka's offsets and transactions were not checked: %v.", err)
		return nil, nil
	}
	if until := time.UnixMicro(compactedUntil).UTC(); compactedUntil > 0 && p.report.AsOf().Before(until) {
		p.report.warn("Kafka transactions from before %s may be partial without being named.", until.Format(time.RFC3339))
	}
	return appends, err
}

// damaged reports whether an error concerns only one shard's bytes. That must not keep the others from
// being served: the node quarantines the shard.
func damaged(err error) bool {
	_, corrupt := errors.AsType[*storage.CorruptError](err)
	return corrupt
}

func (p *promotion) readPartitions(ctx context.Context) (map[control.ShardRef]*reconcile.Partition, error) {
	partitions, damage := map[control.ShardRef]*reconcile.Partition{}, make([]error, len(p.state.Shards))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2 * runtime.GOMAXPROCS(0))
	for i, s := range p.state.Shards {
		// If a line of the ledger is lost, a stopped shard has no length, but may have files.
		empty := s.Length == 0 && !s.Diverged
		if empty || s.Log == control.KafkaGroupsLog {
			continue
		}
		partition := &reconcile.Partition{}
		partitions[s.Ref] = partition
		g.Go(func() error {
			replay := func(b batch.Batch) error { return cmp.Or(ctx.Err(), partition.Replay(b)) }
			err := p.withLog(s.Ref, replay, func(log *storage.Disk) error {
				partition.End = log.State().NextOffset // a repair's gap may follow the last batch
				return nil
			})
			if damaged(err) {
				*partition = reconcile.Partition{End: s.NextOffset}
				damage[i], err = err, nil
			}
			return err
		})
	}
	err := g.Wait()
	for i, s := range p.state.Shards {
		if damage[i] != nil {
			p.report.warn("Shard %d of %s needs `margay log repair`: %v.", s.Ref.Shard, s.Log, damage[i])
		}
	}
	return partitions, err
}

// withLog opens a shard's log, unless it has none, and flushes what use appends. replay may be nil.
func (p *promotion) withLog(ref control.ShardRef, replay func(batch.Batch) error, use func(*storage.Disk) error) error {
	dir := filepath.Join(p.dir, "shards", ref.Log.String(), fmt.Sprint(ref.Shard))
	log, _, err := storage.Open(storage.Options{FS: p.fsys, Dir: dir, ID: ref.Log, Shard: ref.Shard}, replay)
	switch {
	case errors.Is(err, storage.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return errors.Join(use(log), log.Close())
}

func walk(ctx context.Context, log *storage.Disk, visit func(batch.Batch) error) error {
	return storage.Walk(log, 0, log.State().Length, func(_ uint64, run []byte) error {
		for len(run) > 0 {
			size := batch.Batch(run).Size()
			if err := visit(run[:size]); err != nil {
				return err
			}
			run = run[size:]
		}
		return ctx.Err()
	})
}

// appendTo durably appends batches in a generation of their own, because the primary may have other batches
// at these sequences. Like a restore, it takes that generation from the clock.
func (p *promotion) appendTo(ref control.ShardRef, batches []batch.Batch) error {
	return p.withLog(ref, nil, func(log *storage.Disk) error {
		s := log.State()
		if s.NeedsCheckpoint { // only a broker can write one
			p.report.warn("Shard %d of log %s ends in a repair's gap, so its Kafka state was not corrected.", ref.Shard, ref.Log)
			return nil
		}
		generation := max(s.Generation+1, uint64(p.report.Time.UnixMicro()))
		p.state.Catalog.Generation = max(p.state.Catalog.Generation, generation)
		opening := batch.BuildControl(batch.Opening{Generation: generation, Leader: leaderName, Replicas: []string{leaderName}})
		batches = slices.Insert(batches, 0, opening)
		// The append time stays, because it shows a repeated run where the copy ended.
		next := batch.Assigned{Sequence: s.Length, BaseOffset: s.NextOffset, Generation: generation, AppendTime: s.LastAppendTime, Flushed: s.Flushed}
		for _, b := range batches {
			b.Assign(next)
			next.Sequence++
			next.BaseOffset = b.NextOffset()
		}
		return log.Append(batches...)
	})
}
