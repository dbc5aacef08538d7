// SPDX-License-Identifier: Apache-2.0

package batch

import "time"

// Meta is the part of a record that can be read without the batch's body. It is enough for filters,
// the key index, TTLs and delays.
type Meta struct {
	Key         []byte // aliases the batch; nil = none
	Null        bool   // tombstone
	Timestamp   int64
	Delay       time.Duration
	TTL         time.Duration
	Priority    uint8
	ValueSize   int
	HeadersSize int // as encoded, 0 = none
}

// Metas walks the metas of a batch; it never decompresses.
type Metas struct {
	c     cursor
	first int64
	left  int
	index int
	base  uint64
	plain int // body bytes not yet attributed to a record
	start int // byte position of the section, for errors
	span  int // for a slice, the number of records in its source; 0 for a batch

	generation uint64
	time       int64
	expired    bool        // the current record must be a keyed tombstone
	origin     Origin      // the header's
	moved      *relocation // nil unless the batch is carried
}

// relocation tracks the original positions of a carried batch's records.
type relocation struct {
	// offset is that of the last record read. The record's generation and append time replace the
	// batch's in Metas.
	offset uint64
	// end and newest are the batch's next offset and generation. A position beyond them is invalid,
	// because it would override later writes to its key.
	end, newest uint64

	hasOrigins bool // the batch has AttrOrigins
	origin     byte // origin byte of the last record read
}

// Metas returns an iterator over the metas of all records. A control batch has none.
func (b Batch) Metas() *Metas {
	m := &Metas{}
	m.reset(b)
	return m
}

func (m *Metas) reset(b Batch) {
	if len(b) == 0 { // an idle reader keeps no references
		*m = Metas{index: -1}
		return
	}
	*m = Metas{
		first: b.FirstTimestamp(), base: b.BaseOffset(), plain: b.PlainSize(), index: -1, start: HeaderSize,
		generation: b.Generation(), time: b.AppendTime(), expired: b.IsExpired(), origin: b.Origin(),
	}
	if b.IsControl() {
		return
	}
	if b.IsCarried() {
		m.moved, m.time = b.relocation(), 0
	}
	m.left = b.Count()
	m.c = cursor{b: b.meta()}
	switch {
	case b.HasSettlement():
		settlementSection(&m.c)
	case b.HasLosers():
		fatesSection(&m.c)
	}
}

// Next reads the next record's meta into meta. It returns false at the end.
func (m *Metas) Next(meta *Meta) (bool, error) {
	if m.left == 0 {
		m.finish()
	} else {
		m.step(meta)
	}
	if m.c.err != nil {
		return false, fault("read record meta", m.start+m.c.at, m.c.err)
	}
	return m.index >= 0, nil
}

// Offset returns the current record's offset. For a carried record, that is its original offset.
func (m *Metas) Offset() uint64 {
	if m.moved != nil {
		return m.moved.offset
	}
	return m.base + uint64(m.index)
}

// Generation returns the generation in which the current record was first appended.
func (m *Metas) Generation() uint64 { return m.generation }

// AppendTime returns when the current record was first appended, in Unix microseconds. Its delay
// and TTL count from that time.
func (m *Metas) AppendTime() int64 { return m.time }

func (m *Metas) finish() {
	m.index = -1
	m.c.end()
	if m.plain != 0 {
		m.c.fail(ErrSize)
	}
	m.plain = 0
}

func (m *Metas) step(meta *Meta) {
	if key, timestamp, size, ok := m.stepSimple(); ok {
		*meta = Meta{Key: key, Timestamp: timestamp, ValueSize: size}
		return
	}
	m.stepAny(meta)
}

func (m *Metas) stepAny(meta *Meta) {
	m.left--
	if m.span == 0 {
		m.index++
	} else {
		m.place()
	}
	if m.moved != nil {
		m.from()
	}
	c := &m.c
	start := c.pos
	flags := c.u8()
	if flags&^knownFlags != 0 || (m.expired && flags != flagKey|flagNull) {
		c.pos = start
		c.fail(ErrAttributes)
		return
	}
	*meta = Meta{Null: flags&flagNull != 0}
	meta.Timestamp = m.timestamp(c.varint())
	if flags&flagKey != 0 {
		meta.Key = c.bytes(c.length())
	}
	var delay, ttl uint64
	if flags&flagDelay != 0 {
		delay = c.schedule()
	}
	if flags&flagTTL != 0 {
		ttl = c.schedule()
		if ttl <= delay {
			c.fail(ErrSchedule)
		}
	}
	meta.Delay, meta.TTL = time.Duration(delay)*time.Microsecond, time.Duration(ttl)*time.Microsecond
	if flags&flagPriority != 0 {
		meta.Priority = c.priority()
	}
	if flags&flagNull == 0 {
		meta.ValueSize = m.take(0)
	}
	if flags&flagHeaders != 0 {
		meta.HeadersSize = m.take(1)
	}
}

// place reads the index in the source batch of a slice's next record.
func (m *Metas) place() {
	start := m.c.pos
	at := m.c.uvarint()
	if at >= uint64(m.span) || int(at) <= m.index {
		m.c.pos = start
		m.c.fail(ErrSlice)
		return
	}
	m.index = int(at)
}

func (m *Metas) timestamp(delta int64) int64 {
	ts := m.first + delta
	if ((delta > 0) != (ts > m.first) && delta != 0) || (m.index == 0 && delta != 0) {
		m.c.fail(ErrTimestamp)
	}
	return ts
}

// take reads a size and subtracts it from the remaining body bytes.
func (m *Metas) take(least uint64) int {
	start := m.c.pos
	v := m.c.uvarint()
	if v < least || v > uint64(m.plain) {
		m.c.pos = start
		m.c.fail(ErrSize)
		return 0
	}
	m.plain -= int(v)
	return int(v)
}

func (c *cursor) priority() uint8 {
	v := c.u8()
	if c.err == nil && (v == 0 || v > MaxPriority) {
		c.pos--
		c.fail(ErrPriority)
		return 0
	}
	return v
}

func (c *cursor) schedule() uint64 {
	start := c.pos
	us := c.uvarint()
	if us == 0 || us > maxScheduleUs {
		c.pos = start
		c.fail(ErrSchedule)
		return 0
	}
	return us
}
