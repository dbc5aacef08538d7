// SPDX-License-Identifier: Apache-2.0

package batch

// SliceReader iterates over the records of a slice. A record's Key and Value alias the slice. Its
// Headers slice is reused by the next call of [SliceReader.Next].
type SliceReader struct {
	r Reader
}

// Records returns an iterator over the slice's records.
func (s Slice) Records() *SliceReader {
	r := &SliceReader{}
	r.Reset(s)
	return r
}

// Reset switches the reader to s, which may be nil, and keeps its buffers.
func (r *SliceReader) Reset(s Slice) {
	r.r.Reset(nil)
	r.r.opened = true // a slice is never compressed
	if len(s) == 0 {
		return
	}
	r.r.body = cursor{b: s.body()}
	r.r.metas.resetSlice(s)
}

// Offset returns the current record's offset in the log.
func (r *SliceReader) Offset() uint64 { return r.r.Offset() }

// Next fills rec with the next record. It returns false at the end.
func (r *SliceReader) Next(rec *Record) (bool, error) { return r.r.Next(rec) }

// Metas returns an iterator over the metas of the slice's records.
func (s Slice) Metas() *Metas {
	m := &Metas{}
	m.resetSlice(s)
	return m
}

func (m *Metas) resetSlice(s Slice) {
	*m = Metas{
		c: cursor{b: s.meta()}, first: s.FirstTimestamp(), base: s.BaseOffset(), plain: len(s.body()), left: s.Count(),
		index: -1, start: SliceHeaderSize, span: s.span(), generation: s.Generation(), time: s.AppendTime(), expired: s.IsExpired(),
	}
}
