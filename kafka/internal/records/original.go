// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"

	"margay.dev/kafka/internal/codec"
	"margay.dev/wire/batch"
)

// Original is a batch's records as their producer has compressed them. A consumer can get them instead of a
// conversion, because they decompress to exactly what [Append] writes for the stored batch. The zero value is none.
type Original struct {
	Codec              codec.Codec
	records            []byte
	plainSize          int
	count              uint32
	firstTime, maxTime int64
}

// Clone returns a copy that does not refer to the produced batch.
func (o Original) Clone() Original {
	o.records = bytes.Clone(o.records)
	return o
}

// Size returns the size of the Kafka batch that [Original.Append] appends.
func (o Original) Size() int { return headerSize + len(o.records) }

// Saved returns the number of bytes that the compression has removed.
func (o Original) Saved() int { return o.plainSize - len(o.records) }

// Append appends the records under the header that a conversion would have.
func (o Original) Append(dst []byte, baseOffset uint64) []byte {
	h := header{at: len(dst), base: baseOffset, count: o.count, lastDelta: o.count - 1, firstTime: o.firstTime, maxTime: o.maxTime}
	dst = append(dst, make([]byte, headerSize)...)
	be.PutUint16(dst[h.at+posAttributes:], uint16(o.Codec))
	dst = append(dst, o.records...)
	h.seal(dst)
	return dst
}

// likeness compares a batch's produced records with those that [Append] will write for it.
type likeness struct {
	differs            bool // a field of a record will have another value
	count              int64
	size               int // the size that the records will have
	firstTime, maxTime int64
}

// recordHead holds the fields of a produced record that precede its key.
type recordHead struct {
	attributes             byte
	timeDelta, offsetDelta int64
}

// add counts the next record, which has the given timestamp and is stored as r.
func (l *likeness) add(head recordHead, millis int64, r *batch.Record) {
	if l.count == 0 {
		l.firstTime = millis
	}
	l.maxTime = max(l.maxTime, millis) // some producers leave the header's unset
	switch {
	case head.attributes != 0:
		l.differs = true
	case head.offsetDelta != l.count: // the shard assigns consecutive offsets
		l.differs = true
	case head.timeDelta != millis-l.firstTime: // a fetched batch counts from its first record's timestamp
		l.differs = true
	}
	size := recordSize(r, head.timeDelta, head.offsetDelta)
	l.size += varintSize(int64(size)) + size
	l.count++
}

// original returns the original of p, whose records s has just decompressed and added.
func (s *scratch) original(p Produced, plain []byte, to *Target) Original {
	l, compressed := &s.likeness, p[headerSize:]
	switch {
	case len(compressed) >= len(plain): // also if the batch is not compressed
	case l.differs:
	case l.size != len(plain): // a varint is longer than it must be
	case to.Timestamps.Replace:
	case !s.isPortable(p.codec(), compressed):
	default:
		return Original{
			Codec: p.codec(), records: compressed, plainSize: len(plain), count: uint32(l.count), firstTime: l.firstTime, maxTime: l.maxTime,
		}
	}
	return Original{}
}
