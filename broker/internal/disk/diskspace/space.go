// SPDX-License-Identifier: Apache-2.0

// Package diskspace decides what still fits on a broker's data disk.
//
// [Space] keeps a reserve of free bytes. Records are refused while less than the reserve is free, so
// that the control batches that free space can still be written. Writers stop at different levels:
//
//	free space below   who stops
//	the reserve        a leader's records
//	1/2 of it          a follower's records, and repairs
//	1/4 of it          a leader's records in a system log
//	1/8 of it          a follower's records in a system log
//
// [Descriptors] limits the logs that are open at once. Both types are safe for concurrent use.
package diskspace

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Interval is how often a full disk is measured again.
const Interval = 250 * time.Millisecond

// Disk is the part of a file system that a [Space] uses.
type Disk interface {
	// Free returns the bytes available to files in dir.
	Free(dir string) (uint64, error)
}

// Config configures a [Space]. All fields are required.
type Config struct {
	Disk    Disk
	Dir     string
	Reserve uint64 // free bytes below which records are refused
	// IsSystem reports whether a shard belongs to the system log of Kafka groups. See [Space.MayUseReserve].
	IsSystem func(control.ShardRef) bool
	Clock    func() time.Time
	Logger   *slog.Logger
}

// Space tracks the free space of the data disk. Between two measurements it subtracts the bytes that
// were written, so that an append needs no system call.
type Space struct {
	cfg Config

	free    atomic.Int64 // bytes free at the last measurement
	written atomic.Int64 // bytes written since then
	// promised is the bytes that the commits of open Kafka transactions, and the running erasures, will write.
	promised atomic.Int64
	full     atomic.Bool
	// keepAbove is the free space down to which an outage may keep records, or 0 outside an outage.
	keepAbove atomic.Int64
	used      chan struct{} // signaled by the first write after a measurement

	mu   sync.Mutex
	next time.Time // when a full disk is measured again
}

// New returns a Space. Call [Space.Measure] before relying on it.
func New(cfg Config) *Space { return &Space{cfg: cfg, used: make(chan struct{}, 1)} }

// Reserve returns the free bytes below which records are refused.
func (s *Space) Reserve() uint64 { return s.cfg.Reserve }

// Free returns the free bytes at the last measurement.
func (s *Space) Free() uint64 { return uint64(s.free.Load()) }

// estimate returns the free bytes if only this broker's logs have grown since the last measurement.
func (s *Space) estimate() int64 { return s.free.Load() - s.written.Load() }

// Spare estimates how many more bytes of records a leader accepts. It never touches the disk.
func (s *Space) Spare() int64 { return s.estimate() - int64(s.cfg.Reserve) - s.promised.Load() }

// Measure queries the disk. If the query fails, the last result stays.
func (s *Space) Measure() {
	free, err := s.cfg.Disk.Free(s.cfg.Dir)
	s.written.Store(0)
	s.mu.Lock()
	s.next = s.cfg.Clock().Add(Interval)
	s.mu.Unlock()
	if err == nil {
		s.free.Store(int64(min(free, math.MaxInt64)))
		s.setFull(free < s.cfg.Reserve+uint64(s.promised.Load()))
	}
}

// Watch measures the disk every second until ctx ends, because other programs use it too. If pauses is set,
// it waits for up to a minute while nothing is written, so that an idle node rarely wakes.
func (s *Space) Watch(ctx context.Context, pauses bool) {
	for wait.Sleep(ctx, time.Second) {
		if pauses {
			s.awaitWrite(ctx)
		}
		s.Measure()
	}
}

func (s *Space) awaitWrite(ctx context.Context) {
	select {
	case <-s.used:
	case <-time.After(time.Minute):
	case <-ctx.Done():
	}
}

// Wrote counts n bytes that were appended to a log.
func (s *Space) Wrote(n int64) {
	written := s.written.Add(n)
	if written == n {
		wait.Signal(s.used)
	}
	// Measuring after half of the reserve notices a full disk while the other half is left.
	if written >= int64(s.cfg.Reserve/2) {
		s.Measure()
	}
	if s.promised.Load() > 0 { // the writers must stop at once, or they would take what is promised
		s.MeasureIfShort()
	}
}

// MeasureIfShort queries the disk if the estimate shows that it has just become full.
func (s *Space) MeasureIfShort() {
	if s.Spare() < 0 && !s.full.Load() {
		s.Measure()
	}
}

// Promise keeps n more bytes free for writes that cannot be refused. A negative n ends a promise.
func (s *Space) Promise(n int64) {
	s.promised.Add(n)
	if n > 0 {
		s.MeasureIfShort()
	}
}

// MarkFull records that a write found the disk full. The next measurement may undo it.
func (s *Space) MarkFull() {
	if !s.full.Swap(true) { // the last measurement is out of date, so the message leaves it out
		s.cfg.Logger.Error(fullMessage, "dir", s.cfg.Dir)
	}
}

const fullMessage = "the disk is full: records are refused, reads continue"

func (s *Space) setFull(full bool) {
	was := s.full.Swap(full)
	switch {
	case was == full:
	case full:
		s.cfg.Logger.Error(fullMessage, "dir", s.cfg.Dir, "free", s.free.Load(), "reserve", s.cfg.Reserve)
	default:
		s.cfg.Logger.Info("the disk has free space again; accepting records", "dir", s.cfg.Dir, "free", s.free.Load())
	}
}

// KnownFull is like [Space.Full], but never touches the disk, which may hang.
func (s *Space) KnownFull() bool { return s.full.Load() }

// Full reports whether a leader must refuse records.
func (s *Space) Full() bool {
	// Nothing is written to a full disk, so Wrote would never notice that space was freed.
	if s.full.Load() && s.measurementDue() {
		s.Measure()
	}
	return s.full.Load()
}

func (s *Space) measurementDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Clock().After(s.next)
}

// Exhausted reports whether a follower must refuse records. It may use half of the reserve, because
// records that the leader has accepted precede the batches that free space.
func (s *Space) Exhausted() bool {
	return s.Full() && s.estimate() < int64(s.cfg.Reserve/2)
}

// NearlyFull queries the disk, and reports whether less than margin is free above the reserve.
func (s *Space) NearlyFull(margin uint64) bool {
	free, err := s.cfg.Disk.Free(s.cfg.Dir)
	return err == nil && free < s.cfg.Reserve+margin
}

// Missing returns how many bytes must be freed before n bytes of records fit; zero or less if they
// do. It queries the disk only if its estimate shows a shortage.
func (s *Space) Missing(n int64) int64 {
	want := max(int64(s.cfg.Reserve), int64(s.cfg.Reserve/2)+n) + s.promised.Load()
	if s.estimate() >= want && !s.full.Load() {
		return 0
	}
	s.Measure() // the caller may delete records, which an estimate cannot justify
	return want - s.free.Load()
}

// Ahead returns the extra space to free, so that the next batch does not fill the disk again.
func (s *Space) Ahead() int64 { return int64(s.cfg.Reserve / 2) }

// ReplicatedRound returns how many bytes, up to limit, a leader may accept at once. It must stay out
// of most of the reserve: followers with equal disks would refuse those records, and so never reach a
// later batch that frees space.
func (s *Space) ReplicatedRound(limit int) int {
	spare := s.estimate() - int64(s.cfg.Reserve)
	if spare < 0 && !s.full.Load() {
		s.Measure() // so that this round's records are refused if the estimate is right
	}
	return int(min(max(spare, int64(s.cfg.Reserve/8)), int64(limit)))
}

// A system log may take records until one part in so many of the reserve is left. The rest stays for
// the control batches that free space. Followers go further, so that they accept what a leader with an
// equal disk has accepted.
const (
	LeaderFloor   = 4
	FollowerFloor = 8
)

// MayUseReserve reports whether a shard may take records on a full disk. The state of Kafka groups may.
// Like the control batches of native groups, its records let a backlog drain.
func (s *Space) MayUseReserve(ref control.ShardRef, floor int64) bool {
	return s.cfg.IsSystem(ref) && s.estimate() > int64(s.cfg.Reserve)/floor
}

// OutageMayKeep reports whether there is space to keep records beyond their limits while the control
// plane cannot confirm those. The first call of an outage grants it half of the free space.
func (s *Space) OutageMayKeep() bool {
	free := s.estimate()
	s.keepAbove.CompareAndSwap(0, max(free/2, 2*int64(s.cfg.Reserve), 1))
	return free > s.keepAbove.Load()
}

// StopKeeping makes [Space.OutageMayKeep] false for the rest of the outage. Otherwise each deletion
// would free enough to suspend the limits again.
func (s *Space) StopKeeping() { s.keepAbove.Store(math.MaxInt64) }

// EndOutage lets the next outage begin with a new grant.
func (s *Space) EndOutage() { s.keepAbove.Store(0) }
