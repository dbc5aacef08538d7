// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"maps"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// keptCommits bounds the commits that a partition remembers of each producer. A transaction that only a
// forgotten one would prove is named instead of completed.
const keptCommits = 256

// Partition is the end of a topic's shard. The zero value is an empty shard.
type Partition struct {
	End uint64 // the next offset

	lastAppend int64
	slots      map[uint64]batch.Slot // by producer; Staged is exact only in an open one
	commits    map[uint64][]uint64   // the numbers of each producer's latest commits
}

// Replay applies the next batch of the shard's newest segment. It does not keep b.
func (p *Partition) Replay(b batch.Batch) error {
	p.End, p.lastAppend = b.NextOffset(), b.AppendTime()
	if p.slots == nil {
		p.slots, p.commits = map[uint64]batch.Slot{}, map[uint64][]uint64{}
	}
	entries, err := b.Entries()
	for _, e := range entries {
		switch e := e.(type) {
		case batch.Slot:
			p.slots[e.Producer] = e
			if e.State == batch.SlotCommitted {
				commits := append(p.commits[e.Producer], e.Number)
				p.commits[e.Producer] = commits[max(0, len(commits)-keptCommits):]
			}
		case batch.Staged:
			p.stage(b.Sequence(), e.Batch)
		}
	}
	return err
}

// stage changes a slot as a broker's replay does.
func (p *Partition) stage(sequence uint64, b batch.Batch) {
	s, known := p.slots[b.ProducerID()]
	if !known || s.State != batch.SlotOpen {
		return
	}
	s.Staged = append(s.Staged, sequence)
	s.LastSequence = b.ProducerSequence()
	s.Records += uint64(b.Count())
	s.Bytes += uint64(b.Size())
	p.slots[s.Producer] = s
}

// commitPartition commits the open slots of committed transactions. The broker releases their batches.
func (p *planner) commitPartition(ref control.ShardRef, partition *Partition) {
	since := partition.lastAppend
	for _, s := range partition.slots {
		since = max(since, s.Since)
	}
	for _, producer := range slices.Sorted(maps.Keys(partition.slots)) {
		s := partition.slots[producer]
		if s.State != batch.SlotOpen || p.outcomes[transactionKey{producer, s.Number}] != batch.SlotCommitted {
			continue
		}
		since++ // it orders the releases, and one that has begun must stay first
		s.State, s.Since, s.Window = batch.SlotCommitted, since, nil
		p.appends[ref] = append(p.appends[ref], batch.BuildControl(s))
	}
}
