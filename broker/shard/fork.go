// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/batch"

// fork is the generation from which a shard's records may reuse offsets that consumers have seen with
// other records. The dedup id of such a record includes its generation, and that of an older one does not.
//
// No leader can tell a restart from a return to a snapshot, so each one but the first assumes a loss. A shard
// has at most one fork, because generations and append times tell the histories of all later losses apart.
// These rules give a record the same id in every delivery:
//
//   - A stored fork never changes.
//   - A new fork is the leader's own generation, and is decided before any consumer joins.
//   - It is stored in every opening batch and checkpoint from then on, so no log has a record of its
//     generation without it. A loss that removes it causes a new one.
type fork struct {
	stored uint64 // from the replay; 0 if the log has none
	due    bool   // this generation may follow a loss
}

// forkGeneration returns the generation of the shard's fork, or 0. A single-copy shard may have yet to store it.
func (seq *sequencer) forkGeneration() uint64 {
	// A log in memory has no groups, and so no dedup ids.
	if seq.fork.stored == 0 && seq.fork.due && !seq.cfg.Memory {
		return seq.cfg.Generation
	}
	return seq.fork.stored
}

// forkProducer is the id under which a fork is stored, as a producer that never becomes idle.
const forkProducer = 0xffffffff_666f726b

// forkEntries returns the entry of the shard's fork, if it has one.
func (seq *sequencer) forkEntries() []batch.Entry {
	generation := seq.forkGeneration()
	if generation == 0 {
		return nil
	}
	return []batch.Entry{batch.Producer{
		ID: forkProducer, LastSequence: generation, LastAppend: placementTime,
		Window: []batch.Stored{{Sequence: generation, AppendTime: placementTime}},
	}}
}

// replay applies a producer's entry if that stands for a fork, and reports whether it does.
func (f *fork) replay(e batch.Producer) bool {
	if e.ID != forkProducer || len(e.Window) != 1 || e.Window[0].AppendTime != placementTime {
		return false
	}
	f.stored = e.Window[0].Sequence
	return true
}
