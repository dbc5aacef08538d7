// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/controlplane/offsets"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file keeps a restored log from reusing the offsets of the records that it has lost. It changes only the
// catalog. Each shard's first leader appends the skip, so all copies agree, and a shard without files has it too.

// MaxSkipOffsets is the highest value of [Skip.Least].
const MaxSkipOffsets = 1_000_000_000_000_000

// Skip describes a copy whose logs are to skip offsets. Package [offsets] has the rule.
type Skip struct {
	Ends  map[batch.LogID]uint64 // offset after the last record of each log's longest shard
	AsOf  time.Time              // time before which the copy lacks nothing
	Least uint64                 // fewest offsets that each shard skips; usually zero
	Warn  func(format string, args ...any)
}

// Apply returns copies of the logs with [control.Log.SkipTo] set.
func (s Skip) Apply(logs []control.Log, now time.Time) []control.Log {
	logs = slices.Clone(logs)
	for i := range logs {
		l := &logs[i]
		if !offsets.MaySkip(l) {
			continue
		}
		end := max(s.Ends[l.ID], l.SkipTo) // the copy may lack the skip of an earlier restore
		to := offsets.Copy{End: end, AsOf: s.AsOf}.SkipTo(now, s.Least)
		if to == offsets.Limit {
			s.Warn("%s may repeat offsets and versions, because no log skips beyond offset %d.", l.FullName(), to)
		}
		l.SkipTo = max(l.SkipTo, to)
	}
	return logs
}

// logsSkipping returns the backup's logs after their [Skip]. The result is valid only if [Backup.Check] succeeds.
func (b *Backup) logsSkipping(to *Target) ([]control.Log, error) {
	ends := map[batch.LogID]uint64{}
	for ref, files := range b.shards {
		end, err := b.endOf(ref, files)
		if err != nil {
			return nil, fmt.Errorf("%w: find the end of shard %d of log %s: %w", ErrDamaged, ref.Shard, ref.Log, err)
		}
		ends[ref.Log] = max(ends[ref.Log], end)
	}
	skip := Skip{Ends: ends, AsOf: b.manifest.Time, Least: to.SkipOffsets, Warn: to.warn}
	return skip.Apply(b.logs, time.Now()), nil
}

// endOf returns the offset at which a shard's copy ends.
func (b *Backup) endOf(ref control.ShardRef, files []file) (end uint64, _ error) {
	dir := shardDir(b.dir, ref)
	if len(files) == 0 {
		return 0, nil
	}
	gaps, err := storage.ReadGaps(b.fsys, dir)
	if err != nil {
		return 0, err
	}
	for _, g := range gaps { // a repair's gap may follow the last batch
		end = max(end, g.ToOffset)
	}
	var newest *file
	for i, f := range files {
		if _, suffix, ok := segment.ParseName(f.Name); ok && suffix == segment.Suffix && (newest == nil || f.Name > newest.Name) {
			newest = &files[i]
		}
	}
	if newest == nil {
		return end, nil
	}
	opened, err := b.fsys.OpenRead(filepath.Join(dir, newest.Name))
	if err != nil {
		return 0, err
	}
	base, _, _ := segment.ParseName(newest.Name)
	scan, err := segment.Read(opened, newest.Bytes, segment.Options{Base: base})
	return max(end, scan.Summary.NextOffset), errors.Join(err, opened.Close())
}
