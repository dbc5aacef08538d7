// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"margay.dev/broker/group"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// DeletedOffsets returns the offsets that repairs have deleted from a log.
func DeletedOffsets(l storage.Log) (deleted []group.Span) {
	if d, ok := l.(*storage.Disk); ok {
		for _, g := range d.Gaps() {
			deleted = append(deleted, group.Span{From: g.FromOffset, To: g.ToOffset})
		}
	}
	return deleted
}

// AdmitGaps decides about the gaps that a repair has left in a log that has just opened. Those of a
// shard's only copy become its history, which later copies follow. Any other copy is damaged, because
// it may have confirmed the deleted batches.
func AdmitGaps(disk *storage.Disk, dir string, onlyCopy bool) error {
	gap, found := storage.UnsharedGap(disk.Gaps(), disk.State().StartSequence)
	switch {
	case !found:
		return nil
	case onlyCopy:
		return disk.ShareGaps()
	}
	return &storage.CorruptError{File: dir, Sequence: gap.FromSequence, Reason: "a repair left a gap in this replica"}
}

// AppendCopied appends a leader's batches to a log in the given state. They may follow a gap.
func AppendCopied(log storage.Log, state storage.State, batches []batch.Batch) error {
	disk, onDisk := log.(*storage.Disk)
	if onDisk && (state.NeedsCheckpoint || batches[0].Sequence() > state.Length) {
		return disk.AppendAfterGap(batches...)
	}
	return log.Append(batches...)
}
