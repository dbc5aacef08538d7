// SPDX-License-Identifier: Apache-2.0

package compaction

import (
	"errors"
	"slices"
	"time"

	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// survey is a search for the last garbage of a log. It judges each record as a compaction would, and changes nothing.
type survey struct {
	*compaction
	found shard.Garbage

	segments []liveRecords // oldest first; the last is being read
}

// liveRecords describes the live records of one segment.
type liveRecords struct {
	from                         uint64 // the segment's first sequence, or the log's start
	trimmed                      bool   // the log starts inside the segment, which so has garbage that no survey reads
	bytes                        int64  // size of their copies without compression
	compressed                   bool   // some are in a compressed batch
	unindexed, unindexedKeyBytes int64  // see [shard.Garbage]
}

// StartSurvey starts reading a range of the log, and posts [shard.Surveyed] at the end. Only the shard's loop
// may call it.
func StartSurvey(s Shard, whole shard.ReclaimHead) {
	whole.Bytes, whole.Unhurried = compactRead, true
	c := &compaction{Shard: s, job: s.Log.Job(historypool.Upkeep), oldest: whole}
	c.deletions = &shard.Deletions{} // a tombstone that a later one replaces names the same key, so it may stay
	v := &survey{compaction: c}
	c.Tasks.Start(func() {
		err := v.run()
		if err != nil && !errors.Is(err, shardlog.ErrClosing) {
			c.Logger.Warn("searching the log for deleted records failed", "error", err)
		}
		c.Tasks.Post(shard.Surveyed{Range: whole, Found: v.found, Err: err}, shardloop.Discard{})
	})
}

func (v *survey) run() error {
	if v.Config.KeepUnsettled {
		if err := v.askNeeded(); err != nil {
			return err
		}
	}
	defer v.job.End()
	it := v.segment()
	for b := range it.All() {
		if b.IsCheckpointStart() || len(v.segments) == 0 {
			v.segments = append(v.segments, liveRecords{from: b.Sequence(), trimmed: !b.IsCheckpointStart()})
		}
		judge := v.judgeRecords
		if b.IsControl() {
			judge = v.judgeControl
		}
		garbage, err := judge(b)
		if err != nil {
			return err
		}
		if garbage {
			v.found.End = b.Sequence() + 1
		}
	}
	if err := it.Err(); err != nil {
		return err
	}
	return v.addNeeds()
}

// addNeeds adds up the segments that an erasure compacts. Each is compacted as a whole.
func (v *survey) addNeeds() (err error) {
	end := v.oldest.To.Sequence
	for _, s := range slices.Backward(v.segments) {
		until := end
		end = s.from
		if s.from >= v.found.End && !s.trimmed {
			continue
		}
		if s.compressed && s.bytes > v.found.RelocatedBytes {
			if s.bytes, err = v.compressedSize(s.from, until); err != nil {
				return err
			}
		}
		v.found.RelocatedBytes = max(v.found.RelocatedBytes, s.bytes)
		v.found.Unindexed += s.unindexed
		v.found.UnindexedKeyBytes += s.unindexedKeyBytes
	}
	return nil
}

// compressedSize returns the disk space that relocating the batches in [from, until) needs. It builds the copies,
// because small batches may compress many times worse than the producer's did.
func (v *survey) compressedSize(from, until uint64) (need int64, _ error) {
	whole := v.oldest
	defer func() { v.oldest = whole }()
	v.oldest.From.Sequence, v.oldest.To.Sequence = from, until
	v.batches = v.segment()
	for written := int64(0); ; {
		ev, err := v.collect()
		if err != nil || len(ev.Records)+len(ev.Replies) == 0 {
			return max(need, written), err
		}
		need = max(need, written+v.size) // each step asks for its uncompressed size
		copies, err := ev.Batches()
		if err != nil {
			return 0, err
		}
		for _, b := range copies {
			written += int64(b.Size())
		}
	}
}

// judgeRecords counts the live records of a batch, and reports whether it has any others.
func (v *survey) judgeRecords(b batch.Batch) (garbage bool, _ error) {
	live, err := v.liveTest(b)
	if err != nil {
		return false, err
	}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, err := metas.Next(&m); err != nil || !ok {
			return garbage, err
		}
		appended := metas.AppendTime()
		if v.lapsed(metas.Offset(), appended, m.TTL) || !live(&m, v.refine(metas.Origin(&m), b), metas.Offset(), appended, metas.IsExpiry(&m)) {
			garbage = true
			continue
		}
		if m.Null && v.needed == nil {
			v.found.Tombstones++
		} else {
			v.found.Records++
		}
		s := &v.segments[len(v.segments)-1]
		s.bytes += shard.RelocatedSize(&m)
		s.compressed = s.compressed || b.Compressed()
		if !b.IsCarried() {
			s.unindexed++
			s.unindexedKeyBytes += int64(len(m.Key))
		}
	}
}

// lapsed reports whether a queue's message has expired, and is of no use to a group. appended is its append time (us).
func (v *survey) lapsed(offset uint64, appended int64, ttl time.Duration) bool {
	return v.needed != nil && ttl > 0 && appended+ttl.Microseconds() <= v.oldest.AsOf && !v.needed.Held(offset)
}

// judgeControl reports whether a control batch has bytes from a client that the shard no longer needs.
func (v *survey) judgeControl(b batch.Batch) (garbage bool, _ error) {
	if v.needed == nil {
		if err := v.producers.Add(b); err != nil {
			return false, err
		}
	}
	if b.IsStaged() { // its transaction has copied the records or dropped them, or will do so
		return true, nil
	}
	entries, err := b.Entries()
	return slices.ContainsFunc(entries, func(e batch.Entry) bool { return v.isObsolete(e, b) }), err
}

func (v *survey) isObsolete(e batch.Entry, b batch.Batch) bool {
	switch e := e.(type) {
	case batch.Reply:
		return v.needed != nil && !v.needed.HasReply(e.Offset, b.Sequence())
	case batch.Attempt:
		return e.Error != "" && v.needed != nil && !v.needed.HasMessage(e.Offset)
	case batch.Dead:
		return e.Error != "" && v.needed != nil && !v.needed.HasMessage(e.Offset)
	case batch.Schedule, batch.Last:
		// The change may have replaced or removed an earlier value. A mere chance is not worth a periodic rewrite.
		return v.oldest.Requested && !b.IsCheckpoint()
	}
	return false
}
