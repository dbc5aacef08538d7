// SPDX-License-Identifier: Apache-2.0

package records

import (
	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// This file splits an importer's batch, whose records have offsets with gaps between them.

const (
	// maxRuns limits the runs that one call returns. Each has a header, which may be ten times its size.
	maxRuns = 16_384
	// runMemory is about the memory for a run apart from its records, including its request.
	runMemory = 512
)

// Run is a batch of records with consecutive offsets.
type Run struct {
	First uint64 // the offset of its first record
	Batch batch.Batch
}

// Span is the range of offsets from Start to before End, in which the records of a sparse batch must be.
// Those before From are stored already.
type Span struct{ Start, From, End uint64 }

// SplitMemory is like [Produced.WorkingMemory] for [Transcoder.Split]. p may be nil.
func (p Produced) SplitMemory() int64 {
	if p == nil {
		return 0
	}
	return min(p.WorkingMemory()+runMemory*int64(min(p.Count(), maxRuns)), 3*maxPlain)
}

// Split returns the records of p from span.From on, in runs that end at each gap and at the limits of a batch.
// The runs have no producer, and use buf as far as it reaches. p may be nil.
//
// The runs hold every record before until. That is span.End, unless there are too many runs for one call. If any
// record from span.From on is invalid, Split refuses the whole batch.
func (t *Transcoder) Split(buf []byte, p Produced, span Span, to Target) (runs []Run, until uint64, _ *errcode.Error) {
	if p == nil {
		return nil, span.End, nil
	}
	s := t.pool.Get().(*scratch)
	defer t.pool.Put(s)
	defer s.builder.Reset()
	plain, refusal := s.decompress(p.codec(), p[headerSize:])
	if refusal != nil {
		return nil, 0, refusal
	}
	to.Compress = to.Compress || p.codec() != codec.None
	x := splitter{transcoder: t, scratch: s, span: span, to: to, spare: buf[:0], next: span.Start, until: span.End}
	if refusal := x.addAll(p, plain); refusal != nil {
		return nil, 0, refusal
	}
	return x.runs, x.until, nil
}

// splitter is the state of one call of [Transcoder.Split].
type splitter struct {
	transcoder *Transcoder
	scratch    *scratch // its builder holds the open run
	span       Span
	to         Target

	spare []byte // the rest of the caller's buffer
	next  uint64 // the offset after the latest record
	first uint64 // the offset at which the open run begins
	runs  []Run
	until uint64
}

// addAll is like [Transcoder.addAll]. It also blames a record for its size, because no other contributes.
func (x *splitter) addAll(p Produced, plain []byte) (first *errcode.Error) {
	c := cursor.Cursor{Rest: plain}
	baseOffset, baseTime := be.Uint64(p), int64(be.Uint64(p[posFirstTimestamp:]))
	invalid := 0
	for i := range p.Count() {
		encoded := c.Bytes(c.Varint())
		delta, ok := offsetDelta(encoded)
		offset := baseOffset + uint64(delta)
		switch {
		case !ok:
			return errcode.New(errcode.InvalidRecord, "record %d is malformed", i)
		case delta < 0 || baseOffset > offset || offset < x.next || offset >= x.span.End:
			return errcode.New(errcode.InvalidRequest, "record %d has offset %d, but must be from %d to before %d", i, int64(offset), x.next, x.span.End)
		}
		refusal := x.add(offset, encoded, baseTime)
		x.next = offset + 1
		if refusal == nil {
			continue
		}
		if first == nil {
			first = errcode.New(refusal.Code, "record %d, at offset %d: %s", i, offset, refusal.Message)
		}
		if x.to.Invalid == nil || invalid == maxInvalid {
			break
		}
		x.to.Invalid(i, refusal)
		invalid++
	}
	switch {
	case first != nil:
		return first
	case !c.Done():
		return errcode.New(errcode.InvalidRecord, "the batch has more than the %d records that it declares", p.Count())
	}
	return x.endRun()
}

func offsetDelta(encoded []byte) (delta int64, ok bool) {
	c := cursor.Cursor{Rest: encoded}
	c.Bytes(1) // attributes
	c.Varint() // the timestamp's delta
	delta = c.Varint()
	return delta, !c.Bad
}

// add adds a record to the open run, or else begins the next run with it.
func (x *splitter) add(offset uint64, encoded []byte, baseTime int64) *errcode.Error {
	if offset < x.span.From {
		return nil
	}
	if continues := x.scratch.builder.Len() > 0 && offset == x.next; continues {
		refusal := x.transcoder.add(x.scratch, encoded, baseTime, &x.to)
		if refusal == nil || refusal.Code != errcode.MessageTooLarge { // otherwise it may fit an empty run
			return refusal
		}
	}
	if refusal := x.endRun(); refusal != nil {
		return refusal
	}
	x.first = offset
	return x.transcoder.add(x.scratch, encoded, baseTime, &x.to)
}

// endRun builds the open run, if there is one. Runs beyond the limit are only checked.
func (x *splitter) endRun() *errcode.Error {
	builder := x.scratch.builder
	if builder.Len() == 0 {
		return nil
	}
	defer builder.Reset()
	if len(x.runs) == maxRuns {
		x.until = min(x.until, x.first)
		return nil
	}
	compression := batch.None
	if x.to.Compress && builder.Size() >= importapi.MinCompressedRun {
		compression = batch.Zstd
	}
	b, err := builder.BuildTo(x.spare, 0, 0, compression)
	if err != nil {
		return errcode.New(errcode.InvalidRecord, "%v", err)
	}
	if len(b) <= cap(x.spare) { // it is in the buffer
		x.spare = x.spare[len(b):len(b)]
	}
	x.runs = append(x.runs, Run{First: x.first, Batch: b})
	return nil
}
