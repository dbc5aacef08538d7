// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/wait"
)

const (
	scrubInterval = 24 * time.Hour
	// A scrub pauses for scrubPause after every scrubBytes.
	scrubBytes = 1 << 20
	scrubPause = 30 * time.Millisecond
)

// scrub verifies the files at the start and then daily, so that damage shows while the primary exists.
func (f *follower) scrub(ctx context.Context) {
	read := 0
	pace := func(bytes int) error {
		read += bytes
		for ; read >= scrubBytes; read -= scrubBytes {
			wait.Sleep(ctx, scrubPause)
		}
		return ctx.Err()
	}
	for ctx.Err() == nil {
		if err := f.verify(ctx, pace); err != nil && ctx.Err() == nil {
			f.Logger.Error("cannot verify the copy", "error", err)
		}
		wait.Sleep(ctx, scrubInterval)
	}
}

// verify reads every segment and object, and stops the shards that are damaged. Bytes that arrive meanwhile
// are verified on arrival. The error is for files that could not be read.
func (f *follower) verify(ctx context.Context, pace func(int) error) (err error) {
	began := time.Now()
	for s, ranges := range ask(ctx, f, f.storedRanges) {
		for _, files := range ranges {
			err = errors.Join(err, f.verifySegments(ctx, s, files, pace))
		}
		err = errors.Join(err, f.verifyObjects(ctx, s, pace))
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err == nil {
		// This follows the reports of damage, so no commit has the time without them.
		f.post(ctx, func() error {
			f.verified = began.UnixMicro()
			return nil
		})
	}
	return err
}

func (f *follower) verifySegments(ctx context.Context, s *shard, files shardcopy.Range, pace func(int) error) error {
	return shardcopy.Verify(f.root.fsys, f.root.shard(s.ref), files, pace, func(base uint64, damage error) {
		f.post(ctx, func() error {
			// The segment may have been removed on purpose meanwhile.
			if slices.ContainsFunc(s.ranges(), func(r shardcopy.Range) bool { return r.Has(base) }) {
				f.onDamage(s, damage)
			}
			return nil
		})
	})
}

// verifyObjects ignores missing objects, because each attachment to a leader copies those again.
func (f *follower) verifyObjects(ctx context.Context, s *shard, pace func(int) error) error {
	files, err := disk.List(f.root.fsys, f.root.objects(s.ref))
	if err != nil {
		return err
	}
	for _, file := range files {
		name, ok := tier.ParseName(tier.ShardPrefix(s.ref.Log, s.ref.Shard) + file)
		if !ok { // a transfer in flight
			continue
		}
		switch err := shardcopy.VerifyObject(f.root.fsys, f.root.object(name), name, pace); {
		case errors.Is(err, shardcopy.ErrDamaged):
			f.post(ctx, func() error {
				f.onDamage(s, err)
				return nil
			})
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		}
	}
	return nil
}

// ranges returns the complete files, and those after them, which may become complete.
func (s *shard) ranges() []shardcopy.Range {
	complete, later := s.complete.files, s.writer.Range()
	if later.Length == complete.Length {
		return []shardcopy.Range{complete}
	}
	later.First = max(later.First, complete.Tail)
	return []shardcopy.Range{complete, later}
}

// storedRanges returns the files of the catalog's shards.
func (f *follower) storedRanges() map[*shard][]shardcopy.Range {
	ranges := map[*shard][]shardcopy.Range{}
	for _, s := range f.shards {
		if s.name != "" && !s.damaged {
			ranges[s] = s.ranges()
		}
	}
	return ranges
}

func (f *follower) onDamage(s *shard, damage error) {
	if f.shards[s.ref] != s || s.damaged { // it has been moved aside, or reported
		return
	}
	f.stop(s, damage.Error())
	s.complete.asOf = 0
	s.damaged = true
}
