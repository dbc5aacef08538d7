// SPDX-License-Identifier: Apache-2.0

// Package newestindex finds each key's newest record in one shard of a scattered log, a log in which a
// Kafka producer has stored keys outside their home shards. A read by key then asks every shard, and
// compares the results by time.
package newestindex

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/shardlog"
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

// Index indexes the newest record of each key. Unlike the core's index, it keeps tombstones and expired
// values, because they override older values in other shards. It is built on first use, and is safe for
// concurrent use.
type Index struct {
	log     *shardlog.Log
	view    *atomic.Pointer[shard.View]
	memory  *hot.KeyMemory
	expired atomic.Bool // the scan has seen the tombstone of an expiry

	scan   shardlog.Scan   // its lock guards the fields below
	index  *keyindex.Index // nil until the first use, and after a drop
	staged stagedTracker   // staging times of the records in index
	start  shard.LogStart  // log start below which index holds nothing
	bytes  int64           // size of index and staged, as counted in memory
	idle   *time.Timer     // drops the index once it has been unused for newestIdle
}

// New returns the index of a shard's log. It reads nothing yet.
func New(log *shardlog.Log, view *atomic.Pointer[shard.View], memory *hot.KeyMemory) *Index {
	return &Index{log: log, view: view, memory: memory, scan: shardlog.NewScan()}
}

// Records returns an index of each key's newest record, which reflects at least the returned view. The
// entry of a tombstone has expired. The times cover every record that the caller finds in the index
// afterwards. While the index is being built, the error is [code.Opening]. ended must return an error
// from before the shard calls [Index.Release].
func (n *Index) Records(ctx context.Context, ended func() error) (*keyindex.Index, *StagedTimes, shard.View, *code.Error) {
	if err := n.scan.Acquire(ctx); err != nil {
		return nil, nil, shard.View{}, err
	}
	defer n.scan.Release()
	v := *n.view.Load()
	if ended() != nil { // nothing would release the memory
		return nil, nil, v, shardlog.Scanning()
	}
	if n.index == nil {
		if n.memory.Used() > n.memory.Limit() {
			return nil, nil, v, shardkeys.TooMany(n.memory)
		}
		n.index, n.scan.Next = keyindex.New(), 0
		n.staged = newStagedTracker()
		n.start = shard.LogStart{}
		n.idle = time.AfterFunc(newestIdle, n.Release)
	}
	n.idle.Reset(newestIdle)
	// A trim may leave the start among a transaction's records. Only earlier batches identify those.
	scanned := v
	if n.scan.Next < v.Start.Sequence {
		scanned.Start.Sequence = n.log.SegmentStart(v.Start.Sequence)
	}
	err := n.scan.Advance(n.log, &scanned, n.apply)
	if err == nil { // only now are the records that compaction has relocated known
		n.removeBelow(v.Start)
		n.staged.prune(n.index)
	}
	grown := n.index.Bytes() + n.staged.bytes() - n.bytes
	n.bytes += grown
	if total := n.memory.Grow(grown); total > n.memory.Limit() && grown > 0 {
		n.drop()
		err = shardkeys.TooMany(n.memory)
	}
	return n.index, n.staged.times, v, err
}

func (n *Index) apply(b batch.Batch) error {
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
func (n *Index) removeBelow(start shard.LogStart) {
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

func (n *Index) drop() {
	if n.index == nil {
		return
	}
	n.idle.Stop()
	n.memory.Release(n.bytes)
	n.index, n.bytes = nil, 0
	n.staged = stagedTracker{}
}

// Release frees the index. It waits for at most one slice of a scan.
func (n *Index) Release() {
	n.scan.Lock()
	defer n.scan.Release()
	n.drop()
}

// Forgotten returns an append time (us) up to which [Index.Records] may lack a key's newest
// record, or 0 if it lacks none. Call it after reading the index, because the time rises.
// keepsNewest tells whether the log is compacted by key.
func (n *Index) Forgotten(keepsNewest bool) (int64, *code.Error) {
	v := *n.view.Load()
	// Compaction keeps each key's newest record, unless that is an old tombstone or has expired.
	complete := keepsNewest && v.Horizon == 0 && !n.expired.Load()
	switch {
	case v.Start.Offset == 0, complete:
		return 0, nil
	case v.Start.Sequence >= v.Mark:
		return v.LastAppend, nil
	}
	oldest, err := n.batchAtStart(v.Start)
	if _, repaired := errors.AsType[*storage.GapError](err); repaired {
		return v.LastAppend, nil
	}
	switch {
	case errors.Is(err, storage.ErrDropped):
		return 0, shardlog.Scanning() // the start has moved again
	case err != nil:
		return 0, shardlog.ReadError(err)
	}
	return oldest.AppendTime(), nil
}

// batchAtStart returns a batch that was appended no earlier than any record below the log's start.
func (n *Index) batchAtStart(start shard.LogStart) (batch.Batch, error) {
	first, err := n.log.Batch(nil, start.Sequence)
	if err != nil || first.NextOffset() >= start.Offset {
		return first, err
	}
	// A trim has left trimmed records in the log, because they follow a transaction's staged batch.
	sequence, err := n.log.Find(start.Offset - 1)
	if err != nil {
		return nil, err
	}
	return n.log.Batch(nil, sequence)
}
