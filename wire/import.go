// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// Import appends a batch at the offsets that its records have in another log. The response is [Published].
// It requires a log that is being imported.
//
// If the shard does not end at End, it stores nothing. The error is then a conflict with the detail latest.
// That makes a retry safe without a producer.
type Import struct {
	Log   batch.LogID
	Shard uint32
	// End is the offset after the shard's last one, including batches that are not committed.
	End uint64
	// First is the offset of the batch's first record, from End to [batch.MaxSkipEnd]. The shard skips the
	// offsets between End and First.
	First uint64
	// TimeoutMs is as in [Publish].
	TimeoutMs uint32
	// Batch takes the rest of the body, and has no producer. If it is empty, the shard only skips. Parse
	// neither copies nor checks it.
	Batch batch.Batch
}

// ImportHead is the size of the body before the batch.
const ImportHead = 16 + 4 + 8 + 8 + 4

// Type returns TypeImport.
func (*Import) Type() Type { return TypeImport }

// Size returns the size of the body.
func (f *Import) Size() int { return ImportHead + len(f.Batch) }

// Append appends the body.
func (f *Import) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Batch...) }

// AppendHead is like [Publish.AppendHead].
func (f *Import) AppendHead(dst []byte, corr uint64) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeImport, Size: uint32(f.Size()), Corr: corr}))
}

func (f *Import) appendFields(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.End)
	dst = binary.LittleEndian.AppendUint64(dst, f.First)
	return binary.LittleEndian.AppendUint32(dst, f.TimeoutMs)
}

// Parse reads the body. Batch aliases it.
func (f *Import) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeImport}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.End = c.u64()
	f.First = c.within(c.u64(), f.End, batch.MaxSkipEnd)
	f.TimeoutMs = c.u32()
	f.Batch = c.take(c.left()) // unlike that of a Publish, it may be empty
	return c.done()
}
