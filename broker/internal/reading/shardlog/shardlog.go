// SPDX-License-Identifier: Apache-2.0

// Package shardlog is an open shard's log as its readers use it. A [Log] reads the files and
// the object store, caches single batches, creates the jobs that read its history, and records the damage
// that any read finds. A [Scan] visits a whole log in slices of time, on the goroutines of the requests
// that need its result. Only a [Reader] waits for the store.
package shardlog

import (
	"errors"
	"fmt"
	"path"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/code"
)

// takeoverWait is how long readers of a damaged leader are told to retry. If no other replica has
// taken over by then, the shard serves its intact parts, as a shard with one copy does.
const takeoverWait = 10 * time.Second

// chunkBytes is the greatest size of one read that builds an index.
const chunkBytes = 1 << 20

// ErrClosing ends a read because the shard has ended.
var ErrClosing = errors.New("the shard is closing")

// Stored is the log that a [Log] reads, on disk or in memory.
type Stored struct{ storage.Log }

// ForCore describes the log's segments for the core.
func (l *Stored) ForCore() []shard.Segment {
	infos := l.Segments()
	segs := make([]shard.Segment, 0, len(infos))
	for _, i := range infos {
		segs = append(segs, shard.Segment{
			BaseSequence: i.BaseSequence, BaseOffset: i.BaseOffset, FirstAppendTime: i.FirstAppendTime, LastAppendTime: i.LastAppendTime, Bytes: i.Bytes,
			NextSequence: i.NextSequence,
		})
	}
	return segs
}

// Log is a shard's log as its readers use it. It is safe for concurrent use. The exported fields must
// not change after the first call.
type Log struct {
	atomic.Pointer[Stored] // nil until the first append of a new shard

	Shard uint32 // the shard's index, for errors
	// Another opening of the shard may have different batches at the same sequences, so the batch
	// caches are keyed by Opening, a number that is unique in the process.
	Opening uint64
	Hot     *hot.Batches
	History *historypool.Pool // shared by all shards; nil in a simulation
	Tenant  string            // tenant that owns the log
	Quit    <-chan struct{}   // closed when the shard ends
	Clock   func() time.Time
	// Archive reads the rows of View's manifest. Both may be unset if the log is never tiered.
	Archive tierread.Archive
	View    *atomic.Pointer[shard.View]

	Damage *atomic.Pointer[storage.CorruptError] // first damage found; shared with the replica
	// OnDamage has the replica act on the damage, and reports whether another replica could take over.
	// It may be nil.
	OnDamage  func() (takeover bool)
	damagedAt atomic.Pointer[time.Time] // when a reader of a leader first met damage
}

// Check records damage that a read found, and returns the error for the reader.
func (l *Log) Check(err error) error {
	corrupt, ok := errors.AsType[*storage.CorruptError](err)
	if !ok {
		return err
	}
	l.Damage.CompareAndSwap(nil, corrupt)
	if l.OnDamage == nil {
		return err
	}
	takeover := l.OnDamage()
	now := l.Clock()
	l.damagedAt.CompareAndSwap(nil, &now)
	if !takeover || now.Sub(*l.damagedAt.Load()) > takeoverWait {
		return err
	}
	// Not a CorruptError, which a client would treat as permanent.
	return fmt.Errorf("the leader's copy of shard %d is damaged; another replica is taking over", l.Shard)
}

// Repaired records that the damage is gone.
func (l *Log) Repaired() { l.damagedAt.Store(nil) }

// Job returns a job for work on the log's history. Its waits end with the shard.
func (l *Log) Job(class historypool.Class) *historypool.Job {
	return l.History.Blocking(l.Tenant, class, l.Quit)
}

// ReadChunk reads one chunk for an index, or returns [ErrClosing]. The caller must pass its error to
// [Log.Check].
func (l *Log) ReadChunk(seq, until uint64) ([]byte, error) {
	if l.closing() {
		return nil, ErrClosing
	}
	return l.Read(nil, seq, until, l.History.ReadBytes(chunkBytes))
}

func (l *Log) closing() bool {
	select {
	case <-l.Quit:
		return true
	default:
		return false
	}
}

// SegmentStart returns the first sequence of the segment that holds a sequence, or that sequence if its
// segment is gone.
func (l *Log) SegmentStart(sequence uint64) uint64 {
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

// IndexBatches iterates over a range to build an index. It skips batches that retention deletes
// meanwhile. The caller must end the job. Tiered logs have no such indexes.
func (l *Log) IndexBatches(job *historypool.Job, from, until uint64) *logread.Iterator {
	start := func() uint64 { return l.Load().State().StartSequence }
	return logread.New(logread.Source{Read: l.ReadChunk, Start: start, Job: job}, from, until)
}

// IndexError converts the error of [Log.IndexBatches], which may be nil.
func (l *Log) IndexError(err error) *code.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrClosing):
		return code.New(code.Opening, "%w", err)
	}
	return ReadError(l.Check(err)).WithClass(code.ClassRefused)
}

// ReadError converts a storage error into an error for clients.
func ReadError(err error) *code.Error {
	if corrupt, ok := errors.AsType[*storage.CorruptError](err); ok {
		c := *corrupt
		c.File = path.Base(c.File) // a client need not know where the node keeps its files
		return code.New(code.Quarantined, "the log is damaged: %w", &c)
	}
	return code.New(code.Unavailable, "the log cannot be read: %w", err)
}
