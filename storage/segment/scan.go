// SPDX-License-Identifier: Apache-2.0

package segment

import (
	"bytes"
	"errors"
	"io"

	"margay.dev/wire/batch"
)

// Scan is the result of reading a whole segment. Package recovery interprets it.
type Scan struct {
	Size      int64
	Header    Header
	HeaderErr error // set if the header is invalid; the batches are still scanned

	// These fields describe the run: the consecutive intact batches at the start of the segment.
	Summary       Summary // Size is the position after the run
	Cursor        Cursor  // at the end of the run
	Batches       int
	Checkpoint    uint64 // sequence after the checkpoint that the segment opens with; 0 when it is not complete
	CheckpointEnd int64  // position after it
	Flushed       uint64 // the highest flushed length recorded in the run
	Sparse        Sparse

	Unwritten int64   // number of zeros between the run and the end of the file
	Damage    *Damage // nil if the run is followed by nothing but zeros
	Beyond    Beyond  // intact batches after the damage
}

// Damage is where a run ends early.
type Damage struct {
	Position int64
	Sequence uint64 // expected sequence at Position
	Offset   uint64 // expected base offset at Position
	Err      error  // ErrNewer if the batch is intact but in an unknown format
}

// Beyond summarizes the intact batches after damage, which are found by their magic bytes.
type Beyond struct {
	Batches     int
	Data        int    // those that are not part of a checkpoint
	Flushed     uint64 // the highest flushed length that they record
	First       uint64 // sequence of the first
	FirstOffset uint64
	Position    int64  // position of the first
	Next        uint64 // sequence after the last
	Offset      uint64 // next offset after the last
}

// Options of a scan.
type Options struct {
	Base uint64 // sequence of the first batch, which is in the file's name
	// From, when set, is the scan of the segment's first batches, which must be intact. They are not read or
	// visited again.
	From *Scan
	// Stop, if not 0, ends the scan before the batch with this sequence.
	Stop uint64
	// Visit, when set, gets every batch of the run and its position. The bytes are valid during the call.
	Visit func(b batch.Batch, pos int64) error
	// Known, when set, may return the header of the batch at a position. That batch counts as intact and is not
	// read, and Visit gets only its header.
	Known func(pos int64) batch.Batch
	// Beyond is like Visit, for intact batches after damage.
	Beyond func(b batch.Batch, pos int64) error
}

// windowSize is how much a scan reads at a time.
const windowSize = 256 << 10

// Read scans the first size bytes of r. It returns I/O errors and errors from the callbacks. Damage
// is reported in the Scan.
func Read(r io.ReaderAt, size int64, o Options) (Scan, error) {
	s := scanner{w: NewWindow(r, size, windowSize), o: o}
	if o.From != nil {
		s.out = *o.From
	} else if err := s.header(size); err != nil {
		return Scan{}, err
	}
	s.out.Size = size
	if err := s.run(); err != nil {
		return Scan{}, err
	}
	if s.out.Damage != nil {
		if err := s.beyond(); err != nil {
			return Scan{}, err
		}
		if y := s.out.Beyond; s.out.Batches == 0 && y.Batches > 0 && y.First == s.out.Damage.Sequence+1 {
			s.out.Damage.Offset = y.FirstOffset // the first batch is a control batch, which uses no offset
		}
	}
	return s.out, nil
}

type scanner struct {
	w   *Window
	o   Options
	out Scan
}

func (s *scanner) header(size int64) error {
	s.out.Cursor = Cursor{Sequence: s.o.Base, Fresh: true}
	s.out.Summary = Summary{Base: s.o.Base, Next: s.o.Base, Size: min(size, HeaderSize)}
	b, err := s.w.Bytes(0, HeaderSize)
	if err != nil {
		return err
	}
	s.out.Header, s.out.HeaderErr = ParseHeader(b)
	return nil
}

func (s *scanner) run() error {
	for pos := s.out.Summary.Size; pos < s.out.Size; {
		if s.o.Stop != 0 && s.out.Cursor.Sequence >= s.o.Stop {
			return nil
		}
		b, fault, err := s.next(pos)
		if err != nil {
			return err
		}
		if fault != nil {
			unwritten, err := s.w.Zero(pos)
			if unwritten {
				s.out.Unwritten = s.out.Size - pos
				return nil
			}
			if err != nil {
				return err
			}
			s.out.Damage = &Damage{Position: pos, Sequence: s.out.Cursor.Sequence, Offset: s.out.Cursor.Offset, Err: fault}
			return nil // damage is reported in the Scan
		}
		s.take(b, pos)
		if s.o.Visit != nil {
			if err := s.o.Visit(b, pos); err != nil {
				return err
			}
		}
		pos += int64(b.Size())
	}
	return nil
}

// next returns the batch at pos, or a fault if it is damaged or out of order.
func (s *scanner) next(pos int64) (b batch.Batch, fault, err error) {
	if s.o.Known != nil {
		b = s.o.Known(pos)
	}
	if b == nil {
		b, fault, err = s.sound(pos)
	}
	if fault == nil && err == nil {
		c := s.out.Cursor
		fault = c.Accept(b)
		if fault == nil && b.IsCheckpointStart() && s.out.Batches > 0 {
			fault = ErrCheckpoint
		}
	}
	return b, fault, err
}

// sound returns the batch at pos if its checksums match.
func (s *scanner) sound(pos int64) (b batch.Batch, fault, err error) {
	_, n, err := s.w.Head(pos)
	if f, ok := IsFault(err); ok {
		newer, err := s.newer(pos, f.Err)
		return nil, newer, err
	} else if err != nil {
		return nil, nil, err
	}
	raw, err := s.w.Bytes(pos, n)
	if err != nil {
		return nil, nil, err
	}
	b, fault = batch.CheckStored(raw)
	if fault != nil {
		fault, err = s.newer(pos, fault)
	}
	return b, fault, err
}

// newer returns ErrNewer instead of the fault when the bytes at pos are sound and only their format is unknown.
func (s *scanner) newer(pos int64, fault error) (error, error) {
	sound, err := s.w.sound(pos)
	if sound {
		return ErrNewer, err
	}
	return fault, err
}

func (s *scanner) take(b batch.Batch, pos int64) {
	out := &s.out
	_ = out.Cursor.Accept(b) // validated by next
	if out.Batches == 0 {
		out.Summary.BaseOffset, out.Summary.FirstTime = b.BaseOffset(), b.AppendTime()
	}
	out.Batches++
	end := pos + int64(b.Size())
	out.Summary.Next, out.Summary.NextOffset = out.Cursor.Sequence, out.Cursor.Offset
	out.Summary.Generation, out.Summary.LastTime, out.Summary.Size = b.Generation(), b.AppendTime(), end
	out.Flushed = max(out.Flushed, b.Flushed())
	if b.IsCheckpoint() && !out.Cursor.InCheckpoint() {
		out.Checkpoint, out.CheckpointEnd = out.Cursor.Sequence, end
	}
	out.Sparse.Add(b, pos)
}

// beyond searches for intact batches after the damage. They may be anywhere, because a power cut
// keeps unflushed blocks in any order. A candidate needs the magic bytes, valid checksums and a
// plausible position.
func (s *scanner) beyond() error {
	pos := s.out.Damage.Position
	if errors.Is(s.out.Damage.Err, ErrNewer) {
		return nil // not damage, so nothing will be truncated
	}
	if !errors.Is(s.out.Damage.Err, ErrOrder) && !errors.Is(s.out.Damage.Err, ErrCheckpoint) {
		pos++ // skip the damaged batch; one that is only out of order still counts
	}
	for pos < s.out.Size {
		chunk, err := s.w.Bytes(pos, windowSize)
		if err != nil {
			return err
		}
		i := -1
		if len(chunk) > batchMagicAt {
			i = bytes.Index(chunk[batchMagicAt:], batchMagic[:])
		}
		switch {
		case i < 0 && len(chunk) <= batchMagicAt+len(batchMagic):
			return nil
		case i < 0:
			pos += int64(len(chunk) - batchMagicAt - len(batchMagic) + 1)
			continue
		}
		pos += int64(i)
		b, fault, err := s.sound(pos)
		if err != nil {
			return err
		}
		if errors.Is(fault, ErrNewer) {
			if b, err = s.w.Bytes(pos, batch.HeaderSize); err != nil {
				return err
			}
			if s.plausible(b, pos) {
				s.out.Damage.Err = ErrNewer // it might prove a flush, so nothing before it may be truncated
				return nil
			}
		}
		if fault != nil || !s.plausible(b, pos) {
			pos++
			continue
		}
		s.out.Beyond.add(b, pos)
		if s.o.Beyond != nil {
			if err := s.o.Beyond(b, pos); err != nil {
				return err
			}
		}
		pos += int64(len(b))
	}
	return nil
}

// plausible rejects bytes that only look like a later batch, such as a copy of a segment stored in
// a record. The skipped batches must fit between the damage and pos, and sequences, offsets and
// generations never decrease.
func (s *scanner) plausible(b batch.Batch, pos int64) bool {
	d, c := s.out.Damage, &s.out.Cursor
	least := max(d.Sequence, s.out.Beyond.Next)
	offset := max(c.Offset, s.out.Beyond.Offset)
	maxBatches := uint64(pos-d.Position) / batch.HeaderSize
	return b.Sequence() >= least && (b.Sequence()-d.Sequence <= maxBatches || pos == d.Position) &&
		b.Flushed() <= b.Sequence() && b.BaseOffset() >= offset && b.NextOffset() >= b.BaseOffset() && b.Generation() >= c.Generation
}

func (y *Beyond) add(b batch.Batch, pos int64) {
	if y.Batches == 0 {
		y.First, y.FirstOffset, y.Position = b.Sequence(), b.BaseOffset(), pos
	}
	y.Batches++
	if !b.IsCheckpoint() {
		y.Data++
	}
	y.Flushed = max(y.Flushed, b.Flushed())
	y.Next, y.Offset = b.Sequence()+1, b.NextOffset()
}
