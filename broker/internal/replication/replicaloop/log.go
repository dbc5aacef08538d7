// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// localLog is a replica's log, on disk or in memory. The replica's turns own it.
type localLog struct {
	store  *logstore.Store
	cycle  *cycleFlush
	ref    control.ShardRef
	opts   storage.Options
	watch  *diskhealth.Watch
	memory bool
	lone   bool // the shard has no other copy

	stored       storage.Log                          // the open log; nil while the log is closed, or has never been written
	truncateTo   *uint64                              // after a failed flush, the length known to be durable
	made         bool                                 // the data directory records that this copy has held batches
	foundDamage  atomic.Pointer[storage.CorruptError] // damage found in the open log
	discardedFor *storage.CorruptError                // the latest damage for which the state note was removed
	// staged keeps disk space for the release of Kafka transactions, whatever the replica's role.
	staged diskspace.Staged

	flushing atomic.Bool // the log is part of a cycle's flush
	flushErr error       // result of the latest such flush; read it only while flushing is false
}

// state returns the zero state if there is no open log.
func (l *localLog) state() storage.State {
	if l.stored == nil {
		return storage.State{}
	}
	return l.stored.State()
}

// open opens the log's files if it has any, and replays the batches from the newest checkpoint or the state
// note on. Storage first truncates a torn tail, and the batches that a failed flush has left in doubt.
// Missing files are an error if the data directory records that the copy has held batches.
func (l *localLog) open(to storage.Replayer) error {
	if l.memory {
		return nil
	}
	opts := l.opts
	opts.CutTo = l.truncateTo
	l.staged.Reset()
	visit := to.Visit
	to.Visit = func(b batch.Batch) error {
		l.staged.Add(b)
		return visit(b)
	}
	disk, made, err := l.store.Open(opts, to)
	if err != nil {
		return err
	}
	l.made = made
	l.truncateTo = nil
	if disk != nil {
		l.stored = disk
		l.staged.Promise(l.store.Space)
	}
	return nil
}

// replay is like open, but the log may be open already.
func (l *localLog) replay(to storage.Replayer) error {
	if l.stored == nil {
		return l.open(to)
	}
	to.Visit = l.store.Disk.WithProgress(to.Visit)
	if disk, ok := l.stored.(*storage.Disk); ok {
		return disk.ReplayFromNote(to)
	}
	return l.stored.Replay(to.Visit)
}

// discardNoteIfDamaged makes the next opening read the whole newest segment, if damage was found. It calls
// mayBlock before it writes.
func (l *localLog) discardNoteIfDamaged(mayBlock func()) {
	disk, onDisk := l.stored.(*storage.Disk)
	damage := l.foundDamage.Load()
	if !onDisk || damage == nil || damage == l.discardedFor {
		return
	}
	mayBlock()
	disk.DiscardNote()
	l.discardedFor = damage
}

// create creates an empty log. Call it only if open has found none.
func (l *localLog) create() error {
	if l.memory {
		l.stored = storage.NewMemory(l.opts)
		return nil
	}
	disk, err := l.store.Create(l.opts)
	if err != nil {
		return err
	}
	l.stored = disk
	return nil
}

// holdAppends calls [storage.Disk.HoldSmallAppends] if the log is on disk.
func (l *localLog) holdAppends(on bool) {
	if disk, ok := l.stored.(*storage.Disk); ok {
		disk.HoldSmallAppends(on)
	}
}

// countAppended follows the batches of an append that are in the log, even if the append has failed. It
// returns their size.
func (l *localLog) countAppended(batches []batch.Batch) (bytes int64) {
	written := l.state().Length
	for _, b := range batches {
		if b.Sequence() >= written {
			break
		}
		bytes += int64(len(b))
		if !l.memory {
			l.staged.Add(b)
		}
	}
	l.staged.Promise(l.store.Space)
	return bytes
}

// startFlush adds the log to the cycle's flush, which calls done when it has ended.
func (l *localLog) startFlush(done func()) {
	l.flushing.Store(true)
	l.watch.BeginFlush()
	l.cycle.add(flushRequest{log: l.stored, lone: l.lone, done: func(err error) {
		l.flushErr = err
		l.watch.EndFlush()
		l.flushing.Store(false)
		done()
	}})
}

// markMade records in the data directory that the copy holds flushed batches, so that missing files are
// not taken for an empty log. It calls mayBlock before it writes.
func (l *localLog) markMade(mayBlock func()) error {
	if l.made || l.memory {
		return nil
	}
	if state := l.state(); state.Flushed <= state.StartSequence {
		return nil
	}
	mayBlock()
	if err := l.store.Dir.SetMade(l.ref.Log, l.ref.Shard); err != nil {
		return err
	}
	l.made = true
	return nil
}

func (l *localLog) poisoned() bool { return l.state().Poisoned }

func (l *localLog) close() {
	if l.stored == nil {
		return
	}
	l.discardNoteIfDamaged(func() {})                         // closing blocks anyway
	if err := l.stored.Close(); err != nil && !l.poisoned() { // a failed flush is logged already
		l.opts.Logger.Error("close log", "shard", l.ref.Shard, "error", err)
	}
	l.stored = nil
	l.staged.Reset()
	l.staged.Promise(l.store.Space)
	if !l.memory {
		l.store.Descriptors.Release()
	}
}

// A log that becomes idle takes one more turn, in which it notes its last flush. It then needs no timer.

// flushNotePause returns how long the log's flush note can go without a turn.
func (l *localLog) flushNotePause() time.Duration {
	if disk, ok := l.stored.(*storage.Disk); ok {
		if due := disk.FlushNoteDue(); !due.IsZero() {
			return due.Sub(l.store.Clock())
		}
	}
	return untilWoken
}

// keepFlushNote calls [storage.Disk.CatchUpFlushNote] if that is due. It calls mayBlock before it writes.
func (l *localLog) keepFlushNote(mayBlock func()) {
	if disk, ok := l.stored.(*storage.Disk); ok && l.flushNotePause() <= 0 {
		mayBlock()
		disk.CatchUpFlushNote()
	}
}
