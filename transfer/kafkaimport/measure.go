// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"slices"
	"sync"

	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
)

const (
	sampleBytes = 128 << 10
	// samplesPerPartition are spread over its offsets. Compaction leaves the newest part dense, and the rest sparse.
	samplesPerPartition = 3
	// sampledPartitions is how many of a topic's partitions are sampled, if the source reports its sizes.
	sampledPartitions = 8
)

// estimate is the bytes of some offsets on each side.
type estimate struct{ source, margay float64 }

// compressesAll reports whether a topic with the configs also compresses what the source stores uncompressed.
func compressesAll(configs remote.Configs) bool {
	return !slices.Contains([]string{"", "producer", "uncompressed"}, configs["compression.type"])
}

// measure sets the offsets and bytes that remain to be copied.
func (im *Importer) measure(ctx context.Context, p pair, copied []partitionPair, compress bool, plan *Planned) error {
	size, unknown := im.source.Size(ctx, p.source) // it needs a permission on the cluster
	all := make([]partitionPair, plan.Partitions)
	copy(all, copied)
	err := each(len(all), topicsAtOnce, func(i int) (err error) {
		if all[i].source, err = im.source.Locate(ctx, p.partition(i)); err == nil {
			all[i].sourceBounds, err = im.source.Bounds(ctx, all[i].source)
		}
		return err
	})
	if err != nil {
		return err
	}
	var total int64
	for _, s := range all {
		total += s.sourceBounds.End - s.sourceBounds.Start
		plan.Offsets += s.lag()
	}
	all = slices.DeleteFunc(all, func(s partitionPair) bool { return s.sourceBounds.Stable <= s.sourceBounds.Start })
	if unknown == nil {
		all = all[:min(len(all), sampledPartitions)]
	}
	sampled, err := im.sampleAll(ctx, all, compress)
	if err != nil {
		return err
	}
	if unknown != nil {
		size, plan.Estimated = int64(sampled.source), true
	}
	plan.Bytes = int64(float64(size) * float64(plan.Offsets) / float64(max(total, 1)))
	plan.DiskBytes = plan.Bytes
	if sampled.source > 0 {
		plan.DiskBytes = int64(float64(plan.Bytes) * sampled.margay / sampled.source)
	}
	return nil
}

// sampleAll estimates the bytes of all offsets of the partitions.
func (im *Importer) sampleAll(ctx context.Context, all []partitionPair, compress bool) (total estimate, _ error) {
	var mu sync.Mutex
	err := each(len(all)*samplesPerPartition, topicsAtOnce, func(i int) error {
		s := all[i/samplesPerPartition]
		share := float64(s.sourceBounds.Stable-s.sourceBounds.Start) / samplesPerPartition
		offset := s.sourceBounds.Start + int64(share*float64(i%samplesPerPartition)+share/2)
		perOffset, err := im.sample(ctx, s.source, s.sourceBounds, offset, compress)
		mu.Lock()
		defer mu.Unlock()
		total.source += perOffset.source * share
		total.margay += perOffset.margay * share
		return err
	})
	return total, err
}

// sample converts the batches around an offset, and returns their bytes for each offset.
func (im *Importer) sample(ctx context.Context, r remote.Route, b rules.Bounds, offset int64, compress bool) (estimate, error) {
	fetched, err := im.source.Fetch(ctx, r, remote.FetchRequest{Offset: offset, MaxBytes: sampleBytes})
	if err == nil && fetched.First < offset { // the records before the offset count as bytes, and are not decoded
		fetched, err = im.source.Fetch(ctx, r, remote.FetchRequest{Offset: max(fetched.First, b.Start), MaxBytes: sampleBytes})
	}
	if err != nil || fetched.Next <= fetched.First {
		return estimate{}, err
	}
	stored := 0
	for fetched.More() {
		run, _ := fetched.Read(maxRun) // an estimate can do without a damaged batch, which a run reports
		stored += records.StoredSize(run.Records, compress || run.Compressed)
	}
	offsets := float64(fetched.Next - fetched.First)
	return estimate{float64(fetched.Bytes) / offsets, float64(stored) / offsets}, nil
}
