// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Errors for a body that does not parse.
var (
	ErrShort    = errors.New("the frame ends before its last field")
	ErrTrailing = errors.New("the frame has trailing bytes after its last field")
	ErrVarint   = errors.New("a length field is not a varint in its shortest form")
	ErrValue    = errors.New("a field has a value that the protocol does not define")
)

// ParseError reports where a body is malformed. The frame's bounds are known, so the lane stays
// usable. errors.As finds a *code.Error with code BadRequest in it, to send as the response.
type ParseError struct {
	Type Type
	// Pos is the position in the body, in bytes.
	Pos int
	Err error
}

func (e *ParseError) Error() string {
	return fmt.Sprintf("parse %s at byte %d: %v", e.Type, e.Pos, e.Err)
}

// Unwrap returns both the sentinel and the error to send to the peer.
func (e *ParseError) Unwrap() []error {
	return []error{e.Err, code.New(code.BadRequest, "%s", e.Error())}
}

// cursor walks a body. After the first error it returns zeros, so that a parser can read all its
// fields and check for an error once.
type cursor struct {
	body []byte
	pos  int
	typ  Type
	err  error
}

func (c *cursor) fail(err error) {
	if c.err == nil {
		c.err = &ParseError{Type: c.typ, Pos: c.pos, Err: err}
	}
}

// left returns the number of unread bytes. Every length is checked against it.
func (c *cursor) left() int { return len(c.body) - c.pos }

func (c *cursor) take(n int) []byte {
	if c.err != nil {
		return nil
	}
	if n > c.left() {
		c.fail(ErrShort)
		return nil
	}
	b := c.body[c.pos : c.pos+n : c.pos+n]
	c.pos += n
	return b
}

func (c *cursor) u8() uint8 {
	if b := c.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (c *cursor) u16() uint16 {
	if b := c.take(2); b != nil {
		return binary.LittleEndian.Uint16(b)
	}
	return 0
}

func (c *cursor) u32() uint32 {
	if b := c.take(4); b != nil {
		return binary.LittleEndian.Uint32(b)
	}
	return 0
}

func (c *cursor) u64() uint64 {
	if b := c.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// enum reads a byte that must not exceed last: a value this build does not know would otherwise be
// silently taken for something else.
func (c *cursor) enum(last uint8) uint8 {
	v := c.u8()
	if v > last {
		c.pos--
		c.fail(ErrValue)
		return 0
	}
	return v
}

func (c *cursor) bool() bool { return c.enum(1) == 1 }

// uvarint reads a length. Only the shortest form is accepted: one meaning, one encoding.
func (c *cursor) uvarint() uint64 {
	if c.err != nil {
		return 0
	}
	v, n := binary.Uvarint(c.body[c.pos:])
	switch {
	case n == 0:
		c.fail(ErrShort)
		return 0
	case n < 0 || n != uvarintSize(v):
		c.fail(ErrVarint)
		return 0
	}
	c.pos += n
	return v
}

func (c *cursor) string() string { return string(c.blob()) }

// blob reads a string without copying it: nil only after an error.
func (c *cursor) blob() []byte {
	n := c.uvarint()
	if c.err == nil && n > uint64(c.left()) {
		c.fail(ErrShort)
	}
	if c.err != nil {
		return nil
	}
	return c.take(int(n))
}

// within refuses a number out of these bounds.
func (c *cursor) within(v, least, most uint64) uint64 {
	if c.err == nil && (v < least || v > most) {
		c.fail(ErrValue)
		return 0
	}
	return v
}

// text reads a string of at most n bytes.
func (c *cursor) text(n int) string {
	p := c.blob()
	if len(p) > n {
		c.fail(ErrValue)
		return ""
	}
	return string(p)
}

// nameOrNone reads a string that follows NameRule or is empty.
func (c *cursor) nameOrNone() string {
	s := c.string()
	if c.err == nil && s != "" && !ValidName(s) {
		c.fail(ErrValue)
	}
	return s
}

// varint reads a signed number in zigzag form.
func (c *cursor) varint() int64 {
	v := c.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// unsigned63 reads a non-negative number that is stored in a signed type.
func (c *cursor) unsigned63() int64 {
	at, v := c.pos, c.uvarint()
	if v > math.MaxInt64 {
		c.pos = at
		c.fail(ErrValue)
		return 0
	}
	return int64(v)
}

func (c *cursor) logID() (id batch.LogID) {
	copy(id[:], c.take(len(id)))
	return id
}

// id reads a random id, which must not be 0, the value for none.
func (c *cursor) id() uint64 {
	v := c.u64()
	if v == 0 {
		c.fail(ErrValue)
	}
	return v
}

// count reads a u32 number of entries of at least size bytes each, and refuses one that the rest of
// the body cannot hold, before anything is allocated for it.
func (c *cursor) count(size int) int { return c.fitting(uint64(c.u32()), size) }

// fitting is the check of [cursor.count], for a number n that has been read and fits 32 bits.
func (c *cursor) fitting(n uint64, size int) int {
	if n*uint64(size) > uint64(c.left()) {
		c.fail(ErrShort)
	}
	if c.err != nil {
		return 0
	}
	return int(n)
}

// rest returns the remainder of the body, which must not be empty.
func (c *cursor) rest() []byte {
	if c.left() == 0 {
		c.fail(ErrShort)
	}
	return c.take(c.left())
}

// done returns the first error, or ErrTrailing when bytes are left over.
func (c *cursor) done() error {
	if c.left() > 0 {
		c.fail(ErrTrailing)
	}
	return c.err
}

func uvarintSize(v uint64) int {
	n := 1
	for v >= 0x80 {
		v >>= 7
		n++
	}
	return n
}

func varintSize(v int64) int { return uvarintSize(zigzag(v)) }

func zigzag(v int64) uint64 { return uint64(v)<<1 ^ uint64(v>>63) }

func blobSize(p []byte) int { return uvarintSize(uint64(len(p))) + len(p) }

func appendBlob(dst, p []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(p))), p...)
}

func stringSize(s string) int { return uvarintSize(uint64(len(s))) + len(s) }

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendBool(dst []byte, v bool) []byte {
	if v {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// Frame flags announce optional parts of a body. Each frame type has its own flag numbers.
const (
	// FlagFilters of Subscribe: filters follow the fixed part.
	FlagFilters uint8 = 1 << 0
	// FlagDurable of Subscribe: a cursor name follows the filters, if any. Of Subscribed: the
	// cursor's state in each shard follows the list.
	FlagDurable uint8 = 1 << 1
	// FlagHolder of Subscribe: a [Holder] follows the name.
	FlagHolder uint8 = 1 << 2
	// FlagCredit of Subscribe: the lane's first credit ends the body.
	FlagCredit uint8 = 1 << 3
	// FlagConditions of Publish: conditions precede the batch.
	FlagConditions uint8 = 1 << 0
	// FlagDerive of Publish: the records to derive are listed between the conditions and the batch.
	FlagDerive uint8 = 1 << 1
	// FlagGenerations of Publish: the generation of each condition follows the conditions.
	FlagGenerations uint8 = 1 << 2
	// FlagEpoch of Publish: the producer's family and epoch precede the batch.
	FlagEpoch uint8 = 1 << 3
	// FlagStaged of Publish: the number of a Kafka connection follows the epoch.
	FlagStaged uint8 = 1 << 4
	// FlagExternal of Publish: an external producer's secret follows the connection's number.
	FlagExternal uint8 = 1 << 5
	// FlagProbe of Publish: the log's number of shards precedes the batch, which is not stored.
	FlagProbe uint8 = 1 << 6
	// FlagAttempt of Publish: the attempt's number comes last before the batch.
	FlagAttempt uint8 = 1 << 7
	// FlagState of Watched: the body ends with Now and LastLoss. It is always set.
	FlagState uint8 = 1 << 0
	// FlagSums of Published: the derived counters' new values follow the fixed part.
	FlagSums uint8 = 1 << 0
	// FlagEarliest of Published: the shard's earliest offset follows the sums.
	FlagEarliest uint8 = 1 << 1
	// FlagLosers of Published: the records that were not stored follow the earliest offset.
	FlagLosers uint8 = 1 << 2
	// FlagRefusal of Published: the body of an Error ends the body.
	FlagRefusal uint8 = 1 << 3
	// FlagKeys of LogInfo: the log's key settings follow the list. It is always set.
	FlagKeys uint8 = 1 << 0
	// FlagPartitioner of LogInfo: the log's partitioner follows the key settings.
	FlagPartitioner uint8 = 1 << 1
	// FlagFirstShards of LogInfo: the log's original number of shards ends the body.
	FlagFirstShards uint8 = 1 << 2
	// FlagShardCount of Newest and GroupDone: the log's number of shards ends the body.
	FlagShardCount uint8 = 1 << 0
	// FlagStagedTimes of Newest: a time for each entry follows the entries.
	FlagStagedTimes uint8 = 1 << 1
	// FlagStrictStarts of Consume: see [Consume.StrictStarts].
	FlagStrictStarts uint8 = 1 << 0
	// FlagForks of Consumed: a list of forks follows the shards.
	FlagForks uint8 = 1 << 0
	// FlagTemporary of Consumed: a time for each shard follows the forks.
	FlagTemporary uint8 = 1 << 1
	// FlagSlice marks a Messages frame that holds a slice instead of a whole batch.
	FlagSlice uint8 = 1 << 0
	// FlagOffer of Messages: see [Messages.Offer].
	FlagOffer uint8 = 1 << 2
	// FlagExpiries of Messages: a list of expiry times follows the attempts.
	FlagExpiries uint8 = 1 << 3
	// FlagPrefetched of Messages: see [Messages.Prefetched].
	FlagPrefetched uint8 = 1 << 4
	// FlagOnDemand of Messages: see [Messages.OnDemand].
	FlagOnDemand uint8 = 1 << 5
	// FlagThrottled of Messages: see [Messages.Throttled].
	FlagThrottled uint8 = 1 << 6
	// FlagByteLimit of Flow: a limit in bytes follows the list.
	FlagByteLimit uint8 = 1 << 0
	// FlagStartWindow of Flow: the start window follows the byte limit.
	FlagStartWindow uint8 = 1 << 1
	// FlagCapacity of Flow: the capacity ends the body.
	FlagCapacity uint8 = 1 << 2
	// FlagSettings of GroupCommand: settings follow the fixed part.
	FlagSettings uint8 = 1 << 0
	// FlagKeep of GroupCommand and ScheduleCommand: the fields that an update keeps end the body.
	FlagKeep uint8 = 1 << 1
	// FlagUnmatched of GroupInfos: the number of messages that no group selects follows the groups.
	FlagUnmatched uint8 = 1 << 0
	// FlagDropped of GroupInfos: the number of dropped messages follows that of the unmatched ones.
	FlagDropped uint8 = 1 << 1
	// FlagCount of GroupQuery: the offset below which to count the messages ends the body.
	FlagCount uint8 = 1 << 0
	// FlagCounted of GroupInfos: that count, and whether it is exact, follow the number of dropped messages.
	FlagCounted uint8 = 1 << 2
	// FlagHeader of Browse: a header that the messages must have follows the fixed part.
	FlagHeader uint8 = 1 << 0
	// FlagLongestFirst of Browse: the start time after which to continue ends the body.
	FlagLongestFirst uint8 = 1 << 1
	// FlagShard of CursorList and CursorDelete: a shard number follows the fixed part.
	FlagShard uint8 = 1 << 0
	// FlagCommand of CursorDelete: the body ends with the request's id. It is always set.
	FlagCommand uint8 = 1 << 1
)

// flags returns the flags that this build knows of the type.
func (t Type) flags() uint8 {
	switch t {
	case TypeSubscribe:
		return FlagFilters | FlagDurable | FlagHolder | FlagCredit
	case TypeSubscribed:
		return FlagDurable
	case TypePublish, TypeCall:
		return FlagConditions | FlagDerive | FlagGenerations | FlagEpoch | FlagStaged | FlagExternal | FlagProbe | FlagAttempt
	case TypeWatched:
		return FlagState
	case TypePublished:
		return FlagSums | FlagEarliest | FlagLosers | FlagRefusal
	case TypeLogInfo:
		return FlagKeys | FlagPartitioner | FlagFirstShards
	case TypeNewest:
		return FlagShardCount | FlagStagedTimes
	case TypeConsume:
		return FlagStrictStarts
	case TypeConsumed:
		return FlagForks | FlagTemporary
	case TypeMessages:
		return FlagSlice | FlagOffer | FlagExpiries | FlagPrefetched | FlagOnDemand | FlagThrottled
	case TypeFlow:
		return FlagByteLimit | FlagStartWindow | FlagCapacity
	case TypeGroupCommand:
		return FlagSettings | FlagKeep
	case TypeScheduleCommand:
		return FlagKeep
	case TypeGroupDone:
		return FlagShardCount
	case TypeGroupQuery:
		return FlagCount
	case TypeGroupInfos:
		return FlagUnmatched | FlagDropped | FlagCounted
	case TypeBrowse:
		return FlagHeader | FlagLongestFirst
	case TypeCursorList:
		return FlagShard
	case TypeCursorDelete:
		return FlagShard | FlagCommand
	default:
		return 0
	}
}

// Flagged is a frame with optional parts. Flags is derived from the frame's fields, so callers
// never set flags themselves. Parse is ParseFlags with no flags.
type Flagged interface {
	Frame
	Flags() uint8
	ParseFlags(flags uint8, body []byte) error
}

// ParseFrame parses the body that follows h into a frame of h's type. It rejects whatever
// [Header.Supported] rejects, so unknown flags are never silently ignored.
func ParseFrame(h Header, f Frame, body []byte) error {
	if err := h.Supported(); err != nil {
		return err
	}
	if x, ok := f.(Flagged); ok {
		return x.ParseFlags(h.Flags, body)
	}
	return f.Parse(body)
}

// flags rejects flags that this build does not know.
func (c *cursor) flags(flags uint8) {
	if flags&^c.typ.flags() != 0 {
		c.fail(ErrValue)
	}
}

// shardCount reads a number of shards, which cannot be zero.
func (c *cursor) shardCount() uint32 {
	n := c.u32()
	if n == 0 {
		c.fail(ErrValue)
	}
	return n
}
