// SPDX-License-Identifier: Apache-2.0

package compaction

import (
	"errors"
	"slices"

	"margay.dev/broker/internal/historypool"
	"margay.dev/broker/internal/shardlog"
	"margay.dev/broker/internal/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// survey is a search for the last garbage of a log. It judges each record as a compaction would, and changes nothing.
type survey struct {
	*compaction
	found shard.Garbage

	liveBytes, unindexed int64 // like the fields of found, for all batches so far
	dirty                bool  // the current segment has garbage
}

// StartSurvey starts reading a range of the log, and posts [shard.Surveyed] at the end. Only the shard's loop
// may call it.
func StartSurvey(s Shard, whole shard.ReclaimHead) {
	whole.Bytes = compactRead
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
		if b.IsCheckpointStart() {
			v.dirty = false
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
			v.found.End, v.dirty = b.Sequence()+1, true
		}
		if v.dirty { // a segment is compacted as a whole
			v.found.RelocatedBytes, v.found.Unindexed = v.liveBytes, v.unindexed
		}
	}
	return it.Err()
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
		if v.expired(appended, m.TTL) || !live(&m, v.refine(metas.Origin(&m), b), metas.Offset(), appended, metas.IsExpiry(&m)) {
			garbage = true
			continue
		}
		if m.Null && v.needed == nil {
			v.found.Tombstones++
		} else {
			v.found.Records++
		}
		v.liveBytes += shard.RelocatedSize(&m)
		if !b.IsCarried() {
			v.unindexed++
		}
	}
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
