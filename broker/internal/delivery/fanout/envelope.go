// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"sync"
	"weak"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Envelope is a committed record batch, encoded once as a frame for all subscribers that select the
// whole batch. If the batch contains a settlement, which subscribers must not see, they all get a
// slice instead.
type Envelope struct {
	Frame []byte
	Batch batch.Batch // points into Frame
	Shard uint32
	Mark  uint64 // high-water mark, for the frames of slices

	// expires is when the first of its live records expires, in Unix microseconds, or zero.
	expires int64

	mu sync.Mutex
	// slicer is shared by goroutines that slice the envelope at about the same time. The pointer is
	// weak because a slicer can be many times the size of the envelope, and a queued envelope must
	// not keep it alive.
	slicer weak.Pointer[batch.Slicer]
}

// slice encodes the given records as a delivery frame. The shared slicer makes the cost
// proportional to the selected records. Reading the whole batch for each of thousands of selections
// would be quadratic.
func (e *Envelope) slice(keep []int) ([]byte, error) {
	e.mu.Lock()
	s := e.slicer.Value()
	if s == nil {
		var err error
		if s, err = batch.NewSlicer(e.Batch); err != nil {
			e.mu.Unlock()
			return nil, err
		}
		e.slicer = weak.Make(s)
	}
	e.mu.Unlock()
	cut, err := s.Slice(keep)
	if err != nil {
		return nil, err
	}
	return sliceFrame(e.Shard, e.Mark, cut), nil
}

// cut is the slice of an envelope that one group selects. The first subscriber that needs it
// encodes it, so the publisher does not wait. The group's queues share the bytes.
type cut struct {
	keep []int
	once sync.Once
	data []byte
	err  error
}

// item is a queue element: a whole or sliced envelope, and the range dropped before it.
type item struct {
	envelope *Envelope
	cut      *cut // nil for the whole envelope
	lost     Range
}

// Range is the half-open range of offsets [From, To).
type Range struct{ From, To uint64 }

// Empty reports whether the range contains no offsets.
func (r Range) Empty() bool { return r.From == r.To }

// with returns the smallest range that covers r and o.
func (r Range) with(o Range) Range {
	switch {
	case r.Empty():
		return o
	case o.Empty():
		return r
	}
	return Range{min(r.From, o.From), max(r.To, o.To)}
}

func (i *item) records() int {
	if i.cut != nil {
		return len(i.cut.keep)
	}
	return i.envelope.Batch.Count()
}

// size returns the bytes that the item counts against its queue's limit. A slice may not be encoded
// yet, so it counts its proportional share of the frame.
func (i *item) size() int {
	n := len(i.envelope.Frame)
	if i.cut != nil {
		n = n/i.envelope.Batch.Count()*len(i.cut.keep) + batch.SliceHeaderSize
	}
	return n
}

func (i *item) offsets() Range {
	return Range{i.envelope.Batch.BaseOffset(), i.envelope.Batch.NextOffset()}
}

// frame returns the bytes to send to the subscriber.
func (i *item) frame() ([]byte, error) {
	if i.cut == nil {
		return i.envelope.Frame, nil
	}
	c := i.cut
	c.once.Do(func() { c.data, c.err = i.envelope.slice(c.keep) })
	return c.data, c.err
}

// SliceFrame encodes the records of b at the indexes in keep as a delivery frame.
func SliceFrame(shard uint32, mark uint64, b batch.Batch, keep []int) ([]byte, error) {
	s, err := batch.BuildSlice(b, keep)
	if err != nil {
		return nil, err
	}
	return sliceFrame(shard, mark, s), nil
}

func sliceFrame(shard uint32, mark uint64, s batch.Slice) []byte {
	return wire.AppendFrame(nil, 0, &wire.DeliverSlice{Shard: shard, Mark: mark, Slices: s})
}
