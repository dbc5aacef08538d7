// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/storage/vfs"
)

// space tracks free space on the data disk. Records are refused while less than the reserve is
// free, so that the control batches that free space can still be written.
type space struct {
	fs      vfs.FS
	dir     string
	reserve uint64
	log     *slog.Logger
	clock   func() time.Time

	free   atomic.Int64 // at the last look
	since  atomic.Int64 // bytes written since the last look
	isFull atomic.Bool
	// keepAbove is the free space down to which unconfirmed limits are suspended, or 0 while the
	// control plane confirms them. See [Host.limitsSuspended].
	keepAbove atomic.Int64

	mu   sync.Mutex
	next time.Time
}

func (s *space) wrote(n int64) {
	if s.since.Add(n) >= int64(s.reserve/2) {
		s.look()
	}
}

func (s *space) fill() { s.set(true) }

// set records whether the disk is full, and logs a change.
func (s *space) set(full bool) {
	if s.isFull.Swap(full) == full {
		return
	}
	if full {
		s.log.Error("the disk is full: records are refused, reads continue", "dir", s.dir, "free", s.free.Load(), "reserve", s.reserve)
	} else {
		s.log.Info("the disk has free space again; accepting records", "dir", s.dir, "free", s.free.Load())
	}
}

// full reports whether records must be refused. While the disk is full, it checks again
// periodically.
func (s *space) full() bool {
	if s.isFull.Load() {
		s.mu.Lock()
		due := s.clock().After(s.next)
		s.mu.Unlock()
		if due {
			s.look()
		}
	}
	return s.isFull.Load()
}

// exhausted reports whether a follower must refuse records. It may use half of the reserve, because
// records that the leader has accepted precede the batches that free space.
func (s *space) exhausted() bool {
	return s.full() && s.free.Load()-s.since.Load() < int64(s.reserve/2)
}

func (s *space) look() {
	free, err := s.fs.Free(s.dir)
	s.since.Store(0)
	s.mu.Lock()
	s.next = s.clock().Add(spaceInterval)
	s.mu.Unlock()
	if err == nil {
		s.free.Store(int64(min(free, math.MaxInt64)))
		s.set(free < s.reserve)
	}
}

// missing returns how many bytes must be freed before n bytes of records fit; zero or less if they
// do. It queries the disk only if its estimate shows a shortage.
func (s *space) missing(n int64) int64 {
	want := max(int64(s.reserve), int64(s.reserve/2)+n)
	if s.free.Load()-s.since.Load() >= want && !s.isFull.Load() {
		return 0
	}
	s.look()
	return want - s.free.Load()
}

// ahead is the extra space to free, so that the next batch does not fill the disk again.
func (s *space) ahead() int64 { return int64(s.reserve / 2) }

// replicatedRound returns how many bytes a leader may accept at once. It must stay out of most of the
// reserve: followers with equal disks would refuse those records, and so never reach a later batch
// that frees space.
func (s *space) replicatedRound() int {
	spare := s.free.Load() - s.since.Load() - int64(s.reserve)
	if spare < 0 && !s.isFull.Load() {
		s.look()
	}
	return int(min(max(spare, int64(s.reserve/8)), maxRound))
}
