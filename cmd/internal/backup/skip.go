// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file keeps a restored log from reusing the offsets of the records that it has lost. It changes only the
// catalog. Each shard's first leader appends the skip, so all copies agree, and a shard without files has it too.

// MaxSkipOffsets is the most offsets that one restore may skip. JavaScript's numbers are exact up to nine
// times as much.
const MaxSkipOffsets = 1_000_000_000_000_000

// SkipOffsets returns copies of the logs whose shards skip at least n offsets. ends has the offset after the
// last record of each log's longest shard. If n is zero, nothing changes.
func SkipOffsets(logs []control.Log, ends map[batch.LogID]uint64, n uint64) ([]control.Log, error) {
	logs = slices.Clone(logs)
	for i := range logs {
		l := &logs[i]
		// An import would lose its position. The offsets of a system log are no one's fencing tokens.
		if n == 0 || l.Importing() || l.System() {
			continue
		}
		end := max(ends[l.ID], l.SkipTo) // the copy may lack the skip of an earlier restore
		if end > batch.MaxSkipEnd-min(n, batch.MaxSkipEnd) {
			return nil, fmt.Errorf("log %s cannot skip %d offsets, because it ends at %d", l.FullName(), n, end)
		}
		l.SkipTo = end + n
	}
	return logs, nil
}

// WarnOfImports calls warn for each log that [SkipOffsets] leaves out because it is being imported. Its import may
// have ended after the copy was taken.
func WarnOfImports(logs []control.Log, n uint64, warn func(format string, args ...any)) {
	for _, l := range logs {
		if n > 0 && l.Importing() {
			warn("%s skips no offsets, because it is being imported from Kafka. If it was written after `margay kafka-import finish`, "+
				"finish the import again, keep its writers away, take a backup, and restore that with --skip-offsets.", l.FullName())
		}
	}
}

// warnOfRepeats tells how to restore a second time. The skip depends only on the backup and n, and a backup
// cannot record that it has been restored: it may be read-only, or have copies.
func warnOfRepeats(n uint64, warn func(format string, args ...any)) {
	if n > 0 {
		warn("Take a new backup before the next restore. This backup, or an older one, would repeat the new offsets and versions, "+
			"unless you add %d to the --skip-offsets that you would otherwise choose.", n)
	}
}

// logsSkipping returns the backup's logs as [SkipOffsets] does. The result is valid only if [Backup.Check] succeeds.
func (b *Backup) logsSkipping(n uint64) ([]control.Log, error) {
	if n == 0 {
		return b.logs, nil
	}
	ends := map[batch.LogID]uint64{}
	for ref, files := range b.shards {
		end, err := b.endOf(ref, files)
		if err != nil {
			return nil, fmt.Errorf("%w: find the end of shard %d of log %s: %w", ErrDamaged, ref.Shard, ref.Log, err)
		}
		ends[ref.Log] = max(ends[ref.Log], end)
	}
	return SkipOffsets(b.logs, ends, n)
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
