// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/group"
	"margay.dev/storage"
	"margay.dev/wire/batch"
)

// deletedByRepairs returns the offsets that repairs have deleted from a log.
func deletedByRepairs(l storage.Log) (deleted []group.Span) {
	if d, ok := l.(*storage.Disk); ok {
		for _, g := range d.Gaps() {
			deleted = append(deleted, group.Span{From: g.FromOffset, To: g.ToOffset})
		}
	}
	return deleted
}

// admitGaps decides about the gaps that a repair has left in a log that has just opened. Those of a
// shard's only copy become its history, which later copies follow. Any other copy is damaged, because
// it may have confirmed the deleted batches.
func (l *replicaLog) admitGaps(disk *storage.Disk) error {
	gap, found := storage.UnsharedGap(disk.Gaps(), disk.State().StartSequence)
	switch {
	case !found:
		return nil
	case l.alone:
		return disk.ShareGaps()
	}
	return &storage.CorruptError{File: l.opts.Dir, Sequence: gap.FromSequence, Reason: "a repair left a gap in this replica"}
}

// PastGap implements [replica.Gaps].
func (l *replicaLog) PastGap(sequence uint64) uint64 {
	if disk, ok := l.disk.(*storage.Disk); ok {
		return disk.PastGap(sequence)
	}
	return sequence
}

// appendCopied appends a leader's batches to a log in the given state. They may follow a gap.
func appendCopied(log storage.Log, state storage.State, batches []batch.Batch) error {
	disk, onDisk := log.(*storage.Disk)
	if onDisk && (state.NeedsCheckpoint || batches[0].Sequence() > state.Length) {
		return disk.AppendAfterGap(batches...)
	}
	return log.Append(batches...)
}
