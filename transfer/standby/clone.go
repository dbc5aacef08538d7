// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/control"
)

// clonePasses bounds how often [Clone] tries a shard whose files the standby deletes meanwhile.
const clonePasses = 20

// Clone copies a standby's directory to one that is missing or empty. The standby may be running. On the
// same file system, the two share sealed segments and objects through hard links.
func Clone(ctx context.Context, fsys vfs.FS, dir, to string) error {
	source, target := root{fsys, dir}, root{fsys, to}
	if err := errors.Join(source.checkStandby(), storage.CheckEmpty(fsys, to)); err != nil {
		return err
	}
	if err := source.checkUsable(); err != nil {
		return err
	}
	if err := target.create(); err != nil {
		return err
	}
	err := clone(ctx, source, target)
	if err != nil {
		for _, name := range []string{"standby", "shards", "tier"} {
			err = errors.Join(err, disk.RemoveAll(fsys, target.path(name)))
		}
	}
	return err
}

func clone(ctx context.Context, source, target root) error {
	latest, c, err := source.load()
	if err != nil {
		return err
	}
	cloned := &ledger{CatalogAsOf: latest.CatalogAsOf, Verified: latest.Verified, shards: map[control.ShardRef]record{}}
	var pending []control.ShardRef
	for ref := range latest.shards {
		pending = append(pending, ref)
	}
	for pass := 0; len(pending) > 0; pass++ {
		if pass == clonePasses {
			return fmt.Errorf("copy %s: its files are missing, or are deleted faster than they can be copied", source.shard(pending[0]))
		}
		for _, ref := range pending {
			delete(cloned.shards, ref)
			r := latest.shards[ref]
			r.Log, r.Shard, r.Written = ref.Log, ref.Shard, nil
			switch err := cloneShard(ctx, source, target, &r); {
			case err == nil:
				cloned.shards[ref] = r
			case !errors.Is(err, fs.ErrNotExist):
				return err
			}
		}
		if latest, err = readLedger(source.fsys, source.own(ledgerName)); err != nil {
			return err
		}
		// The standby records a deletion before it makes it, so the ledger shows if a listing may lack files.
		pending = slices.DeleteFunc(pending, func(ref control.ShardRef) bool {
			was, copied := cloned.shards[ref]
			now := latest.shards[ref]
			swept := now.Start != was.Start && disk.Exists(source.fsys, source.objects(ref))
			return copied && !swept && now.Diverged == was.Diverged
		})
	}
	if err := vfs.WriteFile(source.fsys, target.own(ledgerName), cloned.snapshot()); err != nil {
		return err
	}
	return c.write(target)
}

// cloneShard returns [fs.ErrNotExist] if the standby has deleted a file of the record.
func cloneShard(ctx context.Context, source, target root, r *record) error {
	from, to := source.shard(r.ref()), target.shard(r.ref())
	if err := disk.RemoveAll(source.fsys, to); err != nil || r.Complete.Size == 0 {
		return err
	}
	bases, err := shardcopy.Segments(source.fsys, from)
	if err = errors.Join(err, target.makeDir(to)); err != nil {
		return err
	}
	if !slices.Contains(bases, r.Complete.First) { // segments are deleted oldest first
		return fs.ErrNotExist
	}
	for _, base := range bases {
		if !r.Complete.Has(base) || base == r.Complete.Tail {
			continue
		}
		name, index := segment.Name(base), segment.IndexName(base)
		if err := errors.Join(disk.Share(source.fsys, filepath.Join(from, name), filepath.Join(to, name)), ctx.Err()); err != nil {
			return err
		}
		_ = disk.Duplicate(source.fsys, filepath.Join(from, index), filepath.Join(to, index)) // a missing index is rebuilt
	}
	tail := segment.Name(r.Complete.Tail)
	if err := disk.Copy(source.fsys, filepath.Join(from, tail), filepath.Join(to, tail), r.Complete.Size); err != nil {
		return err
	}
	return errors.Join(disk.Flush(source.fsys, to), cloneObjects(ctx, source, target, r.ref()), ctx.Err())
}

func cloneObjects(ctx context.Context, source, target root, ref control.ShardRef) error {
	from, to := source.objects(ref), target.objects(ref)
	names, err := disk.List(source.fsys, from)
	if err != nil || len(names) == 0 {
		return err
	}
	if err := target.makeDir(to); err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, vfs.TempSuffix) || disk.Exists(source.fsys, filepath.Join(to, name)) {
			continue
		}
		if err := errors.Join(disk.Share(source.fsys, filepath.Join(from, name), filepath.Join(to, name)), ctx.Err()); err != nil {
			return err
		}
	}
	return disk.Flush(source.fsys, to)
}
