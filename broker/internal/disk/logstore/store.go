// SPDX-License-Identifier: Apache-2.0

// Package logstore opens, creates, flushes and trims the logs in a broker's data directory. It accounts
// for the descriptors, disk space and waits that they cause.
package logstore

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/storage"
	"margay.dev/storage/commit"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// Config holds the resources of a [Store]. All of them are safe for concurrent use.
type Config struct {
	FS          vfs.FS
	Dir         *storage.Dir
	Descriptors *diskspace.Descriptors
	Space       *diskspace.Space
	Disk        *diskhealth.Monitor
	Logger      *slog.Logger
	Clock       func() time.Time
	Runner      *shardloop.Runner
	Workers     *sync.WaitGroup // counts background work that may outlast its shard
	Meter       meter.Set

	OpenLogs     int // most logs that may be open at once; 0 for no limit
	SealedFiles  int // descriptors for reading sealed segments, over all logs
	FlushPermits int // flushes that may run concurrently
}

// Store is shared by all shards of a broker. It is safe for concurrent use.
type Store struct {
	Config
	files     *storage.Files
	committer *commit.Committer
	freeing   *semaphore.Weighted // bounds the deleted segments that are still open
	erasure   journalErasure
	metrics   metrics
}

// New returns a store, and registers its metrics.
func New(cfg Config) *Store {
	st := &Store{
		Config: cfg, files: storage.NewFiles(cfg.SealedFiles), committer: commit.New(cfg.FlushPermits),
		freeing: semaphore.NewWeighted(maxFreeing),
		erasure: journalErasure{running: semaphore.NewWeighted(1), planned: make(chan struct{}, 1)},
	}
	st.registerMetrics()
	return st
}

// clockFunc implements [storage.Clock].
type clockFunc func() time.Time

func (f clockFunc) Now() time.Time { return f() }

// Options returns the storage options of one shard of a log.
func (st *Store) Options(ref control.ShardRef, l *control.Log) storage.Options {
	return storage.Options{
		DiskReserve: st.Space.Reserve(),
		FS:          st.FS, Dir: st.Dir.ShardDir(ref.Log, ref.Shard), ID: ref.Log, Shard: ref.Shard,
		ZeroAhead: l.Fsync == control.FsyncAlways, Files: st.files, SegmentBytes: l.SegmentSize(), Logger: st.Logger.With("name", l.FullName()),
		FlushNote: st.Dir.Marker(ref.Log, ref.Shard), Clock: clockFunc(st.Clock),
		Journal: st.Dir.Journal(), ShareFlushes: l.Fsync == control.FsyncAlways,
	}
}

// Open opens a log on disk. It returns a nil log if the shard has never held a batch. made reports
// whether the data directory records the shard's existence. A log holds one of the descriptors.
func (st *Store) Open(opts storage.Options, replay storage.Replayer) (d *storage.Disk, made bool, err error) {
	if made, err = st.Dir.Made(opts.ID, opts.Shard); err != nil {
		return nil, false, err
	}
	if err := st.Descriptors.Take(); err != nil {
		return nil, false, err
	}
	replay.Visit = st.Disk.WithProgress(replay.Visit)
	d, report, err := storage.OpenFromNote(opts, replay)
	switch {
	case errors.Is(err, storage.ErrNotExist) && made: // an empty log would hide the loss
		err = st.Dir.Missing(opts.ID, opts.Shard)
	case errors.Is(err, storage.ErrNotExist):
		err = nil
	case err != nil:
	case made && d.State().Length == 0: // it once had a flushed batch
		err = errors.Join(st.Dir.Missing(opts.ID, opts.Shard), d.Close())
	default:
		if report.Tail != nil { // storage has logged the details
			st.metrics.repairedTails.Inc()
		}
		return d, made, nil
	}
	st.Descriptors.Release()
	return nil, false, err
}

// Create returns an empty log on disk, which holds one of the descriptors.
func (st *Store) Create(opts storage.Options) (*storage.Disk, error) {
	if err := st.Descriptors.Take(); err != nil {
		return nil, err
	}
	d, err := storage.Create(opts)
	if err != nil {
		st.Descriptors.Release()
	}
	return d, err
}

// Wrote accounts for batches that were appended to a log.
func (st *Store) Wrote(bytes int64, batches int) {
	st.metrics.bytes.Add(float64(bytes))
	st.metrics.batches.Add(float64(batches))
	st.Space.Wrote(bytes)
}

// Flush flushes a log unless it has nothing to flush. It waits for one of the permits.
func (st *Store) Flush(log storage.Log) error {
	before, began := log.State(), st.Clock()
	if before.Flushed == before.Length && !before.Poisoned { // a poisoned log must return its error
		return nil
	}
	_, err := st.committer.Flush(log)
	if err := st.Disk.CountWrite(err); err != nil {
		return err
	}
	st.metrics.flushed(unflushedRecords(before), st.Clock().Sub(began))
	return nil
}

// FlushTogether flushes logs with one frame of the journal, and calls done with each one's index and
// result. A log that the journal skips is flushed by its own goroutine, so that its disk delays no
// other. Its call of done may follow the return.
func (st *Store) FlushTogether(logs []*storage.Disk, done func(i int, err error)) {
	records, skipped := make([]uint64, len(logs)), make([]bool, len(logs))
	for i, log := range logs {
		records[i] = unflushedRecords(log.State())
	}
	began := st.Clock()
	st.Dir.Journal().FlushLogs(logs, func(i int) {
		skipped[i] = true
		st.Runner.Start(st.Workers, func() { done(i, st.Flush(logs[i])) })
	})
	took := st.Clock().Sub(began)
	for i := range logs {
		if !skipped[i] {
			_ = st.Disk.CountWrite(nil) // before the confirmation, which a rollback of the directory must not hide
			st.metrics.flushed(records[i], took)
			done(i, nil)
		}
	}
}

// maxFlushedRecords separates a flush of records from one that also has a restore's skip.
const maxFlushedRecords = 1 << 22

// unflushedRecords returns 0 if the log has an unflushed long skip, whose offsets would dominate the metric's sum.
func unflushedRecords(s storage.State) uint64 {
	if n := s.NextOffset - s.FlushedOffset; n <= maxFlushedRecords {
		return n
	}
	return 0
}
