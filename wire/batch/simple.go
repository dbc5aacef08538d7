// SPDX-License-Identifier: Apache-2.0

package batch

// This file has shortcuts for simple records: those with a value, an optional key, and nothing else. In
// bulk, the general code would spend more time on a small record than on copying it. A shortcut either
// gives the result of the general code, or changes nothing and leaves the record to that code. It
// therefore reports no errors.

const (
	// maxSimpleMeta bounds the meta of a simple record apart from its key: flags and three varints.
	maxSimpleMeta = 1 + 3*10
	// maxSimpleTime bounds the timestamps of a simple record and of its batch, so that no sum overflows.
	maxSimpleTime = 1 << 61
)

func isSimpleTime(t int64) bool { return uint64(t) < maxSimpleTime }

// addSimple reports whether it has added r. It leaves out a batch's first record.
func (b *Builder) addSimple(r *Record) bool {
	size := len(r.Key) + len(r.Value)
	switch {
	case len(r.Headers) > 0, r.Value == nil, r.Delay != 0, r.TTL != 0, r.Priority != 0:
		return false
	case b.count == 0, b.count >= b.lim.Records, b.dedup:
		return false
	case len(r.Key) > b.lim.Key, size > b.lim.Record, b.Size()+maxSimpleMeta+size > b.sizeLimit():
		return false
	case !isSimpleTime(r.Timestamp), !isSimpleTime(b.first):
		return false
	}
	meta := b.meta
	if r.Key == nil {
		meta = appendVarint(append(meta, 0), r.Timestamp-b.first)
	} else {
		meta = appendVarint(append(meta, flagKey), r.Timestamp-b.first)
		meta = append(appendUvarint(meta, uint64(len(r.Key))), r.Key...)
	}
	b.meta = appendUvarint(meta, uint64(len(r.Value)))
	b.body = append(b.body, r.Value...)
	b.count++
	return true
}

// shortUvarint decodes a varint of up to three bytes in its shortest form. n is its size, or 0 if p
// begins with anything else.
func shortUvarint(p []byte) (v, n int) {
	for i, x := range p[:min(len(p), 3)] {
		v |= int(x&0x7f) << (7 * uint(i) & 31)
		if x < 0x80 {
			if x == 0 && i > 0 {
				break
			}
			return v, i + 1
		}
	}
	return 0, 0
}

// stepSimple reads the next meta, and reports whether it has. It leaves out a batch's first record, and
// the records of slices, carried batches and expiry batches. The caller has checked that one is left.
func (m *Metas) stepSimple() (key []byte, timestamp int64, valueSize int, ok bool) {
	if m.index < 0 || m.span != 0 || m.moved != nil || m.expired || m.c.err != nil || !isSimpleTime(m.first) {
		return nil, 0, 0, false
	}
	p := m.c.b[m.c.pos:]
	if len(p) == 0 || p[0]&^flagKey != 0 {
		return nil, 0, 0, false
	}
	hasKey := p[0] == flagKey
	delta, n := shortUvarint(p[1:])
	if n == 0 {
		return nil, 0, 0, false
	}
	p = p[1+n:]
	if hasKey {
		size, n := shortUvarint(p)
		if n == 0 || size > len(p)-n {
			return nil, 0, 0, false
		}
		key, p = p[n:n+size:n+size], p[n+size:]
	}
	valueSize, n = shortUvarint(p)
	if n == 0 || valueSize > m.plain {
		return nil, 0, 0, false
	}
	m.c.pos = len(m.c.b) - len(p) + n
	m.plain -= valueSize
	m.left--
	m.index++
	return key, m.first + int64(delta>>1^-(delta&1)), valueSize, true
}

// nextSimple reads the next record, and reports whether it has.
func (r *Reader) nextSimple(rec *Record) bool {
	c := &r.body
	// If the body has every byte that the metas may still claim, it has the next value.
	if r.metas.left == 0 || !r.opened || c.err != nil || c.left() < r.metas.plain {
		return false
	}
	key, timestamp, size, ok := r.metas.stepSimple()
	if !ok {
		return false
	}
	end := c.pos + size
	rec.Key, rec.Value, rec.Headers = key, c.b[c.pos:end:end], nil
	rec.Timestamp, rec.Delay, rec.TTL, rec.Priority = timestamp, 0, 0, 0
	c.pos = end
	r.section = nil
	return true
}
