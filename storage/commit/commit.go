// SPDX-License-Identifier: Apache-2.0

// Package commit limits how many logs a process flushes at once, so that thousands of dirty shards
// do not block thousands of threads. Flushes run in the calling goroutine.
//
// This package is not an API: it changes freely between releases.
package commit

import "margay.dev/storage"

// Log is the part of [storage.Log] that a Committer uses.
type Log interface {
	Flush() (uint64, error)
}

// Committer shares flush permits among logs. A flush blocks an operating system thread, and a disk
// gains little from more than about sixteen at once. Further callers wait for a permit, which blocks
// only their goroutines. The flush then covers anything appended during the wait.
type Committer struct {
	permits chan struct{}
}

// DefaultSlots suits one solid-state disk: sixteen files flushed in parallel reach about five times the rate of one.
const DefaultSlots = 16

// New returns a Committer with the given number of permits, or [DefaultSlots] if permits is not
// positive.
func New(permits int) *Committer {
	if permits <= 0 {
		permits = DefaultSlots
	}
	return &Committer{permits: make(chan struct{}, permits)}
}

// Flush flushes the log in the calling goroutine as soon as a permit is free, and returns the flushed
// length. A log that shares a flush of its [storage.Journal] needs no permit.
func (c *Committer) Flush(log Log) (uint64, error) {
	alone := func() (uint64, error) {
		c.permits <- struct{}{}
		defer func() { <-c.permits }()
		return log.Flush()
	}
	if disk, ok := log.(*storage.Disk); ok {
		return disk.FlushShared(alone)
	}
	return alone()
}
