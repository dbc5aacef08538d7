// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"fmt"
	"math"

	"margay.dev/node"
	"margay.dev/wire"
)

// This file keeps a standby from filling its disk, and gets it going again. The steps are:
//
//  1. Batches and objects are admitted only while a reserve stays free, for the ledger and for a promotion.
//  2. A shard whose next write does not fit is starved: it leaves its feed, and the standby reports that.
//  3. It returns once the write fits, or once its leader offers a later start.
//  4. It then drops what precedes that start, if that is safe, and may use half of the reserve to catch up.

const (
	diskReserve = 32 << 20
	// writeOverhead covers the blocks that a write takes in addition to its bytes.
	writeOverhead = 8 << 10
)

const problemFull = "the standby's disk is full: free disk space, or trim or delete logs on the primary"

// space is the follower's account of its disk.
type space struct {
	free     int64 // at the last measurement, less what was admitted since
	fetching int64 // bytes of the objects in flight
	starved  map[*shard]bool
}

// hunger is a shard's part of [space].
type hunger struct {
	wanted int64  // size of the write that last did not fit
	tried  uint64 // the latest start for which the shard has returned while starved
}

// free returns the free bytes under a directory. If they are unknown, only a failed write shows a full disk.
func (r root) free(dir string) int64 {
	n, err := r.fsys.Free(dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(n, math.MaxInt64))
}

// freeForObjects returns the free bytes of the store, which may be a mount point.
func (f *follower) freeForObjects() int64 {
	if free := f.root.free(node.DefaultTierDir(f.root.dir)); free < math.MaxInt64 {
		return free
	}
	return f.space.free // the first fetch creates the store
}

func (f *follower) measureSpace() { f.space.free = f.root.free(f.root.dir) }

func (f *follower) fits(free, size, reserve int64) bool {
	return free-f.space.fetching-size-writeOverhead >= reserve
}

// admit reports whether a shard may write size bytes to a disk with free bytes. If not, it starves the shard.
func (f *follower) admit(s *shard, free, size int64) bool {
	reserve := int64(diskReserve)
	if f.space.starved[s] && s.lagsBehindStart(&s.offer) {
		reserve /= 2
	}
	if f.fits(free, size, reserve) {
		f.space.free -= size + writeOverhead
		return true
	}
	if len(f.space.starved) == 0 {
		f.Logger.Error(problemFull, "free", free, "wanted", size, "reserve", diskReserve)
	}
	f.space.starved[s] = true
	s.wanted = size
	f.suspend(s, problemFull)
	return false
}

// lagsBehindStart reports whether the copy has segments that the leader has deleted.
func (s *shard) lagsBehindStart(offer *wire.CopyOffer) bool {
	return s.complete.files.Holds(0, offer.Start)
}

// mayResume reports whether a shard should be attached. A starved one would otherwise download the same
// batches again and again.
func (f *follower) mayResume(s *shard, offer *wire.CopyOffer) bool {
	if !f.space.starved[s] {
		return true
	}
	free := f.space.free
	if s.tiered {
		free = min(free, f.freeForObjects())
	}
	return f.fits(free, s.wanted, diskReserve) || offer.Start > s.tried
}

// noteSated ends a shard's starvation, once it has all that its leader has offered.
func (f *follower) noteSated(s *shard) {
	if !f.space.starved[s] || len(s.missing) > 0 {
		return
	}
	delete(f.space.starved, s)
	if len(f.space.starved) == 0 {
		f.Logger.Info("the disk has space again")
	}
}

// trimAhead drops a starved shard's segments and objects before its leader's start. The caller has checked
// that the leader's history continues the copy. The next commit deletes the files.
func (f *follower) trimAhead(s *shard) error {
	if !f.space.starved[s] || s.offer.Start <= s.tried {
		return nil
	}
	s.tried = s.offer.Start
	if !startDeletesAll(&s.offer, s.keyed, s.writer.Range().Generation) {
		return nil
	}
	if err := s.writer.TrimAhead(s.offer.Start, &s.complete.files); err != nil {
		return fmt.Errorf("follow a trim: %w", err)
	}
	s.complete.start = max(s.complete.start, s.offer.Start)
	s.complete.trimmedTo = s.offer.StartOffset
	return nil
}

// startDeletesAll reports whether the primary has decided to delete every record before an offer's start.
// generation is that of the copy's last batch.
func startDeletesAll(offer *wire.CopyOffer, keyed bool, generation uint64) bool {
	switch {
	case keyed: // those records are the keys' values, until the copy has the ones that replace them
		return false
	case offer.Earliest < offer.StartOffset: // some were relocated, to batches that the copy may lack
		return false
	case offer.LastLoss > generation: // a forced promotion may have moved the start
		return false
	}
	return true
}
