// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"fmt"
	"path/filepath"
	"testing"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/control"
)

// A shard moves on while a commit is in flight, so each of these ranges may have segments of its own.
func TestCommitKeepsEachRangeThatMayBeNeeded(t *testing.T) {
	r, ref := root{memfs.New(nil), "/standby"}, control.ShardRef{}
	must(t, r.create())
	must(t, r.makeDir(r.shard(ref)))
	must(t, r.makeDir(r.objects(ref)))
	var bases []uint64
	for base := range uint64(7) {
		bases = append(bases, base)
		must(t, disk.WriteUnflushed(r.fsys, filepath.Join(r.shard(ref), segment.Name(base)), nil))
		must(t, disk.WriteUnflushed(r.fsys, r.object(tier.Name{From: base, To: base + 1}), nil))
	}
	only := func(base uint64) shardcopy.Range { return shardcopy.Range{First: base, Tail: base, Size: 1} }
	f := newFollower(&Dir{root: r, ledger: &ledger{shards: map[control.ShardRef]record{}}}, Options{})
	f.commits.inFlight = &entry{Shards: []record{{Complete: only(1), Written: new(only(2)), Start: 1}}}
	f.shards[ref] = &shard{
		complete: point{files: only(3), start: 3}, waiting: []point{{files: only(4)}}, tiered: true,
		writer: shardcopy.NewWriter(r.fsys, r.shard(ref), ref, only(6), bases),
	}
	must(t, f.onCommit(nil))

	kept, err := shardcopy.Segments(r.fsys, r.shard(ref))
	must(t, err)
	if got := fmt.Sprint(kept); got != "[1 2 3 4 6]" {
		t.Errorf("the segments %s are left, want all but 0 and 5", got)
	}
	for _, base := range bases {
		if exists := disk.Exists(r.fsys, r.object(tier.Name{From: base, To: base + 1})); exists != (base >= 1) {
			t.Errorf("the committed start is 1, and the object of batch %d exists: %t", base, exists)
		}
	}
}
