// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"bytes"
	"math"
	"time"
)

// Cursor records a durable subscription's position in this shard. The newest entry for a name wins.
type Cursor struct {
	Name       string
	Offset     uint64 // offset of the next record to read
	Generation uint64 // generation of the preceding record, to detect truncation; 0 if unknown
	Epoch      uint64 // rises each time the cursor is opened; older epochs cannot commit
	Updated    int64  // Unix microseconds
	Removed    bool   // deleted, or expired from disuse
}

// Type returns TypeCursor.
func (Cursor) Type() EntryType { return TypeCursor }

// AppendTo appends the entry's bytes.
func (e Cursor) AppendTo(dst []byte) []byte {
	dst = appendString(dst, e.Name)
	dst = appendUvarint(dst, e.Offset)
	dst = appendUvarint(dst, e.Generation)
	dst = appendUvarint(dst, e.Epoch)
	dst = appendVarint(dst, e.Updated)
	return appendBool(dst, e.Removed)
}

func parseCursor(c *cursor) Cursor {
	return Cursor{
		Name: c.str(), Offset: c.uvarint(), Generation: c.uvarint(), Epoch: c.uvarint(), Updated: c.varint(), Removed: c.bool(),
	}
}

// MaxLast limits the size of a [Last] entry's batch, in bytes. Every checkpoint of the shard
// repeats the entry while its session lives.
const MaxLast = 64 << 10

// Last is a session's last will: a record that is published if the session ends without being
// closed. The newest entry for an id wins.
type Last struct {
	ID      uint64        // the session's random id, also the batch's producer id
	Grace   time.Duration // whole milliseconds that the session may be silent after a broker restart
	Removed bool          // published, or withdrawn by the session
	Batch   Batch         // batch of one record, as a producer sends it; nil exactly when Removed
}

// Type returns TypeLast.
func (Last) Type() EntryType { return TypeLast }

// AppendTo appends the entry's bytes.
func (e Last) AppendTo(dst []byte) []byte {
	dst = le.AppendUint64(dst, e.ID)
	dst = appendUvarint(dst, uint64(graceMs(e.Grace)))
	dst = appendBool(dst, e.Removed)
	return append(dst, e.Batch...)
}

// graceMs clamps d to the encodable range. An out-of-range entry would make the log unreadable.
func graceMs(d time.Duration) uint32 {
	return uint32(min(max(d, 0)/time.Millisecond, math.MaxUint32))
}

// parseLast parses a last will. It copies the batch without validating it.
func parseLast(c *cursor) Last {
	e := Last{ID: c.u64(), Grace: time.Duration(c.u32()) * time.Millisecond, Removed: c.bool()}
	if e.Removed != (c.left() == 0) {
		c.fail(ErrEntry)
	}
	if n := c.left(); n > 0 {
		e.Batch = bytes.Clone(c.bytes(n))
	}
	return e
}

// Verdict records that a request was decided, so that a copy that arrives late is not applied. The newest
// entry for a request wins.
type Verdict struct {
	Request [12]byte // identifies the request in its shard
	// Outcome is the number of the attempt that was decided if the request is a write, and otherwise its
	// result.
	Outcome uint32
	At      int64 // Unix microseconds
}

// Type returns TypeVerdict.
func (Verdict) Type() EntryType { return TypeVerdict }

// AppendTo appends the entry's bytes.
func (e Verdict) AppendTo(dst []byte) []byte {
	return appendVarint(appendUvarint(append(dst, e.Request[:]...), uint64(e.Outcome)), e.At)
}

func parseVerdict(c *cursor) (e Verdict) {
	copy(e.Request[:], c.bytes(len(e.Request)))
	e.Outcome, e.At = c.u32(), c.varint()
	return e
}
