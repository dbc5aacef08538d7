// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"sync"

	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/wire/batch"
)

// examineRecords is how many records a filter examines in one step. That takes about one slice of the
// history pool.
const examineRecords = 2048

// chunks pools the buffers for history reads, which would otherwise dominate a broker's allocations.
var chunks = sync.Pool{New: func() any { return &chunk{buf: new([readChunk]byte)} }}

// chunk is one read of the log. All work on its records precedes the first write, because a write gives
// up the permit of the history pool.
type chunk struct {
	buf      *[readChunk]byte
	examined []byte         // the batches to deliver; any after them are read again
	partial  []partialBatch // those that are neither skipped nor sent whole, in order
	mark     uint64         // the shard's ceiling, for the frames
	joined   []byte         // see [run]
}

type partialBatch struct {
	sequence uint64
	selected
}

// selected is the part of a batch that a subscriber receives.
type selected struct {
	records int
	frame   []byte // nil if there are no records, or the batch cannot be decompressed
}

func (c *chunk) recycle() {
	clear(c.partial)
	c.examined, c.partial = nil, c.partial[:0]
	c.joined = c.joined[:0]
	if cap(c.joined) > 2*readChunk { // one batch may be far larger
		c.joined = nil
	}
	chunks.Put(c)
}

// examine selects the subscriber's records from the stored batches, or from as many as one step allows.
func (s *Subscription) examine(p *part, c *chunk, stored []byte) {
	c.mark = p.shard.View().Ceiling
	now := p.shard.Now()
	var size, records, framed int
	for b := range logread.Batches(stored) {
		if records >= examineRecords || framed >= readChunk { // slices of compressed batches may be large
			break
		}
		size += len(b)
		if p.skips(b) {
			continue
		}
		keep, all := s.sel.Select(b, now, s.keep[:0])
		s.keep = keep
		if s.sel != nil || !all {
			records += b.Count()
		}
		if !all {
			x := p.slice(c.mark, b, keep)
			framed += len(x.frame)
			c.partial = append(c.partial, partialBatch{b.Sequence(), x})
		}
	}
	c.examined = stored[:size]
	s.CountHistory(size)
	p.readBytes = 0
	if records > 0 { // so that little is read twice
		p.readBytes = int(min(int64(size)*examineRecords/int64(records), readChunk))
	}
}

// skips reports whether a stored batch has nothing for the part. That includes control batches, and
// relocated records, which a reader gets at their original offsets.
func (p *part) skips(b batch.Batch) bool {
	return !b.HasOffsets() || b.NextOffset() <= p.next || b.AppendTime() < p.after
}

// slice encodes the records of b that have the indexes in keep.
func (p *part) slice(mark uint64, b batch.Batch, keep []int) selected {
	if len(keep) == 0 {
		return selected{}
	}
	frame, err := fanout.SliceFrame(p.id, mark, b, keep)
	if err != nil {
		frame = nil
	}
	return selected{len(keep), frame}
}
