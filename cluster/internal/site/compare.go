// SPDX-License-Identifier: Apache-2.0

package site

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"margay.dev/cluster/local"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// CompareFiles checks that each shard of a log in a promoted directory is a prefix of its leader's, as far
// as that still has the batches, and ends where the report says. After a planned switch, it must have every
// record. No node may have run in dir. The check may fail while a leader writes.
func (r *Report) CompareFiles(ctx context.Context, dir string, primary *local.Cluster, log control.LogDocument) error {
	shards, err := primary.Await(ctx, log.Name, local.Online)
	if err != nil {
		return err
	}
	for _, s := range shards {
		reported, found := r.Shard(log.Name, s.Shard)
		if !found {
			return fmt.Errorf("the report lacks %s/%d", log.Name, s.Shard)
		}
		original := func(visit func(batch.Batch) error) error { return primary.ReadCopy(s.Leader, log, s.Shard, visit) }
		if err := r.compareShard(filepath.Join(dir, "shards", log.ID, fmt.Sprint(s.Shard)), original, reported); err != nil {
			return fmt.Errorf("%s/%d in %s: %w", log.Name, s.Shard, dir, err)
		}
	}
	return nil
}

// Shard finds a shard of a log in the default namespace.
func (r *Report) Shard(log string, shard uint32) (Shard, bool) {
	for _, s := range r.Shards {
		if s.Log == control.FullName(control.DefaultTenant, control.DefaultNamespace, log) && s.Shard == shard {
			return s, true
		}
	}
	return Shard{}, false
}

type shardEnd struct{ length, offset uint64 }

func (r *Report) compareShard(dir string, original func(func(batch.Batch) error) error, reported Shard) error {
	copied, have, err := readCopied(dir)
	if err != nil {
		return err
	}
	var want shardEnd
	err = original(func(b batch.Batch) error {
		if c, ok := copied[b.Sequence()]; ok && c != local.ContentOf(b) {
			return fmt.Errorf("batch %d differs from the primary's", b.Sequence())
		}
		want = shardEnd{b.Sequence() + 1, b.NextOffset()}
		return nil
	})
	switch {
	case err != nil:
		return err
	case have.offset != reported.NextOffset:
		return fmt.Errorf("it ends at offset %d, but the report says %d", have.offset, reported.NextOffset)
	case have.length > want.length, r.Planned && have.offset != want.offset:
		return fmt.Errorf("it ends at %+v, and the primary at %+v", have, want)
	}
	return nil
}

// readCopied returns a shard's batches by sequence, without those that the promotion has appended.
func readCopied(dir string) (copied map[uint64]local.Content, end shardEnd, _ error) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil, end, nil
	}
	copied = map[uint64]local.Content{}
	promoted := false
	report, err := inspect.Read(vfs.OS(), dir, inspect.Options{Visit: func(_ string, _ int64, b batch.Batch) error {
		entries, err := b.Entries()
		for _, e := range entries {
			opening, _ := e.(batch.Opening)
			promoted = promoted || opening.Leader == "promotion"
		}
		if !promoted {
			copied[b.Sequence()] = local.ContentOf(b)
			end = shardEnd{b.Sequence() + 1, b.NextOffset()}
		}
		return err
	}})
	if err == nil && !report.Sound {
		err = fmt.Errorf("it is damaged: %v", report.Problems)
	}
	return copied, end, err
}
