// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"bytes"
	"sync"

	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	readAhead  = 64 << 10 // read size during sequential access
	placeBytes = 8        // slicer memory per record
	sliceBytes = 192      // memory of a relocated record's slice, without its payload
)

// Shared is a committed batch that is read once for all consumers of its records.
type Shared struct {
	batch.Batch
	once   sync.Once
	slicer *batch.Slicer
	slices map[uint64]batch.Slice // the records of a compressed batch of relocated records, by offset
	err    error
}

// AppendOffsets appends to dst a slice of the records at the given ascending offsets. The first
// call indexes the batch.
func (x *Shared) AppendOffsets(dst []byte, offsets []uint64) ([]byte, error) {
	x.once.Do(func() { x.slicer, x.err = batch.NewSlicer(x.Batch) })
	if x.err != nil {
		return nil, x.err
	}
	return x.slicer.AppendOffsets(dst, offsets)
}

// SliceRelocated is like [batch.SliceCarried]. The slice must not be modified. A compressed batch is decompressed
// once, and not for each of its messages.
func (x *Shared) SliceRelocated(offset uint64) (s batch.Slice, found bool, err error) {
	if !x.Compressed() {
		return batch.SliceCarried(x.Batch, offset)
	}
	x.once.Do(func() { x.slices, x.err = sliceAll(x.Batch) })
	s, found = x.slices[offset]
	return s, found, x.err
}

func sliceAll(b batch.Batch) (map[uint64]batch.Slice, error) {
	all := make(map[uint64]batch.Slice, b.Count())
	var rec batch.Record
	for records := b.Records(); ; {
		ok, err := records.Next(&rec)
		if err != nil || !ok {
			return all, err
		}
		if all[records.Offset()], err = records.AppendSlice(nil, &rec); err != nil {
			return nil, err
		}
	}
}

// holds returns the most memory that the batch can use, including its decompressed form.
func (x *Shared) holds() int {
	n := len(x.Batch) + placeBytes*x.Count()
	if x.Compressed() {
		n += x.PlainSize()
	}
	if x.Compressed() && x.IsCarried() { // the slices repeat the keys
		n += len(x.Batch) + sliceBytes*x.Count()
	}
	return n
}

// shared caches the batches that consumer groups are delivering, for all shards.
type shared struct{ recent hot.Recent[Shared] }

type sharedKey struct{ opening, sequence uint64 }

func (c *shared) get(key sharedKey) *Shared { return c.recent.Get(key.opening, key.sequence) }

// put caches a batch. If it is cached already, put returns the existing entry.
func (c *shared) put(key sharedKey, b batch.Batch) *Shared {
	x := &Shared{Batch: b}
	return c.recent.Put(key.opening, key.sequence, x, x.holds())
}

// SharedBatch returns the batch at seq, which must be committed. The batch must not be modified. If
// it was deleted, the error is [storage.ErrDropped]. Sequential calls read ahead.
func (s *Shard) SharedBatch(seq uint64) (*Shared, error) {
	c := s.shared
	if x := c.get(sharedKey{s.log.Opening, seq}); x != nil {
		return x, nil
	}
	ahead := s.ahead.Load() == seq
	if !ahead {
		b, err := s.Batch(nil, seq)
		if err != nil {
			return nil, err
		}
		s.ahead.Store(seq + 1)
		return c.put(sharedKey{s.log.Opening, seq}, trimCapacity(b)), nil
	}
	if s.log.Load() == nil {
		return nil, storage.ErrDropped
	}
	chunk, err := s.log.Read(nil, seq, max(seq+1, s.hub.Sequence()), readAhead)
	if err != nil {
		return nil, shardlog.Dropped(s.log.Check(err))
	}
	if len(chunk) == 0 {
		return nil, storage.ErrDropped
	}
	first, next := c.putChunk(s.log.Opening, seq, trimCapacity(chunk))
	s.ahead.Store(next)
	return first, nil
}

// KeptBatch is like [Shard.SharedBatch], but returns nil if the batch is not cached.
func (s *Shard) KeptBatch(seq uint64) *Shared { return s.shared.get(sharedKey{s.log.Opening, seq}) }

// trimCapacity copies b if it has much spare capacity, so that a small batch does not pin a large buffer.
func trimCapacity[B ~[]byte](b B) B {
	if cap(b)-len(b) > len(b)/4 {
		return bytes.Clone(b)
	}
	return b
}

// OnEnd calls f once when the shard closes, or immediately if it has. f must not block. Calling
// forget is optional.
func (s *Shard) OnEnd(f func(why *code.Error)) (forget func()) {
	return s.hub.OnEnd(func(err error) { f(code.From(err)) })
}

// putChunk caches consecutive batches. It returns the first, and the sequence after the last.
func (c *shared) putChunk(opening, seq uint64, chunk []byte) (first *Shared, next uint64) {
	for b := range logread.Batches(chunk) {
		x := c.put(sharedKey{opening, seq}, b)
		if first == nil {
			first = x
		}
		seq++
	}
	return first, seq
}
