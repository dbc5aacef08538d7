// SPDX-License-Identifier: Apache-2.0

package batch

// SliceHeaderSize is the size of a slice's fixed header.
const SliceHeaderSize = 72

// MaxSlice is the maximum size of a slice: a whole batch plus the index of each record.
const MaxSlice = MaxBatch + 3*maxDecodeCount

const (
	sliceMagic   = 0x314c474d // "MGL1"
	sliceVersion = 1
	minSliceMeta = 1 + minRecordMeta // the record's index, then its meta

	// Byte positions.
	posSliceCRC        = 0
	posSliceMagic      = 4
	posSliceSize       = 8
	posSliceVersion    = 12
	posSliceReserved   = 13
	posSliceAttributes = 14
	posSliceCount      = 16
	posSliceMetaSize   = 20
	posSliceSequence   = 24
	posSliceBase       = 32
	posSliceNext       = 40
	posSliceGeneration = 48
	posSliceAppendTime = 56
	posSliceFirstTime  = 64

	opSlice      = "check slice"
	opBuildSlice = "build slice"
)

// Slice is a view over selected records of one stored batch, its source, with their offsets. It is
// sent to subscribers that may not or need not see the other records. The leader builds it and
// computes its checksum.
//
// Accessors assume that [CheckSlice] or [BuildSlice] returned it. On other bytes they may panic.
type Slice []byte

// Size returns the size of the whole slice in bytes.
func (s Slice) Size() int { return int(le.Uint32(s[posSliceSize:])) }

// Count is the number of records in the slice.
func (s Slice) Count() int { return int(le.Uint32(s[posSliceCount:])) }

// Sequence returns the source batch's sequence.
func (s Slice) Sequence() uint64 { return le.Uint64(s[posSliceSequence:]) }

// BaseOffset returns the source batch's base offset. The slice covers all offsets from there to
// [Slice.NextOffset], including those whose records it omits.
func (s Slice) BaseOffset() uint64 { return le.Uint64(s[posSliceBase:]) }

// NextOffset returns the offset after the source batch's last record.
func (s Slice) NextOffset() uint64 { return le.Uint64(s[posSliceNext:]) }

// Generation returns the source batch's generation.
func (s Slice) Generation() uint64 { return le.Uint64(s[posSliceGeneration:]) }

// AppendTime returns the source batch's append time, in Unix microseconds. The records' delays and
// TTLs count from it.
func (s Slice) AppendTime() int64 { return int64(le.Uint64(s[posSliceAppendTime:])) }

// FirstTimestamp returns the timestamp of the source's first record, which the slice may omit.
func (s Slice) FirstTimestamp() int64 { return int64(le.Uint64(s[posSliceFirstTime:])) }

// IsExpired reports whether the source batch holds tombstones for keys whose TTL has passed.
func (s Slice) IsExpired() bool { return Attr(le.Uint16(s[posSliceAttributes:]))&AttrExpired != 0 }

func (s Slice) metaSize() int { return int(le.Uint32(s[posSliceMetaSize:])) }

func (s Slice) meta() []byte { return s[SliceHeaderSize : SliceHeaderSize+s.metaSize()] }

func (s Slice) body() []byte { return s[SliceHeaderSize+s.metaSize() : s.Size()] }

func (s Slice) span() int { return int(s.NextOffset() - s.BaseOffset()) }

// CheckSlice verifies the checksum and header of the slice at the start of b, and returns that
// slice without any bytes that follow it. Like [CheckStored], it does not examine the records.
// Errors in them appear when they are read.
func CheckSlice(b []byte) (Slice, error) {
	if len(b) < SliceHeaderSize {
		return nil, fault(opSlice, len(b), ErrShort)
	}
	if le.Uint32(b[posSliceMagic:]) != sliceMagic {
		return nil, fault(opSlice, posSliceMagic, ErrMagic)
	}
	if b[posSliceVersion] != sliceVersion {
		return nil, fault(opSlice, posSliceVersion, ErrVersion)
	}
	switch size := le.Uint32(b[posSliceSize:]); {
	case size < SliceHeaderSize || size > MaxSlice:
		return nil, fault(opSlice, posSliceSize, ErrSize)
	case uint64(size) > uint64(len(b)):
		return nil, fault(opSlice, len(b), ErrShort)
	default:
		b = b[:size:size]
	}
	s := Slice(b)
	if checksum(s[posSliceMagic:]) != le.Uint32(s[posSliceCRC:]) {
		return nil, fault(opSlice, posSliceCRC, ErrChecksum)
	}
	if pos, err := s.checkHeader(); err != nil {
		return nil, fault(opSlice, pos, err)
	}
	return s, nil
}

func (s Slice) checkHeader() (int, error) {
	meta, count := uint64(le.Uint32(s[posSliceMetaSize:])), uint64(le.Uint32(s[posSliceCount:]))
	span := s.NextOffset() - s.BaseOffset()
	switch {
	case s[posSliceReserved] != 0 || Attr(le.Uint16(s[posSliceAttributes:]))&^AttrExpired != 0:
		return posSliceReserved, ErrAttributes
	case meta > uint64(len(s)-SliceHeaderSize) || (s.IsExpired() && meta < uint64(len(s)-SliceHeaderSize)):
		return posSliceMetaSize, ErrSize
	case s.NextOffset() < s.BaseOffset() || span > maxDecodeCount:
		return posSliceNext, ErrSlice
	case count == 0 || count > span || count*minSliceMeta > meta:
		return posSliceCount, ErrCount
	}
	return 0, nil
}

// sealing holds the fields of a slice's header.
type sealing struct {
	attributes            Attr
	count, metaSize       int
	sequence, base, next  uint64
	generation            uint64
	appendTime, firstTime int64
}

// seal writes the slice's header. The meta and body must already be in place.
func (s Slice) seal(h sealing) {
	clear(s[:SliceHeaderSize])
	le.PutUint32(s[posSliceMagic:], sliceMagic)
	le.PutUint32(s[posSliceSize:], uint32(len(s)))
	s[posSliceVersion] = sliceVersion
	le.PutUint16(s[posSliceAttributes:], uint16(h.attributes))
	le.PutUint32(s[posSliceCount:], uint32(h.count))
	le.PutUint32(s[posSliceMetaSize:], uint32(h.metaSize))
	le.PutUint64(s[posSliceSequence:], h.sequence)
	le.PutUint64(s[posSliceBase:], h.base)
	le.PutUint64(s[posSliceNext:], h.next)
	le.PutUint64(s[posSliceGeneration:], h.generation)
	le.PutUint64(s[posSliceAppendTime:], uint64(h.appendTime))
	le.PutUint64(s[posSliceFirstTime:], uint64(h.firstTime))
	le.PutUint32(s[posSliceCRC:], checksum(s[posSliceMagic:]))
}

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
