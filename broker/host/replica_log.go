// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/logread"
	"margay.dev/broker/internal/repair"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/replica"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// shipBytes is the size of one message of batches. A larger batch travels alone.
	shipBytes         = 512 << 10
	replicaMaxBackoff = 4 * time.Second // longest delay between attempts to open a replica's log
)

var errFlushFailed = errors.New("a flush of the log failed")

// replicaLog is a replica's log, on disk or in memory. It implements [replica.Log] and [replica.Storage], and
// reopens itself after a failed flush. The replica's turns own it.
type replicaLog struct {
	store   *logStore
	cluster *Cluster // holds the promises, and learns of disk faults
	node    string
	ref     Ref
	opts    storage.Options
	watch   *diskhealth.Watch

	memory bool
	lazy   bool // the leader does not flush after every write
	alone  bool // this is the only member

	disk     storage.Log // nil while the log is closed
	retry    retryOpen
	damaged  error                                // why the log cannot be opened
	flaw     atomic.Pointer[storage.CorruptError] // damage found in the open log
	made     bool                                 // the data directory records that this copy exists
	repaired bool                                 // a segment was replaced, and the replica has yet to take note
	// startsLate means that the files begin after the start that the log recorded when it was opened.
	// Either a file is missing, or a rebuild has not yet copied the entry that moved the start.
	startsLate bool
	recent     []batch.Batch // just written by the leader, and shipped without reading them back
	// staged keeps disk space for the release of Kafka transactions, whatever the replica's role.
	staged diskspace.Staged

	appended int64       // bytes written as a leader
	flushing atomic.Bool // the log is part of a cycle's flush
}

func (l *replicaLog) openIfDue() {
	if l.disk != nil || l.damaged != nil || l.store.clock().Before(l.retry.at) {
		return
	}
	defer l.watch.BeginRecovery()()
	err := l.check(l.open())
	if err == nil || l.damaged != nil { // damage waits for a repair, not for another attempt
		l.retry = retryOpen{}
	} else {
		l.opts.Logger.Error("open replica", "shard", l.ref.Shard, "error", err)
		l.retry.later(l.store.clock(), replicaMaxBackoff, err)
	}
}

func (l *replicaLog) open() error {
	opts := l.opts
	if l.memory {
		opts.MemoryBytes = 2 * memoryBytes // a follower deletes segments later than its leader
		l.disk = storage.NewMemory(opts)
		return nil
	}
	opts.CutTo = l.retry.cut
	var found storage.StartFinder
	l.staged.Reset()
	disk, made, err := l.store.open(opts, func(b batch.Batch) error {
		l.staged.Add(b)
		return found.Visit(b)
	})
	if err == nil && disk == nil {
		disk, err = l.store.create(l.opts)
	}
	if err != nil {
		return err
	}
	l.disk, l.made, l.startsLate = disk, made, disk.CheckStart(found.Start) != nil
	if err := repair.AdmitGaps(disk, l.opts.Dir, l.alone); err != nil {
		l.close()
		return err
	}
	l.staged.Promise(l.store.space)
	return nil
}

// countStaged follows the batches of an append that are in the log, even if the append has failed.
func (l *replicaLog) countStaged(batches []batch.Batch) {
	if l.memory || len(batches) == 0 {
		return
	}
	written := l.State().End.Length
	for _, b := range batches {
		if b.Sequence() < written {
			l.staged.Add(b)
		}
	}
	l.staged.Promise(l.store.space)
}

// recountStaged reads the newest segment again after a truncation, if the log has had a transaction.
func (l *replicaLog) recountStaged() error {
	if !l.staged.Used() {
		return nil
	}
	defer l.watch.BeginRecovery()()
	defer l.staged.Promise(l.store.space)
	l.staged.Reset()
	return l.disk.Replay(l.store.disk.WithProgress(func(b batch.Batch) error {
		l.staged.Add(b)
		return nil
	}))
}

// recheckStart settles startsLate. Call it only once the log holds every committed batch.
func (l *replicaLog) recheckStart() {
	disk, ok := l.disk.(*storage.Disk)
	if !ok || !l.startsLate {
		return
	}
	var found storage.StartFinder
	if l.check(disk.Replay(found.Visit)) == nil {
		l.startsLate = false
		_ = l.check(disk.CheckStart(found.Start)) // recorded as a flaw
	}
}

// check notes damage and disk faults, and returns err. A log from a later release is not lost: an
// upgrade makes it readable again.
func (l *replicaLog) check(err error) error {
	corrupt, _ := errors.AsType[*storage.CorruptError](err)
	switch {
	case err == nil || errors.Is(err, storage.ErrDropped):
	case corrupt != nil && l.disk != nil && !isNewer(err): // the intact parts of an open log still serve
		l.flaw.Store(corrupt)
	case isDamage(err) && !isNewer(err):
		l.damaged = err
	case errors.Is(err, storage.ErrFull):
		if !l.memory {
			l.store.space.MarkFull()
		}
	default:
		l.cluster.diskFailed(err)
	}
	return err
}

func (l *replicaLog) poisoned() bool { return l.disk != nil && l.disk.State().Poisoned }

// closePoisoned closes the log after a failed flush. It reopens at the length known to be durable,
// which covers everything that the replica has confirmed.
func (l *replicaLog) closePoisoned() {
	flushed := l.disk.State().Flushed
	l.store.metrics.poisoned.Inc()
	l.opts.Logger.Error("flush failed; reopening the replica at its last flushed batch", "shard", l.ref.Shard)
	l.close()
	l.retry.cut = &flushed
	l.retry.later(l.store.clock(), replicaMaxBackoff, l.check(errFlushFailed))
}

func (l *replicaLog) close() {
	if l.disk == nil {
		return
	}
	if err := l.disk.Close(); err != nil && !l.poisoned() {
		l.opts.Logger.Error("close log", "shard", l.ref.Shard, "error", err)
	}
	l.disk = nil
	l.staged.Reset()
	l.staged.Promise(l.store.space)
	if !l.memory {
		l.store.descriptors.Release()
	}
}

func (l *replicaLog) State() replica.LogState {
	if l.disk == nil {
		return replica.LogState{Appended: l.appended}
	}
	s := l.disk.State()
	return replica.LogState{
		Start: s.StartSequence, End: control.Position{Generation: s.Generation, Length: s.Length},
		Flushed: s.Flushed, Lazy: l.lazy, Appended: l.appended,
	}
}

func (l *replicaLog) GenerationAt(sequence uint64) (uint64, error) {
	asked := sequence
	sequence = l.PastGap(sequence)
	if end := l.State().End; sequence+1 == end.Length || sequence == end.Length && asked < sequence {
		return end.Generation, nil
	}
	batches, err := l.read(sequence, sequence+1, shardlog.ReadOne)
	if err != nil {
		return 0, err
	}
	return batches[0].Generation(), nil
}

func (l *replicaLog) Read(sequence uint64) ([]batch.Batch, error) {
	return l.ReadUpTo(sequence, shipBytes)
}

// ReadUpTo implements [replica.History].
func (l *replicaLog) ReadUpTo(sequence uint64, bytes int) ([]batch.Batch, error) {
	limit := min(bytes, shipBytes)
	if len(l.recent) == 0 || sequence < l.recent[0].Sequence() { // the follower needs older batches
		return l.read(sequence, l.State().End.Length, limit)
	}
	batches := l.recent[sequence-l.recent[0].Sequence():]
	size := 0
	for i, b := range batches {
		size += len(b)
		if size > limit && i > 0 {
			return batches[:i], nil
		}
	}
	return batches, nil
}

func (l *replicaLog) read(from, until uint64, limit int) ([]batch.Batch, error) {
	data, err := l.disk.Read(from, until, limit)
	if err == nil && len(data) == 0 {
		err = fmt.Errorf("read log %s: no batch at sequence %d", l.opts.Dir, from)
	}
	return slices.Collect(logread.Batches(data)), l.check(err)
}

// holdsRecords reports whether a producer has sent the records of b, which may be staged.
func holdsRecords(b batch.Batch) bool { return b.HasOffsets() || b.IsStaged() }

func (l *replicaLog) Append(batches []batch.Batch) error {
	// Other control batches are always taken, because they are what frees space.
	if !l.memory && l.store.space.Exhausted() && slices.ContainsFunc(batches, holdsRecords) &&
		!l.store.space.MayUseReserve(l.ref, diskspace.FollowerFloor) {
		return storage.ErrFull
	}
	// Each batch states how much was flushed when it was written, which lets recovery tell damage
	// from a torn tail. Keeping the leader's figure would force one flush here for each of its own.
	state := l.disk.State()
	if state.Segments == 0 { // a rebuilt log begins at its first batch, wherever that is
		state.Flushed = batches[0].Sequence()
	}
	var size int64
	for _, b := range batches {
		b.Assign(batch.Assigned{
			Sequence: b.Sequence(), BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Flushed: state.Flushed,
			Origin: b.Origin(),
		})
		size += int64(len(b))
	}
	err := l.store.disk.CountWrite(l.appendBySegment(batches))
	if l.memory {
		return err
	}
	l.countStaged(batches)
	l.store.disk.NoteWrite(l.ref, err)
	if err != nil {
		return l.check(err)
	}
	l.store.wrote(size, len(batches))
	return nil
}

// appendBySegment appends batches, and reports progress after each segment. Each takes several flushes,
// so a copy that catches up on many small ones would otherwise seem to hang.
func (l *replicaLog) appendBySegment(batches []batch.Batch) error {
	for {
		n := 1 + slices.IndexFunc(batches[1:], batch.Batch.IsCheckpointStart)
		if n == 0 {
			n = len(batches)
		}
		if err := repair.AppendCopied(l.disk, l.disk.State(), batches[:n]); err != nil {
			return err
		}
		if batches[0].IsCheckpointStart() {
			l.watch.Progress()
		}
		batches = batches[n:]
		if len(batches) == 0 {
			return nil
		}
	}
}

func (l *replicaLog) Flush() error {
	if l.disk == nil {
		return cmp.Or(l.damaged, l.retry.err, storage.ErrClosed)
	}
	if err := l.store.flushReplica(l.disk); err != nil {
		return l.check(err)
	}
	// Before the copy counts, record that it exists, so that missing files are not taken for an
	// empty log.
	if state := l.State(); !l.made && !l.memory && state.Flushed > state.Start {
		if err := l.store.dir.SetMade(l.ref.Log, l.ref.Shard); err != nil {
			return l.check(err)
		}
		l.made = true
	}
	return nil
}

// leaderWrote records the batches that the leading shard tried to append, and returns the bytes of
// those that are in the log. lazy means that it does not flush after every write.
func (l *replicaLog) leaderWrote(batches []batch.Batch, lazy bool) (bytes int64) {
	written := l.State().End.Length
	for _, b := range batches {
		if b.Sequence() < written {
			bytes += int64(len(b))
		}
	}
	l.countStaged(batches)
	l.lazy, l.appended = lazy, l.appended+bytes
	return bytes
}

// startFlush adds the log to the cycle's flush, which calls done when it has ended.
func (l *replicaLog) startFlush(done func()) {
	l.flushing.Store(true)
	l.watch.BeginFlush()
	l.store.cycle.add(l.disk, func() {
		l.watch.EndFlush()
		l.flushing.Store(false)
		done()
	})
}

// holdAppends calls [storage.Disk.HoldSmallAppends] if the log is on disk.
func (l *replicaLog) holdAppends(on bool) {
	if disk, ok := l.disk.(*storage.Disk); ok {
		disk.HoldSmallAppends(on)
	}
}

// flushReplica flushes a replica's log unless that has nothing to do.
func (st *logStore) flushReplica(disk storage.Log) error {
	before, began := disk.State(), st.clock()
	if before.Flushed == before.Length && !before.Poisoned { // a poisoned log must return its error
		return nil
	}
	_, err := st.flush(disk)
	if err == nil {
		st.metrics.flushed(int64(before.NextOffset-before.FlushedOffset), st.clock().Sub(began))
	}
	return err
}

func (l *replicaLog) Truncate(length uint64) error {
	l.store.metrics.truncations.Inc()
	if err := l.disk.Truncate(length); err != nil {
		return l.check(err)
	}
	return l.check(l.recountStaged())
}

func (l *replicaLog) Erase() error {
	if l.disk.State().Segments == 0 {
		return nil
	}
	l.opts.Logger.Warn("the replica shares no retained batch with its leader; copying the log again", "shard", l.ref.Shard)
	return l.replace(func() error { return l.store.dir.RemoveShard(l.ref.Log, l.ref.Shard) })
}

// replace closes the log, calls remove to take its files away, and opens an empty one.
func (l *replicaLog) replace(remove func() error) error {
	l.store.metrics.rebuilds.Inc()
	l.close()
	err := remove()
	if err == nil {
		l.flaw.Store(nil)
		l.store.space.Measure()
		err = l.open()
	}
	if err != nil {
		l.retry.later(l.store.clock(), replicaMaxBackoff, err)
	}
	return l.check(err)
}

func (l *replicaLog) DropBefore(sequence uint64) {
	n, err := l.store.dropSegments(l.watch, l.disk, l.opts.Dir, sequence)
	if err != nil { // repeated after the next append
		l.opts.Logger.Error("drop segments", "shard", l.ref.Shard, "error", err)
	}
	l.store.metrics.deletedBytes.Add(float64(n))
	repair.ForgetDeleted(&l.flaw, l.disk)
	if l.store.space.KnownFull() { // otherwise the leader may delete more than necessary
		l.store.space.Measure()
	}
}

func (l *replicaLog) Promise(generation uint64) error {
	return l.check(l.store.disk.CountWrite(l.cluster.promises.Raise(l.ref, generation)))
}
