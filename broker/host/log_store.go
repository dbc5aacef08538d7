// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/internal/diskhealth"
	"margay.dev/broker/internal/diskspace"
	"margay.dev/broker/internal/shardloop"
	"margay.dev/storage"
	"margay.dev/storage/commit"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// logStore opens, creates, flushes and trims the logs in a broker's data directory, and accounts for
// the descriptors, space and waits that they cause. All shards share it. It is safe for concurrent use.
type logStore struct {
	fs          vfs.FS
	dir         *storage.Dir
	files       *storage.Files
	committer   *commit.Committer
	cycle       *cycleFlush
	descriptors *diskspace.Descriptors
	space       *diskspace.Space
	disk        *diskhealth.Monitor
	metrics     *metrics
	logger      *slog.Logger
	clock       func() time.Time

	freeing *semaphore.Weighted // bounds the deleted segments that are still open
	runner  *shardloop.Runner
	workers *sync.WaitGroup // the host's goroutines; freeing a segment may outlast its shard
}

// newLogStore returns a store without its metrics, whose gauges read it.
func (h *Host) newLogStore() *logStore {
	cfg := &h.cfg
	st := &logStore{
		fs: cfg.FS, dir: cfg.Dir, files: storage.NewFiles(cfg.SealedFiles), committer: commit.New(cfg.FlushSlots),
		descriptors: h.descriptors, space: h.space, disk: h.disk, logger: cfg.Logger, clock: cfg.Clock,
		freeing: semaphore.NewWeighted(maxFreeing), runner: &h.runner, workers: &h.workers,
	}
	st.cycle = &cycleFlush{store: st}
	return st
}

// clockFunc implements [storage.Clock].
type clockFunc func() time.Time

func (f clockFunc) Now() time.Time { return f() }

func (st *logStore) options(ref Ref, l *control.Log) storage.Options {
	return storage.Options{
		DiskReserve: st.space.Reserve(),
		FS:          st.fs, Dir: st.dir.ShardDir(ref.Log, ref.Shard), ID: ref.Log, Shard: ref.Shard,
		ZeroAhead: l.Fsync == control.FsyncAlways, Files: st.files, SegmentBytes: l.SegmentSize(), Logger: st.logger.With("name", l.FullName()),
		FlushNote: st.dir.Marker(ref.Log, ref.Shard), Clock: clockFunc(st.clock),
		Journal: st.dir.Journal(), ShareFlushes: l.Fsync == control.FsyncAlways,
	}
}

// open opens a log on disk. It returns a nil log if the shard has never held a batch. made reports
// whether the data directory records the shard's existence. A log holds one of the descriptors.
func (st *logStore) open(opts storage.Options, replay func(batch.Batch) error) (d *storage.Disk, made bool, err error) {
	if made, err = st.dir.Made(opts.ID, opts.Shard); err != nil {
		return nil, false, err
	}
	if err := st.descriptors.Take(); err != nil {
		return nil, false, err
	}
	d, report, err := storage.Open(opts, st.disk.WithProgress(replay))
	switch {
	case errors.Is(err, storage.ErrNotExist) && made: // an empty log would hide the loss
		err = st.dir.Missing(opts.ID, opts.Shard)
	case errors.Is(err, storage.ErrNotExist):
		err = nil
	case err != nil:
	case made && d.State().Length == 0: // it once had a flushed batch
		err = errors.Join(st.dir.Missing(opts.ID, opts.Shard), d.Close())
	default:
		if report.Tail != nil { // storage has logged the details
			st.metrics.repairedTails.Inc()
		}
		return d, made, nil
	}
	st.descriptors.Release()
	return nil, false, err
}

// create returns an empty log on disk, which holds one of the descriptors.
func (st *logStore) create(opts storage.Options) (*storage.Disk, error) {
	if err := st.descriptors.Take(); err != nil {
		return nil, err
	}
	d, err := storage.Create(opts)
	if err != nil {
		st.descriptors.Release()
	}
	return d, err
}

// wrote accounts for batches that were appended to a log.
func (st *logStore) wrote(bytes int64, batches int) {
	st.metrics.wrote(bytes, batches)
	st.space.Wrote(bytes)
}

// flush flushes a log through the committer, which bounds the concurrent flushes.
func (st *logStore) flush(l storage.Log) (length uint64, err error) {
	length, err = st.committer.Flush(l)
	return length, st.disk.CountWrite(err)
}

// faultText is [faultText] for the store's directory.
func (st *logStore) faultText(err error) string { return faultText(st.dir, err) }

// faultText returns an error's text without the data directory's path, for clients.
func faultText(dir *storage.Dir, err error) string {
	return strings.ReplaceAll(err.Error(), dir.Path(), "DATA")
}
