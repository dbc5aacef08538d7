// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"slices"
	"unicode/utf8"
)

// Limits on the fields of group entries.
const (
	MaxGroupName   = 64  // bytes of a group's name
	MaxGroupReason = 256 // bytes kept of an attempt's error text
	MaxPriority    = 9
)

// Group records a consumer group's state in this shard, except for its settled messages. The newest
// entry for an id wins.
type Group struct {
	ID               uint64 // random, the same in all shards of the log
	Name             string
	Removed          bool   // the group was deleted
	Resets           uint32 // number of times that the group was reset
	Created, Updated int64  // Unix microseconds
	Settings         GroupSettings
	// Cursor is the offset at which the group starts. It applies when ID or Resets changes: the
	// group skips everything below it, and treats nothing above it as settled. The group also
	// forgets all attempts, and the dead letters at or above Cursor.
	Cursor uint64
	Totals GroupTotals
	// FilterFrom is the offset from which the filter of the settings applies. Earlier lists the filters of
	// lower offsets, oldest first. Offsets below the first period are selected by none. Both are stored
	// only if the settings have a filter.
	FilterFrom uint64
	Earlier    []FilterPeriod
}

// Type returns TypeGroup.
func (Group) Type() EntryType { return TypeGroup }

// AppendTo appends the entry's bytes.
func (e Group) AppendTo(dst []byte) []byte {
	dst = le.AppendUint64(dst, e.ID)
	dst = appendString(dst, cut(e.Name, MaxGroupName))
	dst = appendBool(dst, e.Removed)
	dst = appendUvarint(dst, uint64(e.Resets))
	dst = appendVarint(dst, e.Created)
	dst = appendVarint(dst, e.Updated)
	dst = e.Settings.AppendTo(dst)
	dst = appendUvarint(dst, e.Cursor)
	dst = e.Totals.AppendTo(dst)
	if e.Settings.Filter == nil {
		return dst
	}
	dst = appendUvarint(dst, e.FilterFrom)
	dst = appendUvarint(dst, uint64(len(e.Earlier)))
	for _, p := range e.Earlier {
		dst = p.Filter.appendTo(appendUvarint(dst, p.From))
	}
	return dst
}

func parseGroup(c *cursor) Group {
	e := Group{
		ID: c.u64(), Name: c.most(MaxGroupName), Removed: c.bool(), Resets: c.u32(), Created: c.varint(), Updated: c.varint(),
		Settings: parseGroupSettings(c), Cursor: c.uvarint(), Totals: parseGroupTotals(c),
	}
	if e.Settings.Filter == nil {
		return e
	}
	e.FilterFrom = c.uvarint()
	for n := c.length(); n > 0 && c.err == nil; n-- {
		e.Earlier = append(e.Earlier, FilterPeriod{From: c.uvarint(), Filter: parseKeyFilter(c)})
	}
	return e
}

// How is the way in which messages were settled.
type How uint8

// The ways to settle. SettledState is for checkpoints, whose messages were already counted in the
// totals when they were settled.
const (
	SettledState     How = 0
	SettledAcked     How = 1
	SettledExpired   How = 2
	SettledCancelled How = 3
	SettledLost      How = 4
)

// OffsetRange is the half-open range of offsets [From, To).
type OffsetRange struct{ From, To uint64 }

// Settled records that a group has finished with messages. Entries are cumulative.
type Settled struct {
	Group  uint64
	How    How
	Ranges []OffsetRange // ascending, non-empty and non-overlapping
}

// maxSettledRanges keeps one entry well below partTarget, even if every delta takes ten bytes.
const maxSettledRanges = 32 << 10

// Settles splits ranges into entries of bounded size, because [BuildCheckpoint] cannot split an
// entry.
func Settles(group uint64, how How, ranges []OffsetRange) []Entry {
	var out []Entry
	for part := range slices.Chunk(ranges, maxSettledRanges) {
		out = append(out, Settled{Group: group, How: how, Ranges: part})
	}
	return out
}

// Type returns TypeSettled.
func (Settled) Type() EntryType { return TypeSettled }

// AppendTo appends the entry's bytes. Each range is encoded as its distance from the end of the
// previous range, and its length.
func (e Settled) AppendTo(dst []byte) []byte {
	return appendRanges(append(le.AppendUint64(dst, e.Group), byte(e.How)), e.Ranges)
}

func appendRanges(dst []byte, ranges []OffsetRange) []byte {
	dst = appendUvarint(dst, uint64(len(ranges)))
	var last uint64
	for _, r := range ranges {
		dst = appendUvarint(dst, r.From-last)
		dst = appendUvarint(dst, r.To-r.From)
		last = r.To
	}
	return dst
}

func parseSettled(c *cursor) Settled {
	return Settled{Group: c.u64(), How: How(c.upTo(byte(SettledLost))), Ranges: parseRanges(c)}
}

func parseRanges(c *cursor) []OffsetRange {
	n := c.length()
	if n > c.left()/2 { // a range takes at least two bytes
		c.fail(ErrSize)
	}
	if n == 0 || c.err != nil {
		return nil
	}
	ranges := make([]OffsetRange, 0, n)
	var last uint64
	for range n {
		from := last + c.uvarint()
		to := from + c.uvarint()
		if from < last || to <= from {
			c.fail(ErrEntry)
		}
		if c.err != nil {
			return ranges
		}
		ranges = append(ranges, OffsetRange{from, to})
		last = to
	}
	return ranges
}

// Attempt parks a message: the group moves past it and redelivers it when it is due. The newest
// entry for a group and offset wins. Settling the message cancels the entry.
type Attempt struct {
	Group, Offset uint64
	Attempts      uint32 // number of finished attempts
	Due           int64  // Unix microseconds; 0 = now
	Expires       int64  // 0 = never
	AppendTime    int64  // append time of the record
	Key           uint64 // hash of the record's key; 0 = it has none
	Priority      uint8  // priority of the record
	Retry         bool   // the message blocks its key until it is settled
	Count         uint8  // attempts that this entry adds to the totals; 0 in a checkpoint
	Error         string // why the last attempt ended
}

// Type returns TypeAttempt.
func (Attempt) Type() EntryType { return TypeAttempt }

// AppendTo appends the entry's bytes.
func (e Attempt) AppendTo(dst []byte) []byte {
	dst = appendUvarint(le.AppendUint64(dst, e.Group), e.Offset)
	dst = appendUvarint(dst, uint64(e.Attempts))
	dst = appendVarint(dst, e.Due)
	dst = appendVarint(dst, e.Expires)
	dst = appendVarint(dst, e.AppendTime)
	dst = append(le.AppendUint64(dst, e.Key), min(e.Priority, MaxPriority))
	dst = append(appendBool(dst, e.Retry), e.Count)
	return appendString(dst, cut(e.Error, MaxGroupReason))
}

func parseAttempt(c *cursor) Attempt {
	return Attempt{
		Group: c.u64(), Offset: c.uvarint(), Attempts: c.u32(), Due: c.varint(), Expires: c.varint(), AppendTime: c.varint(),
		Key: c.u64(), Priority: c.upTo(MaxPriority), Retry: c.bool(), Count: c.u8(), Error: c.most(MaxGroupReason),
	}
}

// cut truncates s to at most the given number of bytes, so that the entry can be parsed again. It
// does not split a character.
func cut(s string, most int) string {
	if len(s) <= most {
		return s
	}
	for n := most; n > most-utf8.UTFMax; n-- {
		if utf8.RuneStart(s[n]) {
			return s[:n]
		}
	}
	return s[:most]
}

// Adopted opens a shard that was added to a queue. The entries before it have created the queue's groups. Each
// later checkpoint repeats it.
type Adopted struct{}

// Type returns TypeAdopted.
func (Adopted) Type() EntryType { return TypeAdopted }

// AppendTo returns dst, because the entry has no fields.
func (Adopted) AppendTo(dst []byte) []byte { return dst }
