// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"

	"margay.dev/wire/batch"
)

// MaxEntries bounds the entries of one frame, since an entry is larger in memory than encoded.
const MaxEntries = 10_000

// EntryKind identifies a key's state or change.
type EntryKind uint8

// The kinds of entry.
const (
	EntryNone    EntryKind = 0 // the requested key has no value
	EntryValue   EntryKind = 1 // a value
	EntryDeleted EntryKind = 2 // a change: the key was deleted
	EntryExpired EntryKind = 3 // a change: the time to live of the key's value ended
	EntryKey     EntryKind = 4 // the key has a value, which was not requested
)

// Entry is the newest record of a key, or a change of one.
type Entry struct {
	Kind EntryKind
	Key  []byte
	// Offset and Generation are those of the record, AppendTime (Unix microseconds) when it was appended.
	Offset, Generation uint64
	AppendTime         int64
	// Expires is when its time to live ends, in Unix microseconds; 0 for never.
	Expires int64
	// Value of EntryValue; nil otherwise.
	Value []byte
	// Headers is the record's encoded header section (see batch.ParseHeaders), or empty. It is set
	// for EntryValue and EntryDeleted.
	Headers []byte
}

// Version returns the version that a condition needs to match this record, or 0 if there is none.
func (e *Entry) Version() uint64 {
	if e.Kind == EntryNone {
		return 0
	}
	return e.Offset + 1
}

// kinds is a set of entry kinds.
type kinds uint8

func kindsOf(list ...EntryKind) (set kinds) {
	for _, k := range list {
		set |= 1 << k
	}
	return set
}

func (e *Entry) hasHeaders() bool { return e.Kind == EntryValue || e.Kind == EntryDeleted }

// Size returns the entry's encoded size in bytes, so that callers can bound a frame.
func (e *Entry) Size() int {
	if e.Kind == EntryNone {
		return 1
	}
	n := 1 + blobSize(e.Key) + uvarintSize(e.Offset) + uvarintSize(e.Generation) + varintSize(e.AppendTime) + uvarintSize(uint64(e.Expires))
	if e.Kind == EntryValue {
		n += blobSize(e.Value)
	}
	if e.hasHeaders() {
		n += blobSize(e.Headers)
	}
	return n
}

func entriesSize(entries []Entry) int {
	n := 4
	for i := range entries {
		n += entries[i].Size()
	}
	return n
}

func appendEntries(dst []byte, entries []Entry) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(entries)))
	for i := range entries {
		e := &entries[i]
		dst = append(dst, byte(e.Kind))
		if e.Kind == EntryNone {
			continue
		}
		dst = appendBlob(dst, e.Key)
		dst = binary.AppendUvarint(dst, e.Offset)
		dst = binary.AppendUvarint(dst, e.Generation)
		dst = binary.AppendUvarint(dst, zigzag(e.AppendTime))
		dst = binary.AppendUvarint(dst, uint64(e.Expires))
		if e.Kind == EntryValue {
			dst = appendBlob(dst, e.Value)
		}
		if e.hasHeaders() {
			dst = appendBlob(dst, e.Headers)
		}
	}
	return dst
}

// entries reads up to most entries of the allowed kinds. They alias the body.
func (c *cursor) entries(into []Entry, most int, may kinds) []Entry {
	n := c.count(1)
	if n > most {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		into = append(into, c.entry(may))
	}
	return into
}

func (c *cursor) entry(may kinds) Entry {
	at := c.pos
	e := Entry{Kind: EntryKind(c.enum(uint8(EntryKey)))}
	if c.err == nil && may&kindsOf(e.Kind) == 0 {
		c.pos = at
		c.fail(ErrValue)
	}
	if c.err != nil || e.Kind == EntryNone {
		return e
	}
	e.Key = c.blob()
	e.Offset = c.uvarint()
	e.Generation = c.uvarint()
	e.AppendTime = c.varint()
	e.Expires = c.unsigned63()
	if e.Kind == EntryValue {
		e.Value = c.blob()
	}
	if e.hasHeaders() {
		e.Headers = c.blob()
	}
	return e
}

// MaxGetKeys bounds the keys of one Get.
const MaxGetKeys = 1024

// Get asks for the values of some keys of a shard. The response is [Got].
type Get struct {
	Log   batch.LogID
	Shard uint32
	// Stale allows a response from a replica that may be out of date.
	Stale bool
	// AtLeast delays the response until every offset below it is committed. Zero does not wait.
	AtLeast uint64
	// TimeoutMs limits that wait; 0 for as long as the broker allows.
	TimeoutMs uint32
	// Keys holds 1 to MaxGetKeys keys. After Parse, they alias the body.
	Keys [][]byte
}

// Type returns TypeGet.
func (*Get) Type() Type { return TypeGet }

// Size returns the size of the body.
func (f *Get) Size() int {
	n := 16 + 4 + 1 + 8 + 4 + 4
	for _, k := range f.Keys {
		n += blobSize(k)
	}
	return n
}

// Append appends the body.
func (f *Get) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = appendBool(dst, f.Stale)
	dst = binary.LittleEndian.AppendUint64(dst, f.AtLeast)
	dst = binary.LittleEndian.AppendUint32(dst, f.TimeoutMs)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Keys)))
	for _, k := range f.Keys {
		dst = appendBlob(dst, k)
	}
	return dst
}

// Parse reads the body.
func (f *Get) Parse(body []byte) error { return f.parse(TypeGet, body) }

func (f *Get) parse(t Type, body []byte) error {
	c := cursor{body: body, typ: t}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Stale = c.bool()
	f.AtLeast = c.u64()
	f.TimeoutMs = c.u32()
	f.Keys = f.Keys[:0]
	n := c.count(1)
	if n == 0 || n > MaxGetKeys {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		f.Keys = append(f.Keys, c.blob())
	}
	return c.done()
}

// Got is the response to [Get].
type Got struct {
	Shard      uint32
	Generation uint64
	// AsOf is an exclusive offset: the entries reflect all records below it.
	AsOf uint64
	// Entries holds an EntryValue or EntryNone for each requested key, in order. If there are fewer
	// entries than keys, the client must request the remaining keys again.
	Entries []Entry
}

// Type returns TypeGot.
func (*Got) Type() Type { return TypeGot }

// Size returns the size of the body.
func (f *Got) Size() int { return 4 + 2*8 + entriesSize(f.Entries) }

// Append appends the body.
func (f *Got) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, f.AsOf)
	return appendEntries(dst, f.Entries)
}

// Parse reads the body; the entries alias it. It rejects a response without entries, which would
// make the client retry forever.
func (f *Got) Parse(body []byte) error {
	return f.parse(TypeGot, kindsOf(EntryNone, EntryValue), body)
}

func (f *Got) parse(t Type, may kinds, body []byte) error {
	c := cursor{body: body, typ: t}
	f.Shard = c.u32()
	f.Generation = c.u64()
	f.AsOf = c.u64()
	f.Entries = c.entries(f.Entries[:0], MaxGetKeys, may)
	if len(f.Entries) == 0 {
		c.fail(ErrValue)
	}
	return c.done()
}

// List asks for a shard's keys that match a filter, and their values, in byte order of the keys.
// The response is [Listed].
type List struct {
	Log   batch.LogID
	Shard uint32
	// Stale allows a response from a replica that may be out of date.
	Stale bool
	// KeysOnly omits the values.
	KeysOnly bool
	// Filter may be FilterAll.
	Filter Filter
	// If HasAfter is set, the listing starts after the key After, which need not exist.
	HasAfter bool
	After    string
	// Limit is the maximum number of entries to return, 1 to MaxEntries.
	Limit uint32
}

func (f *List) fields(c *codec) *codec {
	if c.parsing() {
		*f = List{}
	}
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.bool(&f.Stale)
	c.bool(&f.KeysOnly)
	c.filter(&f.Filter, Filter.ValidateKeys)
	if c.bool(&f.HasAfter) {
		c.string(&f.After)
	}
	c.u32Within(&f.Limit, 1, MaxEntries)
	return c
}

// Listed is the response to [List].
type Listed struct {
	Shard      uint32
	Generation uint64
	// AsOf is an exclusive offset: the entries reflect all records below it. Each page has its own.
	AsOf uint64
	// More reports that further keys may follow Next. Otherwise Next is empty.
	More bool
	Next string
	// Entries are in key order. They are EntryValue, or EntryKey if the request set KeysOnly.
	Entries []Entry
}

func (f *Listed) fields(c *codec) *codec {
	if c.parsing() {
		*f = Listed{Entries: f.Entries}
	}
	c.u32(&f.Shard)
	c.u64(&f.Generation)
	c.u64(&f.AsOf)
	if c.bool(&f.More) {
		c.string(&f.Next)
	}
	c.entries(&f.Entries, MaxEntries, kindsOf(EntryValue, EntryKey))
	return c
}

// Count asks how many keys of a shard match a filter. The response is [Counted].
type Count struct {
	Log   batch.LogID
	Shard uint32
	// Filter may be FilterAll.
	Filter Filter
}

func (f *Count) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.filter(&f.Filter, Filter.ValidateKeys)
	return c
}

// Counted is the response to [Count].
type Counted struct {
	Shard      uint32
	Generation uint64
	// AsOf is an exclusive offset: the count reflects all records below it.
	AsOf  uint64
	Count uint64
}

func (f *Counted) fields(c *codec) *codec {
	c.u32(&f.Shard)
	c.u64(&f.Generation)
	c.u64(&f.AsOf)
	c.u64(&f.Count)
	return c
}

// ResponseLimit keeps large responses off a lane, where they would delay the small ones. It applies to every
// read that the broker serves later, and has no response.
type ResponseLimit struct {
	// Bytes is the size of the largest response body. The broker sends [Oversized] instead of a larger one.
	// Zero removes the limit.
	Bytes uint32
	// PerValue applies the limit to each value of a [Get] instead, and to nothing else. See [GotSmall].
	PerValue bool
}

func (f *ResponseLimit) fields(c *codec) *codec {
	c.u32(&f.Bytes)
	c.bool(&f.PerValue)
	return c
}

// Oversized replaces a response that exceeds the lane's [ResponseLimit]. The client repeats the request on
// another lane.
type Oversized struct{}

// GotSmall is a [Got] with an [EntryKey] for each value that exceeds the lane's [ResponseLimit]. The client
// gets those values on another lane.
type GotSmall Got

// Type returns TypeGotSmall.
func (*GotSmall) Type() Type { return TypeGotSmall }

// Size returns the size of the body.
func (f *GotSmall) Size() int { return (*Got)(f).Size() }

// Append appends the body.
func (f *GotSmall) Append(dst []byte) []byte { return (*Got)(f).Append(dst) }

// Parse reads the body; the entries alias it.
func (f *GotSmall) Parse(body []byte) error {
	return (*Got)(f).parse(TypeGotSmall, kindsOf(EntryNone, EntryValue, EntryKey), body)
}
