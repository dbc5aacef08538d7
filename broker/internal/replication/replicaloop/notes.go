// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file keeps the state note of each copy current, whatever the replica's role:
//
//  1. At the end of a turn, [Replica.keepNote] finds that enough is flushed after the note, and queues a renewal.
//  2. A worker replays the old note and the new batches into a core of its own, and replaces the note.
//  3. The worker wakes the replica, whose next turn takes the result.

const (
	// noteShare is how many times its own size a note waits for, so that large states are not written too often.
	noteShare = 4
	// noteWorkers is the number of renewals that run at once. They stay out of the history pool, which yields
	// just when shards are busy.
	noteWorkers = 2
	// noteHeaders is the most headers that a log remembers for one interval between notes, so that the renewal
	// need not read their batches. That covers the batches from 8 KiB by default.
	noteHeaders = 1024
	// maxNoteBackoff is the longest delay after a renewal that has written nothing.
	maxNoteBackoff = 30 * time.Second
	// noteMemoryFactor estimates a renewal's memory from the size of the old note. It holds the old file,
	// the decoded tables, and several encodings of the new note.
	noteMemoryFactor = 12
	// dedupMemoryFactor estimates it from the dedup ids that have been replayed so far. A first note has no
	// other measure. The second half is for the encodings.
	dedupMemoryFactor = 2
)

// errNoNote means that a renewal has written nothing, although it has not failed.
var errNoNote = errors.New("no state note was written")

// errNoMemory means that a renewal must wait for memory. The old note stays valid.
var errNoMemory = errors.New("too little memory is free")

// boundedBuilder ends a renewal whose state outgrows the free memory. It counts its own need, because
// only a collection updates the live memory, and the encodings follow the last batch all at once.
type boundedBuilder struct {
	*shard.Core
	pool     *Pool
	reserved int64 // this renewal's part of Pool.renewalBytes
}

func (b *boundedBuilder) Replay(next batch.Batch) error {
	// The estimate has covered the checkpoint. An error in the old note's would also discard that note.
	if !next.IsCheckpoint() {
		if err := b.reserve(max(b.reserved, dedupMemoryFactor*b.DedupBytes())); err != nil {
			return err
		}
	}
	return b.Core.Replay(next)
}

// reserve sets the renewal's need. It fails unless the needs of all running renewals fit together.
func (b *boundedBuilder) reserve(bytes int64) error {
	all := b.pool.renewalBytes.Add(bytes - b.reserved)
	b.reserved = bytes
	if fits := b.pool.cfg.MemoryFits; fits != nil && !fits(all) {
		return errNoMemory
	}
	return nil
}

func (b *boundedBuilder) release() { b.pool.renewalBytes.Add(-b.reserved) }

// noteKeeper is a replica's part in the renewals. Its turns own it, except for the atomic fields.
type noteKeeper struct {
	settings *control.Log // the settings from which basis was computed
	basis    string       // empty if the log keeps no note
	running  *noteRenewal // the renewal whose result has yet to be taken, or nil
	retry    logstore.Retry
	waiting  bool         // a renewal is due, but not before retry.At
	overdue  atomic.Int64 // bytes that a replay would read beyond its bound
}

// noteRenewal is one renewal. A turn may read err once done is set.
type noteRenewal struct {
	done atomic.Bool
	err  error
}

// noteBasis returns the [storage.Replayer.Basis] of the log under some settings.
func (r *Replica) noteBasis(settings *control.Log) string {
	k := &r.notes
	if k.settings != settings {
		k.settings = settings
		k.basis = ""
		if settings.SegmentSize() > 2*r.pool.cfg.NoteBytes { // a note would save little of a smaller segment
			k.basis = r.pool.cfg.Shards.NoteBasis(settings)
		}
	}
	return k.basis
}

// newestBasis is noteBasis for the newest settings.
func (r *Replica) newestBasis() string {
	next, _ := r.input()
	return r.noteBasis(next.settings)
}

// keepNote queues a renewal of the log's state note if one is due.
func (r *Replica) keepNote() {
	k := &r.notes
	k.waiting = false
	r.takeRenewal()
	disk, onDisk := r.log.stored.(*storage.Disk)
	next, _ := r.input()
	basis := r.noteBasis(next.settings)
	if !onDisk || basis == "" {
		k.overdue.Store(0)
		return
	}
	lag := disk.NoteLag(basis)
	bound := max(r.pool.cfg.NoteBytes, noteShare*lag.NoteBytes)
	k.overdue.Store(max(lag.Written-bound, 0))
	switch {
	case r.log.foundDamage.Load() != nil: // a note would hide it from the next opening
		r.log.discardNoteIfDamaged(r.wake.MayBlock)
	case k.running != nil, lag.Flushed < bound:
	case r.store.Clock().Before(k.retry.At):
		k.waiting = true
	default:
		job := &noteRenewal{}
		k.running = job
		r.pool.renewals.add(func() {
			job.err = r.renewNote(disk, next.settings, basis)
			job.done.Store(true)
			r.wake.Signal()
		})
	}
}

// takeRenewal takes the result of a renewal that has ended.
func (r *Replica) takeRenewal() {
	k := &r.notes
	if k.running == nil || !k.running.done.Load() {
		return
	}
	err := k.running.err
	k.running = nil
	if err == nil {
		k.retry = logstore.Retry{}
	} else {
		k.retry.Later(r.store.Clock(), maxNoteBackoff, err)
	}
}

// renewNote runs on a worker. The log may have been closed since the renewal was queued.
func (r *Replica) renewNote(disk *storage.Disk, settings *control.Log, basis string) error {
	space := r.store.Space
	if space.Full() {
		return storage.ErrFull
	}
	builder := &boundedBuilder{Core: r.pool.cfg.Shards.NewDetachedCore(settings), pool: r.pool}
	defer builder.release()
	if err := builder.reserve(noteMemoryFactor * disk.NoteLag(basis).NoteBytes); err != nil {
		return err
	}
	writing, size := &r.pool.renewals.writing, int64(0)
	defer func() { writing.Add(-size) }()
	written, err := disk.RenewNote(basis, builder, func(bytes int64) error {
		size += bytes
		// Records may end in the reserve, but a note that did would have them refused.
		if space.Missing(writing.Add(bytes)+space.Ahead()) > 0 {
			return storage.ErrFull
		}
		return nil
	})
	corrupt, damaged := errors.AsType[*storage.CorruptError](err)
	switch {
	case damaged:
		r.log.opts.Logger.Error("renewing the state note found a damaged copy", "shard", r.ref.Shard, "error", err)
		r.log.foundDamage.CompareAndSwap(nil, corrupt)
	case errors.Is(err, storage.ErrFull): // reported elsewhere
	case errors.Is(err, errNoMemory): // the gauge of overdue bytes shows it
	case err != nil:
		r.log.opts.Logger.Warn("cannot renew the state note; a failover or a start will read more", "shard", r.ref.Shard, "error", err)
	case written == 0:
		return errNoNote
	default:
		space.Wrote(written)
		r.pool.metrics.notes.Inc()
	}
	return err
}

// notePause returns how long the note can go without a turn.
func (r *Replica) notePause() time.Duration {
	if !r.notes.waiting {
		return untilWoken
	}
	return r.notes.retry.At.Sub(r.store.Clock())
}

// overdueNoteBytes returns how much the replays of all copies would read beyond their bounds.
func (p *Pool) overdueNoteBytes() float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var sum int64
	for _, r := range p.replicas {
		sum += r.notes.overdue.Load()
	}
	return float64(sum)
}

// renewalQueue runs renewals in order, on at most noteWorkers goroutines. Each replica has at most one in it. It
// is safe for concurrent use.
type renewalQueue struct {
	store   *logstore.Store
	writing atomic.Int64 // size of the notes that are being written

	mu      sync.Mutex
	queued  []func()
	workers int
}

func (q *renewalQueue) add(renew func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queued = append(q.queued, renew)
	if q.workers < noteWorkers {
		q.workers++
		q.store.Runner.Start(q.store.Workers, q.work)
	}
}

func (q *renewalQueue) work() {
	for renew := q.take(); renew != nil; renew = q.take() {
		renew()
	}
}

// take returns the oldest renewal. If there is none, it returns nil, and the worker must end.
func (q *renewalQueue) take() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) == 0 {
		q.workers--
		return nil
	}
	renew := q.queued[0]
	q.queued[0] = nil
	q.queued = q.queued[1:]
	return renew
}
