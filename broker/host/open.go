// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"sync/atomic"
	"time"

	"margay.dev/broker/fanout"
	"margay.dev/broker/internal/timeindex"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// A memory log holds at most memoryBytes. Retention trims it to memoryKept, which leaves space for
// the writes between two retention checks.
const (
	memoryBytes = storage.DefaultMemoryBytes
	memoryKept  = memoryBytes / 4 * 3
	memoryFull  = memoryBytes / 8 * 7
)

// newShard returns a shard with an empty core. lead is nil for a shard with one copy.
func (h *Host) newShard(ref Ref, l *control.Log, generation uint64, lead *leadership) *Shard {
	s := &Shard{
		Ref: ref, host: h, opening: h.openings.Add(1), cfg: h.shardConfig(l, generation), opts: h.logOptions(ref, l), lead: lead,
		inbox: inbox{shard: ref.Shard, wake: make(chan struct{}, 1)}, quit: make(chan struct{}), damage: new(atomic.Pointer[storage.CorruptError]),
	}
	s.writer = logWriter{shard: s, schedule: flushSchedule{interval: l.FsyncInterval}}
	s.retention.shard, s.keys.shard, s.cfg.Read = s, s, s.readRecord
	s.keys.placement = newPlacementState(l.FullName())
	s.keys.newest.scan = newLogScan()
	if lead == nil {
		s.watch = h.disk.NewWatch(ref)
	} else {
		s.watch = lead.replica.log.watch
		s.inbox.wake, s.damage = lead.replica.wake, &lead.replica.log.flaw
		s.cfg.Replicas, s.cfg.Forced = lead.replicaSet().Members, lead.replicaSet().Forced
	}
	s.core = shard.New(s.cfg)
	s.times = timeindex.New(indexedLog{s}, s.opts)
	return s
}

// clockFunc implements [storage.Clock].
type clockFunc func() time.Time

func (f clockFunc) Now() time.Time { return f() }

func (h *Host) logOptions(ref Ref, l *control.Log) storage.Options {
	return storage.Options{
		DiskReserve: h.space.Reserve(),
		FS:          h.cfg.FS, Dir: h.cfg.Dir.ShardDir(ref.Log, ref.Shard), ID: ref.Log, Shard: ref.Shard,
		ZeroAhead: l.Fsync == control.FsyncAlways, Files: h.files, SegmentBytes: l.SegmentSize(), Logger: h.log.With("name", l.FullName()),
		FlushNote: h.cfg.Dir.Marker(ref.Log, ref.Shard), Clock: clockFunc(h.cfg.Clock),
		Journal: h.cfg.Dir.Journal(), ShareFlushes: l.Fsync == control.FsyncAlways,
	}
}

// openShard opens a shard with one copy at a new generation. kept is its memory log, if an earlier
// opening in this process had one. Recovery runs these steps:
//
//  1. Storage opens the files, truncates a torn tail or the batches after cut, and replays the
//     batches from the newest checkpoint into the core.
//  2. Missing files are an error if the data directory records that the shard has held records.
//  3. [Shard.attach] checks that the files reach back to the log's committed start.
//  4. [Shard.start] publishes the view, and the connected sessions are reported to the core.
//
// Damage fails the opening; it never yields a shorter or an empty log.
func (h *Host) openShard(ref Ref, l *control.Log, generation uint64, cut *uint64, kept storage.Log) (*Shard, error) {
	s := h.newShard(ref, l, generation, nil)
	if kept != nil {
		if err := s.recovered(kept); err != nil {
			return nil, err
		}
	}
	if !s.cfg.Memory {
		opts := s.opts
		opts.CutTo = cut
		d, made, err := h.recoverLog(opts, s.core.Replay)
		if err != nil {
			return nil, err
		}
		if d != nil { // otherwise the first append creates it
			if err := errors.Join(s.attach(d), h.checkUnused(ref, generation, d.State().Generation)); err != nil {
				h.descriptors.Release()
				return nil, errors.Join(err, d.Close())
			}
			s.writer.opened(made, d.State().Length)
		}
	}
	s.start()
	h.sessions.greet(s)
	return s, nil
}

// start publishes the state that the replay produced.
func (s *Shard) start() {
	s.publishView()
	v := s.View()
	s.clock.base, s.clock.baseAt = v.LastAppend, s.host.cfg.Clock()
	s.hub = fanout.NewHub(s.Ref.Shard, fanout.Position{Sequence: v.Mark, Offset: v.Ceiling})
	s.retention.nextTick = s.host.cfg.Clock()
}

// recoverLog opens a log on disk. It returns a nil log if the shard has never held a batch. made
// reports whether the data directory records the shard's existence.
func (h *Host) recoverLog(opts storage.Options, replay func(batch.Batch) error) (d *storage.Disk, made bool, err error) {
	if made, err = h.cfg.Dir.Made(opts.ID, opts.Shard); err != nil {
		return nil, false, err
	}
	if err := h.descriptors.Take(); err != nil {
		return nil, false, err
	}
	d, report, err := storage.Open(opts, h.disk.WithProgress(replay))
	switch {
	case errors.Is(err, storage.ErrNotExist) && made:
		err = h.cfg.Dir.Missing(opts.ID, opts.Shard)
	case errors.Is(err, storage.ErrNotExist):
		err = nil
	case err != nil:
	case made && d.State().Length == 0:
		err = errors.Join(h.cfg.Dir.Missing(opts.ID, opts.Shard), d.Close())
	default:
		if report.Tail != nil { // storage has logged the details
			h.metrics.repairedTails.Inc()
		}
		return d, made, nil
	}
	h.descriptors.Release()
	return nil, false, err
}

// createLog returns an empty log on disk.
func (h *Host) createLog(opts storage.Options) (*storage.Disk, error) {
	if err := h.descriptors.Take(); err != nil {
		return nil, err
	}
	d, err := storage.Create(opts)
	if err != nil {
		h.descriptors.Release()
	}
	return d, err
}

// recovered replays a log that is already open.
func (s *Shard) recovered(l storage.Log) error {
	if err := l.Replay(s.host.disk.WithProgress(s.core.Replay)); err != nil {
		return err
	}
	return s.attach(l)
}

// attach ends a replay. Only a committed entry moves a log's start, so files that begin after it are
// damage, unless an operator has accepted the loss by a repair or a forced promotion.
func (s *Shard) attach(l storage.Log) error {
	if d, ok := l.(*storage.Disk); ok && !s.cfg.Forced {
		if err := d.CheckStart(batch.LogStart(s.core.View().Start)); err != nil {
			return err
		}
	}
	s.log.Store(&logBox{l})
	st := l.State()
	s.core.Recovered(st.Length, st.NextOffset, st.NeedsCheckpoint)
	s.core.Repaired(deletedByRepairs(l))
	s.core.BeginAt(shard.LogStart{Sequence: st.StartSequence, Offset: st.StartOffset})
	return nil
}

func (h *Host) shardConfig(l *control.Log, generation uint64) shard.Config {
	c := shard.Config{
		Node: h.cfg.Node, Generation: generation, Rule: ackLevel(l.Ack), MinAck: ackLevel(l.MinAck), Memory: l.Storage == control.StorageMemory,
		MaxAge: l.MaxAge, MaxBytes: l.MaxBytes, SegmentBytes: l.SegmentSize(), SegmentAge: l.SegmentAge,
		DropOldest: l.OnFull == control.OnFullDropOldest, DedupWindow: l.DedupWindow,
		KeepNewest: l.Keep == control.KeepNewest, MaxKeys: int(l.MaxKeys), KeepUnsettled: l.Keep == control.KeepUnsettled,
		TombstoneRetention: l.TombstoneRetention, Cleanup: cleanupOf(l),
	}
	c.GroupMemory = h.groupMemory
	h.cfg.ShardLimits.Apply(&c)
	switch l.Fsync {
	case control.FsyncInterval:
		c.Fsync = shard.FsyncInterval
	case control.FsyncNever:
		c.Fsync = shard.FsyncNever
	}
	if c.Memory {
		if c.MaxBytes <= 0 || c.MaxBytes > memoryKept {
			c.MaxBytes = memoryKept
		}
		c.SegmentBytes = min(c.SegmentBytes, max(c.MaxBytes/16, shard.MinSegmentBytes))
	}
	return c
}

func ackLevel(s string) shard.AckLevel {
	switch s {
	case control.AckNone:
		return shard.AckNone
	case control.AckLeader:
		return shard.AckLeader
	}
	return shard.AckQuorum
}
