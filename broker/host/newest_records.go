// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/hot"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	// newestIdle is how long an unused index of newest records is kept.
	newestIdle = 10 * time.Minute
	// longAgo is the expiry time (us) of an indexed record that gives its key no value.
	longAgo = 1
)

// newestRecords indexes the newest record of each key for reads of a scattered log. Unlike the core's
// index, it keeps tombstones and expired values, because they override older values in other shards.
// It is built on first use. The fields belong to the scan's turn.
type newestRecords struct {
	scan    logScan
	memory  *hot.KeyMemory
	index   *keyindex.Index // nil if there is none
	staged  stagedTracker   // of the records in index
	start   shard.LogStart  // the index holds nothing from before it
	bytes   int64           // as counted in hot.KeyMemory
	idle    *time.Timer     // drops the index
	expired atomic.Bool     // the scan has seen the tombstone of an expiry
}

// NewestRecords returns an index of each key's newest record, which reflects at least the returned
// view. The entry of a tombstone has expired. While the index is being built, the error is
// [code.Opening].
func (s *Shard) NewestRecords(ctx context.Context) (*keyindex.Index, shard.View, *code.Error) {
	index, _, v, err := s.NewestRecordsWithTimes(ctx)
	return index, v, err
}

// NewestRecordsWithTimes is like [Shard.NewestRecords]. The times cover every record that the caller
// finds in the index afterwards.
func (s *Shard) NewestRecordsWithTimes(ctx context.Context) (*keyindex.Index, *StagedTimes, shard.View, *code.Error) {
	n := &s.newest
	if err := n.scan.acquire(ctx); err != nil {
		return nil, nil, shard.View{}, err
	}
	defer n.scan.release()
	v := s.View()
	if s.hub.Err() != nil { // nothing would release the memory
		return nil, nil, v, errScanning()
	}
	if n.index == nil {
		if n.memory.Used() > n.memory.Limit() {
			return nil, nil, v, tooManyKeys(n.memory)
		}
		n.index, n.scan.next = keyindex.New(), 0
		n.staged = newStagedTracker()
		n.start = shard.LogStart{}
		n.idle = time.AfterFunc(newestIdle, n.release)
	}
	n.idle.Reset(newestIdle)
	// A trim may leave the start among a transaction's records. Only earlier batches identify those.
	scanned := v
	if n.scan.next < v.Start.Sequence {
		scanned.Start.Sequence = s.log.segmentStart(v.Start.Sequence)
	}
	err := n.scan.advance(&s.log, &scanned, n.apply)
	if err == nil { // only now are the records that compaction has relocated known
		n.removeBelow(v.Start)
		n.staged.prune(n.index)
	}
	grown := n.index.Bytes() + n.staged.bytes() - n.bytes
	n.bytes += grown
	if total := n.memory.Grow(grown); total > n.memory.Limit() && grown > 0 {
		n.drop()
		err = tooManyKeys(n.memory)
	}
	return n.index, n.staged.times, v, err
}

func (n *newestRecords) apply(b batch.Batch) error {
	if err := n.staged.apply(b); err != nil { // first, because readers see the index change
		return err
	}
	relocated := relocatedExpiries(b)
	return keyindex.Each(b, func(m *batch.Meta, e keyindex.Entry) {
		if m.Null {
			e.Until = longAgo
		}
		if !b.IsExpired() && !relocated[e.Offset] {
			n.index.Set(string(m.Key), e)
			return
		}
		// An expiry is no write. It must not override a value that another shard has received since
		// the expired one, so that one stays in the index with its own append time.
		n.expired.Store(true)
		if was, ok := n.index.Get(m.Key); ok && was.Offset < e.Offset {
			was.Until = longAgo
			n.index.Remove(string(m.Key), e.Offset)
			n.index.Set(string(m.Key), was)
		}
	})
}

// relocatedExpiries returns the offsets of the expiry tombstones that compaction has put into b.
func relocatedExpiries(b batch.Batch) map[uint64]bool {
	if !b.IsCarried() {
		return nil
	}
	offsets := map[uint64]bool{}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the caller's walk reports damage
			return offsets
		}
		if metas.MayBeExpiry(&m) {
			offsets[metas.Offset()] = true
		}
	}
}

// removeBelow frees the entries of records that the log has deleted.
func (n *newestRecords) removeBelow(start shard.LogStart) {
	if start == n.start {
		return
	}
	n.start = start
	n.index.DropRelocated(start.Sequence)
	sweep := n.index.SweepBelow(start.Sequence, start.Offset)
	for more := true; more; {
		_, more = sweep.Next(1024)
	}
}

func (n *newestRecords) drop() {
	if n.index == nil {
		return
	}
	n.idle.Stop()
	n.memory.Release(n.bytes)
	n.index, n.bytes = nil, 0
	n.staged = stagedTracker{}
}

// release frees the index. It waits for at most one slice of a scan.
func (n *newestRecords) release() {
	n.scan.turn <- struct{}{}
	defer n.scan.release()
	n.drop()
}

// Forgotten returns an append time (us) up to which [Shard.NewestRecords] may lack a key's newest
// record, or 0 if it lacks none. Call it after reading the index, because the time rises.
func (s *Shard) Forgotten() (int64, *code.Error) {
	v := s.View()
	// Compaction keeps each key's newest record, unless that is an old tombstone or has expired.
	complete := s.cfg.KeepNewest && v.Horizon == 0 && !s.newest.expired.Load()
	switch {
	case v.Start.Offset == 0, complete:
		return 0, nil
	case v.Start.Sequence >= v.Mark:
		return v.LastAppend, nil
	}
	oldest, err := s.batchAtStart(v.Start)
	if _, repaired := errors.AsType[*storage.GapError](err); repaired {
		return v.LastAppend, nil
	}
	switch {
	case errors.Is(err, storage.ErrDropped):
		return 0, errScanning() // the start has moved again
	case err != nil:
		return 0, ReadError(err)
	}
	return oldest.AppendTime(), nil
}

// batchAtStart returns a batch that was appended no earlier than any record below the log's start.
func (s *Shard) batchAtStart(start shard.LogStart) (batch.Batch, error) {
	first, err := s.Batch(nil, start.Sequence)
	if err != nil || first.NextOffset() >= start.Offset {
		return first, err
	}
	// A trim has left trimmed records in the log, because they follow a transaction's staged batch.
	sequence, err := s.Find(start.Offset - 1)
	if err != nil {
		return nil, err
	}
	return s.Batch(nil, sequence)
}
