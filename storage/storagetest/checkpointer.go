// SPDX-License-Identifier: Apache-2.0

package storagetest

import "margay.dev/wire/batch"

// Checkpointer stands in for a shard's state in a repair. Its checkpoint holds only the log's start.
type Checkpointer struct {
	Replayed []uint64 // sequences
	start    batch.LogStart
}

// Replay notes a batch.
func (c *Checkpointer) Replay(b batch.Batch) error {
	c.Replayed = append(c.Replayed, b.Sequence())
	entries, err := b.Entries()
	for _, e := range entries {
		if start, ok := e.(batch.LogStart); ok {
			c.start = start
		}
	}
	return err
}

// Checkpoint returns a checkpoint of one batch.
func (c *Checkpointer) Checkpoint(first batch.Assigned) []batch.Batch {
	batches := batch.BuildCheckpoint(c.start)
	batches[0].Assign(first)
	return batches
}
