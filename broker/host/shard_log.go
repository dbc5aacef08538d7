// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/hot"
	"margay.dev/broker/internal/logread"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// takeoverWait is how long readers of a damaged leader are told to retry. If no other replica has
// taken over by then, the shard serves its intact parts, as a shard with one copy does.
const takeoverWait = 10 * time.Second

var errClosing = errors.New("the shard is closing")

type logBox struct{ storage.Log }

// shardLog is a shard's log as its readers use it. It records the damage that they find. It is safe
// for concurrent use.
type shardLog struct {
	atomic.Pointer[logBox] // nil until the first append of a new shard
	// opening is unique in the process and keys the batch caches. Another opening may have
	// different batches at the same sequences.
	opening uint64
	hot     *hot.Batches
	slots   chan struct{}   // bounds the reads that build indexes, across all shards
	quit    <-chan struct{} // closed when the shard ends
	clock   func() time.Time

	damage    *atomic.Pointer[storage.CorruptError] // shared with the replica, if any
	damagedAt atomic.Pointer[time.Time]             // when a reader of a leader first met damage
	lease     *lease                                // nil for a shard with one copy
	wake      waker                                 // of the loop
}

// check records damage that a read found, and returns the error for the reader.
func (l *shardLog) check(err error) error {
	corrupt, ok := errors.AsType[*storage.CorruptError](err)
	if !ok {
		return err
	}
	l.damage.CompareAndSwap(nil, corrupt)
	if l.lease == nil {
		return err
	}
	l.wake.signal() // the replica reports and repairs it
	now := l.clock()
	l.damagedAt.CompareAndSwap(nil, &now)
	if len(l.lease.replicas().Members) == 1 || now.Sub(*l.damagedAt.Load()) > takeoverWait {
		return err
	}
	// Not a CorruptError, which a client would treat as permanent.
	return fmt.Errorf("the leader's copy of shard %d is damaged; another replica is taking over", l.lease.ref.Shard)
}

// repaired records that the damage is gone.
func (l *shardLog) repaired() { l.damagedAt.Store(nil) }

// find implements [Shard.Find].
func (l *shardLog) find(offset uint64) (uint64, error) {
	log := l.Load()
	if log == nil {
		return 0, nil
	}
	seq, err := log.FindOffset(offset)
	return seq, l.check(err)
}

// readChunk reads one chunk under the broker's concurrency limit, so that a large log does not
// starve small ones. The caller must pass its error to [shardLog.check].
func (l *shardLog) readChunk(seq, until uint64) ([]byte, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.quit:
		return nil, errClosing
	}
	defer func() { <-l.slots }()
	return l.Load().Read(seq, until, keysChunk)
}

// segmentStart returns the first sequence of the segment that holds a sequence, or that sequence if its
// segment is gone.
func (l *shardLog) segmentStart(sequence uint64) uint64 {
	start := sequence
	if log := l.Load(); log != nil {
		for _, s := range log.Segments() {
			if s.BaseSequence <= sequence {
				start = s.BaseSequence
			}
		}
	}
	return start
}

// indexBatches iterates over a range to build an index. It skips batches that retention deletes
// meanwhile.
func (l *shardLog) indexBatches(from, until uint64) *logread.Iterator {
	start := func() uint64 { return l.Load().State().StartSequence }
	return logread.New(logread.Source{Read: l.readChunk, Start: start}, from, until)
}

// indexError converts the error of [shardLog.indexBatches], which may be nil.
func (l *shardLog) indexError(err error) *code.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errClosing):
		return code.New(code.Opening, "%w", err)
	}
	return ReadError(l.check(err)).WithClass(code.ClassRefused)
}
