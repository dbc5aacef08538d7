// SPDX-License-Identifier: Apache-2.0

package storagetest

import (
	"fmt"

	"margay.dev/wire/batch"
)

// Writer builds batches and assigns consecutive positions to them, as a shard's leader does.
type Writer struct {
	Sequence   uint64
	Offset     uint64
	Generation uint64
	Time       int64  // append time of the next batch, Unix microseconds; each batch takes one
	Flushed    uint64 // flushed length to record in the next batches
}

// NewWriter returns the writer of a new log.
func NewWriter() *Writer { return &Writer{Generation: 1, Time: 1_700_000_000_000_000} }

// Assign assigns a batch that was built elsewhere.
func (w *Writer) Assign(b batch.Batch) batch.Batch {
	b.Assign(batch.Assigned{
		Sequence: w.Sequence, BaseOffset: w.Offset, Generation: w.Generation, AppendTime: w.Time,
		Flushed: min(w.Flushed, w.Sequence),
	})
	w.Sequence, w.Offset, w.Time = w.Sequence+1, b.NextOffset(), w.Time+1
	return b
}

// Records returns a batch with a record for each value.
func (w *Writer) Records(values ...[]byte) batch.Batch {
	b := batch.NewBuilder(batch.Limits{})
	for _, v := range values {
		if err := b.Add(batch.Record{Value: v, Timestamp: w.Time}); err != nil {
			panic(fmt.Sprintf("build test batch: %v", err)) // a test that asks for more than a batch can hold
		}
	}
	out, err := b.Build(0, 0, batch.None)
	if err != nil {
		panic(fmt.Sprintf("build test batch: %v", err))
	}
	return w.Assign(out)
}

// Record returns a batch of one record that names its offset and has size bytes.
func (w *Writer) Record(size int) batch.Batch { return w.Records(Value(w.Offset, size)) }

// Value returns the value that Record gives the record at an offset: its number, then bytes that differ from offset to
// offset.
func Value(offset uint64, size int) []byte {
	v := fmt.Appendf(make([]byte, 0, size+24), "record %d ", offset)
	for i := uint64(0); len(v) < size; i++ {
		x := (offset*1_000_003 + i) * 0x9e3779b97f4a7c15
		v = append(v, byte(x>>56))
	}
	return v[:size]
}

// Control returns a control batch.
func (w *Writer) Control() batch.Batch {
	return w.Assign(batch.BuildControl(batch.LogStart{Sequence: w.Sequence, Offset: w.Offset}))
}

// Carried returns a batch of count relocated records of size bytes, which keep older offsets.
func (w *Writer) Carried(count, size int) batch.Batch {
	records := make([]batch.Carried, count)
	for i := range records {
		old := w.Offset * uint64(i) / uint64(count)
		records[i] = batch.Carried{
			Key: fmt.Append(nil, old), Value: Value(old, size), Timestamp: w.Time, Offset: old, AppendTime: w.Time - 1,
		}
	}
	b, err := batch.BuildCarried(records, batch.None)
	if err != nil {
		panic(fmt.Sprintf("build test batch: %v", err))
	}
	return w.Assign(b)
}

// Expired returns a batch of count tombstones for expired keys.
func (w *Writer) Expired(count int) batch.Batch {
	keys := make([][]byte, count)
	for i := range keys {
		keys[i] = fmt.Append(nil, i)
	}
	return w.Assign(batch.BuildExpired(keys, w.Time))
}

// Checkpoint returns a checkpoint with the given number of parts, each padded to about size bytes.
func (w *Writer) Checkpoint(parts, size int) []batch.Batch {
	out := make([]batch.Batch, parts)
	for i := range out {
		filler := batch.Generations{Table: make([]batch.GenerationStart, size/3)}
		out[i] = w.Assign(batch.BuildControl(batch.CheckpointPart{Index: uint32(i), Total: uint32(parts)}, filler))
	}
	return out
}

// Back rewinds the writer to before b, as a leader does after a refused append.
func (w *Writer) Back(b batch.Batch) { w.Sequence, w.Offset = b.Sequence(), b.BaseOffset() }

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
