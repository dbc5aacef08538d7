// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"slices"
	"sync"
)

// Slicer builds slices of one batch. It scans the batch once, so each slice costs time in
// proportion to its own size, not the batch's. It is safe for concurrent use.
type Slicer struct {
	b      Batch
	places []place // one per record, plus one for the end
	plain  func() ([]byte, error)
}

// place is where a record's meta and its part of the plain body begin.
type place struct{ meta, body uint32 }

// NewSlicer returns a slicer for b, which must not change afterwards. It fails if b has no offsets.
func NewSlicer(b Batch) (*Slicer, error) {
	if !b.HasOffsets() {
		return nil, fault(opBuildSlice, posCount, ErrCount)
	}
	var (
		metas Metas
		m     Meta
	)
	metas.reset(b)
	s := &Slicer{b: b, places: make([]place, 0, b.Count()+1), plain: sync.OnceValues(b.plainBody)}
	here := func() place { return place{uint32(metas.c.pos), uint32(b.PlainSize() - metas.plain)} }
	for s.places = append(s.places, here()); metas.left > 0; s.places = append(s.places, here()) {
		if metas.step(&m); metas.c.err != nil {
			return nil, fault(opBuildSlice, HeaderSize+metas.c.at, metas.c.err)
		}
	}
	return s, nil
}

// Slice copies the records at the indexes in keep, which must ascend, into a new slice that the
// caller owns. A compressed body is decompressed on first use, into at most its declared size. Its
// content is not validated, so errors in it appear when the slice is read, as with the batch.
func (s *Slicer) Slice(keep []int) (Slice, error) {
	return s.cut(nil, &picks{indexes: keep, n: len(keep)})
}

// AppendOffsets appends to dst a slice of the records at the given offsets, which must ascend. It
// does not allocate for the slice if dst has enough capacity.
func (s *Slicer) AppendOffsets(dst []byte, offsets []uint64) ([]byte, error) {
	return s.cut(dst, &picks{offsets: offsets, base: s.b.BaseOffset(), n: len(offsets)})
}

// picks are indexes of records: a list of them, or a list of offsets.
type picks struct {
	indexes []int
	offsets []uint64
	base    uint64
	n       int
}

// at returns the record index of the i-th pick, or -1 for an offset that is out of range.
func (p *picks) at(i int) int {
	switch {
	case p.indexes != nil:
		return p.indexes[i]
	case p.offsets[i]-p.base > maxDecodeCount: // below the base, too: the difference wraps
		return -1
	}
	return int(p.offsets[i] - p.base)
}

// measure returns the meta and body sizes of the picked records. It fails if they do not ascend or
// are not in the batch.
func (s *Slicer) measure(p *picks) (meta, body int, err error) {
	if p.n == 0 {
		return 0, 0, fault(opBuildSlice, posCount, ErrCount)
	}
	last := -1
	for n := range p.n {
		i := p.at(n)
		if i <= last || i >= len(s.places)-1 {
			return 0, 0, fault(opBuildSlice, posCount, ErrSlice)
		}
		last = i
		at, end := s.places[i], s.places[i+1]
		meta += uvarintSize(uint64(i)) + int(end.meta-at.meta)
		body += int(end.body - at.body)
	}
	return meta, body, nil
}

func (s *Slicer) cut(dst []byte, p *picks) ([]byte, error) {
	meta, body, err := s.measure(p)
	if err != nil {
		return dst, err
	}
	var from []byte
	if body > 0 {
		if from, err = s.plain(); err != nil {
			return dst, err
		}
	}
	start := len(dst)
	dst = slices.Grow(dst, SliceHeaderSize+meta+body)[:start+SliceHeaderSize]
	metas := s.b.meta()
	for n := range p.n {
		i := p.at(n)
		dst = append(appendUvarint(dst, uint64(i)), metas[s.places[i].meta:s.places[i+1].meta]...)
	}
	for n := 0; n < p.n && body > 0; { // copy adjacent records together
		first := p.at(n)
		end := first
		for ; n < p.n && p.at(n) == end; n++ {
			end++
		}
		dst = append(dst, from[s.places[first].body:s.places[end].body]...)
	}
	Slice(dst[start:]).seal(sealing{
		attributes: s.b.Attributes() & AttrExpired, count: p.n, metaSize: meta, sequence: s.b.Sequence(), base: s.b.BaseOffset(),
		next: s.b.NextOffset(), generation: s.b.Generation(), appendTime: s.b.AppendTime(), firstTime: s.b.FirstTimestamp(),
	})
	return dst, nil
}

// BuildSlice returns a slice of the records of b at the indexes in keep. To build several slices of
// one batch, use a [Slicer].
func BuildSlice(b Batch, keep []int) (Slice, error) {
	s, err := NewSlicer(b)
	if err != nil {
		return nil, err
	}
	return s.Slice(keep)
}
