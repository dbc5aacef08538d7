// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/replication/clusterstate"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

const (
	// shipBytes is the size of one message of batches. A larger batch travels alone.
	shipBytes = 512 << 10
	// MaxBackoff is the longest delay between attempts to open or change a member's log.
	MaxBackoff = 4 * time.Second
)

var errFlushFailed = errors.New("a flush of the log failed")

// memberLog is the log of a [member]. It implements [replica.Log] and [replica.Storage], and reopens itself
// after a failed flush. The replica's turns own it.
type memberLog struct {
	*localLog
	cluster *clusterstate.Cluster // holds the promises, and learns of disk faults
	metrics *metrics
	basis   func() string // returns the [storage.Replayer.Basis] for the newest settings

	lazy       bool // the leader does not flush after every write
	soleMember bool // this is the only member of a replicated shard, which is not a lone copy

	retry      logstore.Retry // next attempt to open the log
	openDamage error          // why the log cannot be opened
	repaired   bool           // a segment was replaced, and the replica has yet to take note
	// startsLate means that the files begin after the start that the log recorded when it was opened.
	// Either a file is missing, or a rebuild has not yet copied the entry that moved the start.
	startsLate bool
	recent     []batch.Batch // batches that the leader has just written, and ships without reading them back
	appended   int64         // bytes written as a leader
}

func (l *memberLog) openIfDue() {
	if l.stored != nil || l.openDamage != nil || l.store.Clock().Before(l.retry.At) {
		return
	}
	defer l.watch.BeginRecovery()()
	err := l.check(l.openOrCreate())
	if err == nil || l.openDamage != nil { // damage waits for a repair, not for another attempt
		l.retry = logstore.Retry{}
		l.truncateTo = nil
	} else {
		l.opts.Logger.Error("open replica", "shard", l.ref.Shard, "error", err)
		l.retry.Later(l.store.Clock(), MaxBackoff, err)
	}
}

// openOrCreate leaves a log that can vote and follow.
func (l *memberLog) openOrCreate() error {
	var found storage.StartFinder
	err := l.open(storage.Replayer{Basis: l.basis(), Visit: found.Visit})
	if err == nil && l.stored == nil {
		err = l.create()
	}
	disk, onDisk := l.stored.(*storage.Disk)
	if err != nil || !onDisk {
		return err
	}
	l.startsLate = disk.CheckStart(found.Start) != nil
	if err := repair.AdmitGaps(disk, l.opts.Dir, l.soleMember); err != nil {
		l.close()
		return err
	}
	return nil
}

// recountStaged reads the newest segment again after a truncation, if the log has had a transaction.
func (l *memberLog) recountStaged() error {
	if !l.staged.Used() {
		return nil
	}
	defer l.watch.BeginRecovery()()
	defer l.staged.Promise(l.store.Space)
	l.staged.Reset()
	return l.replay(storage.Replayer{Basis: l.basis(), Visit: func(b batch.Batch) error {
		l.staged.Add(b)
		return nil
	}})
}

// recheckStart settles startsLate. Call it only once the log holds every committed batch.
func (l *memberLog) recheckStart() {
	disk, ok := l.stored.(*storage.Disk)
	if !ok || !l.startsLate {
		return
	}
	var found storage.StartFinder
	if l.check(disk.ReplayFromNote(storage.Replayer{Basis: l.basis(), Visit: found.Visit})) == nil {
		l.startsLate = false
		_ = l.check(disk.CheckStart(found.Start)) // recorded as a flaw
	}
}

// check notes damage and disk faults, and returns err. A log from a later release is not lost: an
// upgrade makes it readable again.
func (l *memberLog) check(err error) error {
	corrupt, _ := errors.AsType[*storage.CorruptError](err)
	switch {
	case err == nil || errors.Is(err, storage.ErrDropped):
	case corrupt != nil && l.stored != nil && !logstore.IsNewer(err): // the intact parts of an open log still serve
		l.foundDamage.Store(corrupt)
	case logstore.IsDamage(err) && !logstore.IsNewer(err):
		l.openDamage = err
	case errors.Is(err, storage.ErrFull):
		if !l.memory {
			l.store.Space.MarkFull()
		}
	default:
		l.cluster.DiskFailed(err)
	}
	return err
}

// closePoisoned closes the log after a failed flush. It reopens at the length known to be durable,
// which covers everything that the replica has confirmed.
func (l *memberLog) closePoisoned() {
	flushed := l.stored.State().Flushed
	l.metrics.poisoned.Inc()
	l.opts.Logger.Error("flush failed; reopening the replica at its last flushed batch", "shard", l.ref.Shard)
	l.close()
	l.truncateTo = &flushed
	l.retry.Later(l.store.Clock(), MaxBackoff, l.check(errFlushFailed))
}

func (l *memberLog) State() replica.LogState {
	if l.stored == nil {
		return replica.LogState{Appended: l.appended}
	}
	s := l.stored.State()
	return replica.LogState{
		Start: s.StartSequence, End: brokerapi.Position{Generation: s.Generation, Length: s.Length},
		Flushed: s.Flushed, Lazy: l.lazy, Appended: l.appended,
	}
}

func (l *memberLog) GenerationAt(sequence uint64) (uint64, error) {
	asked := sequence
	sequence = l.PastGap(sequence)
	if end := l.State().End; sequence+1 == end.Length || (sequence == end.Length && asked < sequence) {
		return end.Generation, nil
	}
	batches, err := l.read(sequence, sequence+1, shardlog.ReadOne)
	if err != nil {
		return 0, err
	}
	return batches[0].Generation(), nil
}

func (l *memberLog) Read(sequence uint64) ([]batch.Batch, error) {
	return l.ReadUpTo(sequence, shipBytes)
}

// ReadUpTo implements [replica.History].
func (l *memberLog) ReadUpTo(sequence uint64, bytes int) ([]batch.Batch, error) {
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

func (l *memberLog) read(from, until uint64, limit int) ([]batch.Batch, error) {
	data, err := l.stored.Read(from, until, limit)
	if err == nil && len(data) == 0 {
		err = fmt.Errorf("read log %s: no batch at sequence %d", l.opts.Dir, from)
	}
	return slices.Collect(logread.Batches(data)), l.check(err)
}

// holdsRecords reports whether a producer has sent the records of b, which may be staged.
func holdsRecords(b batch.Batch) bool { return b.HasOffsets() || b.IsStaged() }

func (l *memberLog) Append(batches []batch.Batch) error {
	// Other control batches are always taken, because they are what frees space.
	if !l.memory && l.store.Space.Exhausted() && slices.ContainsFunc(batches, holdsRecords) &&
		!l.store.Space.MayUseReserve(l.ref, diskspace.FollowerFloor) {
		return storage.ErrFull
	}
	// Each batch states how much was flushed when it was written, which lets recovery tell damage
	// from a torn tail. Keeping the leader's figure would force one flush here for each of its own.
	state := l.stored.State()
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
	err := l.store.Disk.CountWrite(l.appendBySegment(batches))
	if l.memory {
		return err
	}
	l.countAppended(batches)
	l.store.Disk.NoteWrite(l.ref, err)
	if err != nil {
		return l.check(err)
	}
	l.store.Wrote(size, len(batches))
	if slices.ContainsFunc(batches, batch.Batch.IsCarried) { // the leader stops an erasure once this disk is reported as full
		l.store.Space.MeasureIfShort()
	}
	return nil
}

// appendBySegment appends batches, and reports progress after each segment. Each takes several flushes,
// so a copy that catches up on many small ones would otherwise seem to hang.
func (l *memberLog) appendBySegment(batches []batch.Batch) error {
	for {
		n := 1 + slices.IndexFunc(batches[1:], batch.Batch.IsCheckpointStart)
		if n == 0 {
			n = len(batches)
		}
		if err := repair.AppendCopied(l.stored, l.stored.State(), batches[:n]); err != nil {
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

func (l *memberLog) Flush() error {
	if l.stored == nil {
		return cmp.Or(l.openDamage, l.retry.Err, storage.ErrClosed)
	}
	if err := l.store.Flush(l.stored); err != nil {
		return l.check(err)
	}
	return l.check(l.markMade(func() {})) // before the copy counts in a majority
}

func (l *memberLog) Truncate(length uint64) error {
	l.metrics.truncations.Inc()
	if err := l.stored.Truncate(length); err != nil {
		return l.check(err)
	}
	return l.check(l.recountStaged())
}

func (l *memberLog) Erase() error {
	if l.stored.State().Segments == 0 {
		return nil
	}
	l.opts.Logger.Warn("the replica shares no retained batch with its leader; copying the log again", "shard", l.ref.Shard)
	return l.replace(func() error { return l.store.Dir.RemoveShard(l.ref.Log, l.ref.Shard) })
}

// replace closes the log, calls remove to take its files away, and opens an empty one.
func (l *memberLog) replace(remove func() error) error {
	l.metrics.rebuilds.Inc()
	l.close()
	err := remove()
	if err == nil {
		l.foundDamage.Store(nil)
		l.store.Space.Measure()
		err = l.openOrCreate()
	}
	if err != nil {
		l.retry.Later(l.store.Clock(), MaxBackoff, err)
	}
	return l.check(err)
}

func (l *memberLog) DropBefore(sequence uint64) {
	n, err := l.store.DropSegments(l.watch, l.stored, l.opts.Dir, sequence)
	if err != nil { // repeated after the next append
		l.opts.Logger.Error("drop segments", "shard", l.ref.Shard, "error", err)
	}
	l.store.CountDeleted(n)
	repair.ForgetDeleted(&l.foundDamage, l.stored)
	if l.store.Space.KnownFull() { // otherwise the leader may delete more than necessary
		l.store.Space.Measure()
	}
}

func (l *memberLog) Promise(generation uint64) error {
	return l.check(l.cluster.Promise(l.ref, generation))
}

// Keep implements [replica.Storage].
func (l *memberLog) Keep(from uint64) error {
	disk, onDisk := l.stored.(*storage.Disk)
	if !onDisk { // a memory log promises nothing after a restart
		return nil
	}
	first, err := logstore.FirstChange(disk, from)
	if err != nil || first == nil {
		return l.check(err)
	}
	dir, state, entry := l.store.Dir, disk.State(), storage.LostName+"/"
	if from > state.StartSequence || (state.Segments == 1 && state.Bytes <= maxUncommitted) {
		var kept string
		kept, err = dir.KeepTail(disk, from)
		entry += path.Base(kept)
	} else if usage, _ := dir.Lost(); usage.Copies >= usage.Limit { // SetAside reports other errors
		err = storage.ErrLostFull
	} else {
		err = l.replace(func() error { return dir.SetAside(l.ref.Log, l.ref.Shard, state.Generation) })
	}
	if errors.Is(err, storage.ErrLostFull) { // not a disk fault; the status reports it
		return err
	}
	if err != nil {
		return l.check(err)
	}
	what := fmt.Sprintf("offsets %d to %d", *first, state.NextOffset-1)
	if *first == state.NextOffset {
		what = "control entries"
	}
	reason := fmt.Sprintf("%s of generation %d are missing from the leader's log and may have been acknowledged; they are kept in %s",
		what, state.Generation, entry)
	l.opts.Logger.Warn(reason, "shard", l.ref.Shard)
	l.cluster.ReportKept(brokerapi.Loss{Shard: l.ref, Node: l.cluster.Node, Reason: reason})
	return nil
}
