// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"slices"
	"time"
)

// TTLFunc returns the TTL that the record at an offset is to have: zero for none, or one that exceeds its
// delay. It must not keep m.
type TTLFunc func(offset uint64, m *Meta) time.Duration

// WithTTLs returns a copy of a batch whose records take offsets, with other TTLs. If none changes, it returns
// b. The body is not decompressed.
func (b Batch) WithTTLs(ttlOf TTLFunc) (Batch, error) {
	metas := b.Metas()
	out := append(make([]byte, 0, b.Size()+ttlSpace*b.Count()), b[:HeaderSize+metas.c.pos]...) // with any settlement or fates
	r, err := rewriteTTLs(out, metas, ttlOf)
	if err != nil || !r.changed {
		return b, err
	}
	attributes := b.Attributes() &^ AttrScheduled
	if r.scheduled {
		attributes |= AttrScheduled
	}
	made := Batch(slices.Clip(append(r.out, b.body()...)))
	made.seal(produced{
		attributes: attributes, count: b.Count(), producerID: b.ProducerID(), producerSeq: b.ProducerSequence(),
		firstTime: b.FirstTimestamp(), plainSize: b.PlainSize(), metaSize: len(r.out) - HeaderSize,
	})
	return made, nil
}

// WithTTLs is like [Batch.WithTTLs].
func (s Slice) WithTTLs(ttlOf TTLFunc) (Slice, error) {
	r, err := rewriteTTLs(make([]byte, SliceHeaderSize, s.Size()+ttlSpace*s.Count()), s.Metas(), ttlOf)
	if err != nil || !r.changed {
		return s, err
	}
	made := Slice(append(r.out, s.body()...))
	made.seal(sealing{
		count: s.Count(), metaSize: len(r.out) - SliceHeaderSize, sequence: s.Sequence(), base: s.BaseOffset(), next: s.NextOffset(),
		generation: s.Generation(), appendTime: s.AppendTime(), firstTime: s.FirstTimestamp(),
	})
	return made, nil
}

// ttlSpace is the most bytes of an encoded TTL.
const ttlSpace = 8

type rewrittenMetas struct {
	out       []byte
	changed   bool
	scheduled bool // a record now has a delay, a TTL or a priority
}

// rewriteTTLs appends the remaining metas to dst, and changes nothing but their TTLs.
func rewriteTTLs(dst []byte, metas *Metas, ttlOf TTLFunc) (rewrittenMetas, error) {
	r := rewrittenMetas{out: dst}
	var m Meta
	for {
		start := metas.c.pos
		if more, err := metas.Next(&m); !more {
			return r, err
		}
		ttl := ttlOf(metas.Offset(), &m)
		us, ok := micros(ttl)
		if !ok || (ttl != 0 && ttl <= m.Delay) {
			return r, fault("change a TTL", metas.start+start, ErrSchedule)
		}
		r.out = appendWithTTL(r.out, metas.c.b[start:metas.c.pos], metas.span != 0, us)
		r.changed = r.changed || ttl != m.TTL
		r.scheduled = r.scheduled || m.Delay > 0 || ttl > 0 || m.Priority > 0
	}
}

// appendWithTTL appends a valid meta with another TTL (us). That of a slice is indexed.
func appendWithTTL(dst, meta []byte, indexed bool, ttl uint64) []byte {
	c := cursor{b: meta}
	if indexed {
		c.uvarint()
	}
	flagsAt := len(dst) + c.pos
	flags := c.u8()
	c.varint() // the timestamp
	if flags&flagKey != 0 {
		c.bytes(c.length())
	}
	if flags&flagDelay != 0 {
		c.uvarint()
	}
	dst = append(dst, meta[:c.pos]...)
	if flags&flagTTL != 0 {
		c.uvarint()
	}
	dst[flagsAt] &^= flagTTL
	if ttl != 0 {
		dst[flagsAt] |= flagTTL
		dst = appendUvarint(dst, ttl)
	}
	return append(dst, meta[c.pos:]...)
}
