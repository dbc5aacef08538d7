// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"encoding/binary"
	"fmt"

	"margay.dev/wire/batch"
)

// A state note lets a replay skip the first batches of the newest segment. A core that has replayed them makes it
// with [Core.Note]. Another core that replays the note's checkpoint, calls [Core.RestoreNote] and replays the later
// batches must end up like one that has replayed the whole segment. The simulator compares the two field by field.
//
// So whatever [Core.Replay] derives must be in a checkpoint or in [noteExtra], and any setting that it depends on
// must be in [Config.NoteBasis].

// noteVersion must rise whenever a release derives or encodes the state differently. A note of another version
// is ignored.
const noteVersion = 2

// noteExtra is the state that a replay derives and no checkpoint holds. The groups' follows it.
type noteExtra struct {
	SegmentBytes    int64
	SegmentFirst    int64
	CheckpointBytes int64
	HasRecords      bool
	LastLossy       uint64
	ForgotAt        int64
	LatestRelease   int64
}

// NoteBasis names the settings on which a replay depends. A note may be used only by a core with the same basis.
// It is empty if the shard can use no note: a queue's replay also counts the size of every message.
func (cfg *Config) NoteBasis() string {
	if cfg.KeepUnsettled || cfg.Memory {
		return ""
	}
	filled := *cfg
	filled.setDefaults()
	return fmt.Sprintf("%d cache=%t dedup=%d shared=%t", noteVersion, cfg.KeepNewest, filled.DedupWindow.Microseconds(), cfg.SharedIDs)
}

// Announces reports whether a batch announces something that the next one completes. A note must not end with it.
func (c *Core) Announces(b batch.Batch) bool {
	if !b.IsControl() || b.IsCheckpoint() || b.IsStaged() || b.Count() != 1 { // an announcement is a batch of its own
		return false
	}
	entries, err := readEntries(b)
	if err != nil {
		return false // its replay fails
	}
	switch e := entries[0].(type) {
	case batch.Calls, batch.Dropped, batch.ExternalProducer, batch.KafkaProducer:
		return true
	case batch.KeptProducer:
		return e.Status == batch.KeptAnnounced
	}
	return false
}

// NeedsRecords reports whether [Core.Replay] would read more of the next batch than its header.
func (c *Core) NeedsRecords(header batch.Batch) bool {
	_, mayBeLastWill := c.lasts.get(header.ProducerID())
	_, isTick := c.schedules.byID[header.ProducerID()]
	hasExtras := header.HasIDs() || header.HasLosers() || header.HasSettlement()
	areCalls := len(c.queue.announced.Rows) > 0
	return !header.HasOffsets() || hasExtras || mayBeLastWill || isTick || areCalls || c.cfg.KeepUnsettled
}

// Note returns the state of a core that has done nothing but replay. The last batch must be no announcement.
func (c *Core) Note() (checkpoint []batch.Batch, extra []byte) {
	seq := c.log
	seq.fork.due = false // only a leader decides on a fork
	entries := seq.checkpointEntries()
	if c.dedups.texts != nil { // a checkpoint of format version 9 has no sums
		entries = append(entries, c.dedups.sumEntries()...)
	}
	// A crash may have kept one of these without its batch. It stays in force until the next of its kind.
	if e := c.producers.announced; e.ID != 0 {
		entries = append(entries, e)
	}
	if id := c.externals.announced; id != 0 {
		entries = append(entries, batch.ExternalProducer{ID: id})
	}
	if e := c.kept.announced; e.ID != 0 {
		entries = append(entries, e)
	}
	checkpoint = batch.BuildCheckpoint(entries...)
	for _, b := range checkpoint {
		// Each part stands for the last batch, so that its replay leaves the log's end where that batch did.
		b.Assign(batch.Assigned{Sequence: seq.length - 1, BaseOffset: seq.nextOffset, Generation: seq.gens.last(), AppendTime: seq.lastAppend})
	}
	s := seq.segment
	extra, _ = binary.Append(nil, binary.LittleEndian, noteExtra{ // it has a fixed size
		SegmentBytes: s.bytes, SegmentFirst: s.first, CheckpointBytes: s.checkpoint, HasRecords: s.records,
		LastLossy: seq.lastLossy, ForgotAt: c.externals.forgotAt, LatestRelease: c.slots.releases.latest,
	})
	return checkpoint, c.queue.groups.AppendNote(extra)
}

// RestoreNote applies the extra bytes of [Core.Note]. It must follow the replay of the note's checkpoint.
func (c *Core) RestoreNote(extra []byte) error {
	var x noteExtra
	n, err := binary.Decode(extra, binary.LittleEndian, &x)
	if err != nil {
		return fmt.Errorf("restore the shard's state: %w", err)
	}
	c.log.segment = segmentStats{bytes: x.SegmentBytes, first: x.SegmentFirst, checkpoint: x.CheckpointBytes, records: x.HasRecords}
	c.log.lastLossy = x.LastLossy
	c.externals.forgotAt = x.ForgotAt
	c.slots.releases.latest = x.LatestRelease
	c.queue.groups.At(c.log.length-1, c.log.lastAppend) // the checkpoint has replaced the groups that knew it
	return c.queue.groups.RestoreNote(extra[n:])
}
