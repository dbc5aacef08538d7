// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"time"

	"margay.dev/cmd/internal/shardcopy"
	"margay.dev/wire/wait"
)

const (
	scrubInterval = 24 * time.Hour
	// A scrub pauses for scrubPause after every scrubBytes.
	scrubBytes = 1 << 20
	scrubPause = 30 * time.Millisecond
)

// scrub verifies the segments at the start and then daily, so that damage shows while the primary exists.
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
		for s, files := range f.completeRanges(ctx) {
			err := shardcopy.Verify(f.root.shard(s.ref), files, pace, func(base uint64, damage error) {
				f.post(ctx, func() error {
					f.onDamage(s, base, damage)
					return nil
				})
			})
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				f.Logger.Error("cannot verify a shard", "error", err)
			}
		}
		wait.Sleep(ctx, scrubInterval)
	}
}

// completeRanges asks the loop for the files of the catalog's shards.
func (f *follower) completeRanges(ctx context.Context) map[*shard]shardcopy.Range {
	result := make(chan map[*shard]shardcopy.Range, 1)
	f.post(ctx, func() error {
		ranges := map[*shard]shardcopy.Range{}
		for _, s := range f.shards {
			if s.name != "" && !s.damaged {
				ranges[s] = s.complete.files
			}
		}
		result <- ranges
		return nil
	})
	select {
	case ranges := <-result:
		return ranges
	case <-ctx.Done():
		return nil
	}
}

func (f *follower) onDamage(s *shard, base uint64, damage error) {
	if f.shards[s.ref] != s || !s.complete.files.Has(base) { // the segment was removed on purpose meanwhile
		return
	}
	f.detach(s)
	s.complete.asOf = 0
	s.damaged, s.diverged = true, true
	s.problem = damage.Error()
	f.changed(s)
	f.Logger.Error("a shard has stopped; `margay standby resync` copies it again", "log", s.name, "shard", s.ref.Shard, "reason", s.problem)
}
