// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/vfs"
)

// Defaults of [JournalOptions].
const (
	DefaultJournalBytes   = 32 << 20
	defaultJournalSharers = 3
)

const (
	// sharingCredit is how many flushes use the journal after enough logs were seen flushing at once.
	// Without it, the first logs of every wave would flush their own segments.
	sharingCredit = 8
	// refusalPause is how many flushes skip the journal after it was full or failed, for each other log
	// that must be flushing.
	refusalPause = 16
	// maxSegmentFlushes bounds the concurrent flushes of segments that depend on the journal. Each
	// blocks a thread, and a stop or a failover may need one for every log.
	maxSegmentFlushes = 16
	// writeBackFlushes is how many of those a write-back takes. The others stay free for failovers.
	writeBackFlushes = maxSegmentFlushes / 2
)

// JournalOptions configures a [Journal]. Zero fields take defaults.
type JournalOptions struct {
	// Bytes bounds the file. The default is [DefaultJournalBytes], and the maximum 1 GiB. The file also
	// takes at most 1/16 of the disk's free space. If Bytes is negative, logs never share a flush.
	Bytes int64
	// Sharers is how many logs must be flushing at once for them to use the journal. The default is 3.
	Sharers int
	Logger  *slog.Logger
	// Scheduler is set only by a simulation.
	Scheduler Scheduler
}

// Scheduler lets a simulation run the users of a [Journal] as coroutines, which must never block on
// each other.
type Scheduler interface {
	// Yield may run other coroutines. They can add entries to the caller's frame.
	Yield()
	// Atomically calls f, and runs no other coroutine meanwhile.
	Atomically(f func())
}

// JournalStats describes the work of a [Journal].
type JournalStats struct {
	Flushes uint64 // number of flushes of the journal's file
	Entries uint64 // flushes of logs that the journal served
	Refused uint64 // flushes of logs that it could not serve, because it was full or failed
	Bytes   uint64 // size of the frames that a start would replay
}

// Journal makes the appends of many logs durable with one flush. Segments remain the log: the
// journal is read only after an unclean stop or a failed flush. It is safe for concurrent use.
//
//  1. A log appends to its segment, and keeps a copy of the unflushed bytes if they cost less than a flush. With
//     [Disk.HoldSmallAppends], the segment's write may wait until step 3.
//  2. If other logs are flushing too, [Disk.FlushShared] queues that copy as an entry. The first
//     caller writes all queued entries as one frame and flushes it. If the journal is full or
//     fails, each log flushes its own segment instead.
//  3. [Journal.WriteBack] flushes the segments, and only then frees their frames for reuse.
//  4. Before a segment is truncated, sealed or removed, it is flushed and a void cancels its entries.
//     So the entries that count concern only a log's newest segment, and match its bytes.
//  5. [OpenDir] writes the entries into the segments before any log is recovered.
//
// The file is created for the first entry, and [Dir.Close] removes it.
type Journal struct {
	dir     *Dir
	o       JournalOptions
	lastRun uint64 // the start count of the run that last used the directory

	due     chan struct{} // see [Journal.Due]
	added   chan struct{} // see [Journal.Added]
	permits chan struct{} // see maxSegmentFlushes

	flushing atomic.Int32 // logs in FlushShared
	credit   atomic.Int32 // see sharingCredit
	pause    atomic.Int32 // see refusalPause
	costs    flushCosts

	// io is held while the file is used. It is taken after a log's locks and before mu.
	io      ioLock
	file    vfs.File // nil until the first entry
	buf     []byte   // reused to encode frames
	failing bool     // the last frame failed
	erased  uint64   // the free space before this position holds only zeros; see [Journal.Erase]
	closed  bool

	mu       sync.Mutex
	ring     *journal.Ring                 // changing its header or head needs io as well
	next     *frame                        // frame that takes new entries; nil if none is queued
	logs     map[journal.Key]*Disk         // open logs that depend on the journal
	unsaved  map[journal.Key]*journal.Tail // entries that have yet to be written to their segments
	stats    JournalStats
	startLog []logLine // reports on the replay, until there is a logger
}

type logLine struct {
	level   slog.Level
	message string
	args    []any
}

// frame collects the entries of one flush.
type frame struct {
	entries []journal.Entry
	logs    []*Disk // the log of each entry; nil for a void
	reserve uint64  // the largest [Options.DiskReserve] of the logs
	advance bool    // move the start as far as possible

	done    chan struct{}
	refused bool  // the data did not fit, so only the voids were written
	err     error // if set, no entry is known to be durable
	voidErr error // if set, the voids are not known to be durable and proven
}

// add queues an entry of the log l, which is nil for a void.
func (f *frame) add(l *Disk, e journal.Entry) {
	f.entries = append(f.entries, e)
	f.logs = append(f.logs, l)
}

// count returns the number of entries with data, and the number of voids.
func (f *frame) count() (data, voids uint64) {
	for _, e := range f.entries {
		if e.IsVoid() {
			voids++
		} else {
			data++
		}
	}
	return data, voids
}

func newJournal(d *Dir) *Journal {
	j := &Journal{
		dir:     d,
		lastRun: d.Starts(),
		due:     make(chan struct{}, 1),
		added:   make(chan struct{}, 1),
		permits: make(chan struct{}, maxSegmentFlushes),
		io:      newIOLock(),
		ring:    journal.NewRing(journal.Header{}),
		logs:    map[journal.Key]*Disk{},
		unsaved: map[journal.Key]*journal.Tail{},
	}
	j.Configure(JournalOptions{})
	return j
}

// Journal returns the directory's journal.
func (d *Dir) Journal() *Journal { return d.journal }

// Configure sets the options, and logs what [OpenDir] found in the journal. The caller must not have
// opened a log yet.
func (j *Journal) Configure(o JournalOptions) {
	o.Bytes = min(cmp.Or(o.Bytes, DefaultJournalBytes), journal.MaxCapacity)
	o.Sharers = cmp.Or(o.Sharers, defaultJournalSharers)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	for _, line := range j.startLog {
		o.Logger.Log(context.Background(), line.level, line.message, line.args...)
	}
	j.o = o
	j.startLog = nil
}

// Stats returns the journal's counters.
func (j *Journal) Stats() JournalStats {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.stats
	s.Bytes = j.ring.Used()
	return s
}

// enter counts the flush of some logs until leave is called, and reports whether it should use the
// journal.
func (j *Journal) enter(logs int) bool {
	flushing := int(j.flushing.Add(int32(logs)))
	if flushing >= j.o.Sharers {
		j.credit.Store(sharingCredit)
	}
	shared := takeOne(&j.credit)
	if !shared { // a lone log would write its bytes twice and save no flush
		return false
	}
	paused := takeOne(&j.pause)
	return !paused
}

func (j *Journal) leave(logs int) { j.flushing.Add(-int32(logs)) }

// takeOne decrements a positive counter, and reports whether it was positive.
func takeOne(n *atomic.Int32) bool {
	if n.Load() <= 0 {
		return false
	}
	left := n.Add(-1) // negative if another caller took the last one
	return left >= 0
}

// submit lets add change the next frame, and returns that frame once it has been flushed or has failed.
func (j *Journal) submit(add func(*frame)) *frame {
	j.mu.Lock()
	first := j.next == nil
	if first {
		j.next = &frame{done: make(chan struct{})}
	}
	f := j.next
	add(f)
	j.mu.Unlock()
	if s := j.o.Scheduler; s != nil {
		s.Yield()
		first = j.next == f // whichever resumes first writes the frame
	}
	if first {
		// The frame stays open until the file is free, so it collects the entries that arrive
		// during the previous frame's flush.
		j.withFile(func() {
			runtime.Gosched() // let runnable logs join the frame
			j.mu.Lock()
			j.next = nil
			j.mu.Unlock()
			j.commit(f)
		})
		close(f.done)
	}
	<-f.done
	return f
}

// withFile calls f under the io lock.
func (j *Journal) withFile(f func()) {
	j.io.Lock()
	defer j.io.Unlock()
	if s := j.o.Scheduler; s != nil {
		s.Atomically(f)
	} else {
		f()
	}
}

// add reports whether it made the entries durable. The caller holds their logs' flushing locks.
func (j *Journal) add(entries ...pendingEntry) bool {
	now := entries[0].log.now
	began := now()
	f := j.submit(func(f *frame) {
		for _, p := range entries {
			f.add(p.log, p.Entry)
			f.reserve = max(f.reserve, p.log.o.DiskReserve)
		}
	})
	if f.err != nil || f.refused {
		return false
	}
	took := now().Sub(began)
	for _, p := range entries {
		p.durable()
		p.log.observeFlush(took)
	}
	return true
}

// void durably cancels the entries that the shards have. Unless a shard is about to be deleted, it
// must not depend on them.
func (j *Journal) void(keys ...journal.Key) error {
	if !slices.ContainsFunc(keys, j.holds) {
		return nil
	}
	f := j.submit(func(f *frame) {
		for _, k := range keys {
			f.add(nil, journal.Entry{Key: k})
		}
	})
	if f.voidErr != nil {
		return fmt.Errorf("void journal entries: %w", f.voidErr)
	}
	for _, k := range keys {
		j.segmentFlushed(k)
	}
	return nil
}

// holds reports whether a replay might write to a shard. j may be nil.
func (j *Journal) holds(k journal.Key) bool {
	if j == nil {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ring.Holds(k)
}

func (j *Journal) segmentFlushed(k journal.Key) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ring.SegmentFlushed(k)
	delete(j.logs, k)
	delete(j.unsaved, k)
}

// Due receives a value when the journal is half full. The receiver should call [Journal.WriteBack].
func (j *Journal) Due() <-chan struct{} { return j.due }

// Added receives a value when entries have been added since the last value was taken.
func (j *Journal) Added() <-chan struct{} { return j.added }

// WriteBack flushes the segments that depend on the journal, and then frees their frames. It flushes
// eight at a time, and delays a log by at most one flush of its own segment. Without it, the journal
// fills up and every log flushes alone. A log whose flush fails is poisoned.
func (j *Journal) WriteBack() {
	j.mu.Lock()
	keys := j.ring.Dependents()
	j.mu.Unlock()
	j.writeBackLogs(keys)
	j.mu.Lock()
	freed := j.ring.NextStart() > j.ring.Start
	j.mu.Unlock()
	if freed {
		j.submit(func(f *frame) { f.advance = true })
	}
	select {
	case <-j.due: // frames that were written meanwhile still counted the freed space
	default:
	}
}

// writeBackLogs flushes the segments of logs, and returns when all flushes have ended.
func (j *Journal) writeBackLogs(keys []journal.Key) {
	var taken atomic.Int64
	work := func() {
		for i := taken.Add(1); i <= int64(len(keys)); i = taken.Add(1) {
			j.mu.Lock()
			l := j.logs[keys[i-1]]
			j.mu.Unlock()
			if l != nil { // otherwise it has flushed meanwhile, or it depends on a replay that failed
				l.writeBack()
			}
		}
	}
	var helpers sync.WaitGroup
	if j.o.Scheduler == nil { // a simulation must stay on one goroutine
		for range min(len(keys), writeBackFlushes) - 1 {
			helpers.Go(work)
		}
	}
	work()
	helpers.Wait()
}
