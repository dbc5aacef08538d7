// SPDX-License-Identifier: Apache-2.0

// Package wire encodes and parses the frames that clients and brokers exchange on lanes
// (bidirectional streams). It works on byte slices, and rejects any body that does not match its
// type exactly.
//
// The format is specified in docs/formats/frames.md, with golden vectors in
// testdata/vectors/frames.
//
// This package is not an API: it changes freely between releases.
package wire

import (
	"encoding/binary"
	"iter"
	"strconv"
	"time"

	"margay.dev/wire/code"
)

const (
	// HeaderSize is the size of the fixed frame header.
	HeaderSize = 16
	// Magic opens every frame header: "MG" in little-endian order.
	Magic uint16 = 0x474d
	// MaxFrame bounds the body of a frame.
	MaxFrame = 16 << 20
	// MaxFrameBeforeAuth bounds the body of a frame until the connection is authenticated, so an
	// unauthenticated client gets no more memory than a token needs.
	MaxFrameBeforeAuth = 64 << 10
)

// Type identifies the kind of a frame. The numbers are frozen.
type Type uint8

// The frame types. Numbers 0 and 255 are never assigned.
const (
	TypeHello         Type = 1
	TypeHelloOk       Type = 2
	TypeAuth          Type = 3
	TypeAuthOk        Type = 4
	TypeError         Type = 5
	TypePing          Type = 6
	TypePong          Type = 7
	TypeGoodbye       Type = 8
	TypeLookup        Type = 10
	TypeLogInfo       Type = 11
	TypeOffsets       Type = 12
	TypeOffsetsOk     Type = 13
	TypePublish       Type = 20
	TypePublished     Type = 21
	TypeWaiting       Type = 22
	TypeSubscribe     Type = 30
	TypeSubscribed    Type = 31
	TypeDeliver       Type = 32
	TypeGap           Type = 33
	TypeProgress      Type = 34
	TypeEnd           Type = 35
	TypeUnsubscribe   Type = 36
	TypeDeliverSlice  Type = 37
	TypeCommit        Type = 38
	TypeCommitted     Type = 39
	TypeCursorList    Type = 40
	TypeCursors       Type = 41
	TypeCursorDelete  Type = 42
	TypeDone          Type = 43
	TypeProducerState Type = 44
	TypeProducerLast  Type = 45
	TypeSetLast       Type = 46
	TypeClearLast     Type = 47
	TypeTrim          Type = 48
	TypeTrimmed       Type = 49
	TypeGet           Type = 50
	TypeGot           Type = 51
	TypeList          Type = 52
	TypeListed        Type = 53
	TypeCount         Type = 54
	TypeCounted       Type = 55
	TypeWatch         Type = 56
	TypeWatched       Type = 57
	TypeWatchEntries  Type = 58
	TypeWatchDone     Type = 59
	TypeUnwatch       Type = 60
	TypeWatchEnd      Type = 61
	TypeConsume       Type = 62
	TypeConsumed      Type = 63
	TypeMessages      Type = 64
	TypeSettle        Type = 65
	TypeSettled       Type = 66
	TypeExtend        Type = 67
	TypeExtended      Type = 68
	TypeFlow          Type = 69
	TypeLeave         Type = 70
	TypeConsumeEnd    Type = 71
	TypeGroupCommand  Type = 72
	TypeGroupDone     Type = 73
	TypeGroupQuery    Type = 74
	TypeGroupInfos    Type = 75
	TypeBrowse        Type = 76
	TypeBrowsed       Type = 77
	TypeFollow        Type = 78
	TypeRoutes        Type = 79
	TypeBrokers       Type = 80
	TypeProducerClose Type = 81
	TypeGroupChanged  Type = 82
	TypeReadCopy      Type = 83
	TypeCopyBounds    Type = 84
	TypeCopyData      Type = 85

	TypeConnectionList  Type = 86
	TypeConnections     Type = 87
	TypeConnectionClose Type = 88

	TypeScatter    Type = 89
	TypeSurvey     Type = 90
	TypePlacement  Type = 91
	TypeGetNewest  Type = 92
	TypeListNewest Type = 93
	TypeNewest     Type = 94

	TypeSlot          Type = 100
	TypeListenerCall  Type = 101
	TypeListenerReply Type = 102

	TypePlace  Type = 103
	TypePlaced Type = 104

	TypeNextRecord Type = 105
	TypeHoleList   Type = 106
	TypeHoles      Type = 107

	TypeScheduleCommand Type = 110
	TypeScheduleDone    Type = 111
	TypeScheduleQuery   Type = 112
	TypeSchedules       Type = 113

	TypeFindLoss   Type = 120
	TypeLoss       Type = 121
	TypeAcceptLoss Type = 122

	TypeCall        Type = 130
	TypeAwaitCall   Type = 131
	TypeCallOutcome Type = 132

	TypeCopyFrom  Type = 140
	TypeCopyRound Type = 141
	TypeCopyEvent Type = 142

	TypeShardTime Type = 150

	TypeResponseLimit Type = 160
	TypeOversized     Type = 161
	TypeGotSmall      Type = 162

	TypeImport Type = 170

	TypeCredit       Type = 180
	TypeRouteChanges Type = 185

	TypeCompact    Type = 200
	TypeCompaction Type = 201
	TypeErase      Type = 202
	TypeErased     Type = 203

	TypeKeptRequest Type = 210
)

// typeNames names the types this build knows, and so is the list of them.
var typeNames = [...]string{
	TypeHello: "hello", TypeHelloOk: "hello_ok", TypeAuth: "auth", TypeAuthOk: "auth_ok", TypeError: "error",
	TypePing: "ping", TypePong: "pong", TypeGoodbye: "goodbye",
	TypeLookup: "lookup", TypeLogInfo: "log_info", TypeOffsets: "offsets", TypeOffsetsOk: "offsets_ok",
	TypePublish: "publish", TypePublished: "published", TypeWaiting: "waiting",
	TypeSubscribe: "subscribe", TypeSubscribed: "subscribed", TypeDeliver: "deliver", TypeGap: "gap",
	TypeProgress: "progress", TypeEnd: "end", TypeUnsubscribe: "unsubscribe", TypeDeliverSlice: "deliver_slice",
	TypeCommit: "commit", TypeCommitted: "committed", TypeCursorList: "cursor_list", TypeCursors: "cursors",
	TypeCursorDelete: "cursor_delete", TypeDone: "done", TypeProducerState: "producer_state",
	TypeProducerLast: "producer_last", TypeSetLast: "set_last", TypeClearLast: "clear_last",
	TypeTrim: "trim", TypeTrimmed: "trimmed",
	TypeGet: "get", TypeGot: "got", TypeList: "list", TypeListed: "listed", TypeCount: "count", TypeCounted: "counted",
	TypeWatch: "watch", TypeWatched: "watched", TypeWatchEntries: "watch_entries", TypeWatchDone: "watch_done",
	TypeUnwatch: "unwatch", TypeWatchEnd: "watch_end",
	TypeConsume: "consume", TypeConsumed: "consumed", TypeMessages: "messages", TypeSettle: "settle",
	TypeSettled: "settled", TypeExtend: "extend", TypeExtended: "extended", TypeFlow: "flow",
	TypeLeave: "leave", TypeConsumeEnd: "consume_end", TypeGroupCommand: "group_command", TypeGroupDone: "group_done",
	TypeGroupQuery: "group_query", TypeGroupInfos: "group_infos", TypeBrowse: "browse", TypeBrowsed: "browsed",
	TypeFollow: "follow", TypeRoutes: "routes", TypeBrokers: "brokers", TypeRouteChanges: "route_changes",
	TypeProducerClose: "producer_close", TypeGroupChanged: "group_changed", TypeShardTime: "shard_time",
	TypeReadCopy: "read_copy", TypeCopyBounds: "copy_bounds", TypeCopyData: "copy_data",
	TypeConnectionList: "connection_list", TypeConnections: "connections", TypeConnectionClose: "connection_close",
	TypeScatter: "scatter", TypeSurvey: "survey", TypePlacement: "placement",
	TypeGetNewest: "get_newest", TypeListNewest: "list_newest", TypeNewest: "newest",
	TypeSlot: "slot", TypeListenerCall: "listener_call", TypeListenerReply: "listener_reply",
	TypePlace: "place", TypePlaced: "placed",
	TypeNextRecord: "next_record", TypeHoleList: "hole_list", TypeHoles: "holes",

	TypeScheduleCommand: "schedule_command", TypeScheduleDone: "schedule_done",
	TypeScheduleQuery: "schedule_query", TypeSchedules: "schedules",

	TypeFindLoss: "find_loss", TypeLoss: "loss", TypeAcceptLoss: "accept_loss",

	TypeCall: "call", TypeAwaitCall: "await_call", TypeCallOutcome: "call_outcome",

	TypeCopyFrom: "copy_from", TypeCopyRound: "copy_round", TypeCopyEvent: "copy_event",

	TypeResponseLimit: "response_limit", TypeOversized: "oversized", TypeGotSmall: "got_small",

	TypeImport: "import",

	TypeCredit: "credit",

	TypeCompact: "compact", TypeCompaction: "compaction", TypeErase: "erase", TypeErased: "erased",

	TypeKeptRequest: "kept_request",
}

// Known reports whether this build knows the type.
func (t Type) Known() bool { return int(t) < len(typeNames) && typeNames[t] != "" }

// String returns the name of the type as docs/formats/frames.md writes it.
func (t Type) String() string {
	if t.Known() {
		return typeNames[t]
	}
	return "type_" + strconv.Itoa(int(t))
}

// Frame is the body of a frame. Most frames implement it with a [codec].
type Frame interface {
	Type() Type
	// Size returns the number of bytes that Append adds.
	Size() int
	// Append appends the body. It checks no field.
	Append(dst []byte) []byte
	// Parse reads a body without flags; see [Flagged] for the others. It consumes the body exactly, and
	// checks every length before it allocates. Byte slices alias the body, and strings are copies. A frame
	// that is parsed into again reuses its lists.
	Parse(body []byte) error
}

// Header is the fixed part of a frame.
type Header struct {
	Type  Type
	Flags uint8
	// Size of the body in bytes.
	Size uint32
	// Corr is the correlation id. The requester chooses it and every response frame repeats it. It
	// is 0 in frames that are not responses.
	Corr uint64
}

// Supported returns nil if this build can read the frame's body, or an error with code Unsupported
// for an unknown type or flag. The receiver skips such a frame and responds with that error under
// the frame's correlation id. The lane and the connection stay open.
func (h Header) Supported() error {
	if !h.Type.Known() {
		return code.New(code.Unsupported, "frame %s: unknown type", h.Type)
	}
	if unknown := h.Flags &^ h.Type.flags(); unknown != 0 {
		return code.New(code.Unsupported, "frame %s: unknown flags %#02x", h.Type, unknown)
	}
	return nil
}

// ParseHeader reads a frame header. An error means that the peer does not speak this protocol:
// nothing after the header can be trusted, and the connection must be closed.
func ParseHeader(b [HeaderSize]byte) (Header, error) {
	if m := binary.LittleEndian.Uint16(b[0:]); m != Magic {
		return Header{}, code.New(code.Protocol, "not a Margay frame: magic number is %#04x, want %#04x", m, Magic)
	}
	h := Header{
		Type:  Type(b[2]),
		Flags: b[3],
		Size:  binary.LittleEndian.Uint32(b[4:]),
		Corr:  binary.LittleEndian.Uint64(b[8:]),
	}
	if h.Size > MaxFrame {
		return Header{}, code.New(code.Protocol, "frame %s: body of %d bytes exceeds %d", h.Type, h.Size, MaxFrame).
			With(code.DetailLimit, MaxFrame)
	}
	return h, nil
}

// AppendHeader appends the header of a frame whose body the caller appends next.
func AppendHeader(dst []byte, h Header) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, Magic)
	dst = append(dst, byte(h.Type), h.Flags)
	dst = binary.LittleEndian.AppendUint32(dst, h.Size)
	return binary.LittleEndian.AppendUint64(dst, h.Corr)
}

// AppendFrame appends a whole frame. It does not allocate if dst has enough capacity and f is a
// pointer that the caller reuses.
func AppendFrame(dst []byte, corr uint64, f Frame) []byte {
	h := Header{Type: f.Type(), Size: uint32(f.Size()), Corr: corr}
	if x, ok := f.(Flagged); ok {
		h.Flags = x.Flags()
	}
	return f.Append(AppendHeader(dst, h))
}

// Done is the response to a request that has completed durably and returns no data.
type Done struct{}

// Error is the final response to any failed request.
type Error struct {
	Code         code.Code
	Class        code.Class
	RetryAfterMs uint32
	Generation   uint64
	Address      string
	Message      string
	Details      code.Details
}

// maxMessage bounds the text of an error: a message is for a person to read.
const maxMessage = 1024

// Each word of [code.Details.Refused] that is not zero travels as a detail.
const (
	firstRefusedKey = 64
	refusedWords    = 160 // enough for the records of a batch
)

// refusedDetails yields the keys and values that encode the set.
func refusedDetails(set code.Indexes) iter.Seq2[byte, uint64] {
	return func(yield func(byte, uint64) bool) {
		for n, word := range set.Words() {
			if n >= refusedWords || !yield(byte(firstRefusedKey+n), word) {
				return
			}
		}
	}
}

// detailCount returns the number of encoded details.
func (f *Error) detailCount() int {
	n := f.Details.Len()
	for range refusedDetails(f.Details.Refused) {
		n++
	}
	return n
}

// NewError returns the frame for any error (see code.From). It truncates the message to 1 KiB.
func NewError(err error) *Error {
	e := code.From(err)
	message := e.Message
	if len(message) > maxMessage {
		message = message[:maxMessage]
	}
	return &Error{
		Code: e.Code, Class: e.Class, RetryAfterMs: milliseconds(e.RetryAfter), Generation: e.Generation,
		Address: e.Address, Message: message, Details: e.Details,
	}
}

// Err returns the frame as a Go error.
func (f *Error) Err() *code.Error {
	return &code.Error{
		Code: f.Code, Class: f.Class, RetryAfter: time.Duration(f.RetryAfterMs) * time.Millisecond,
		Generation: f.Generation, Address: f.Address, Message: f.Message, Details: f.Details,
	}
}

// milliseconds rounds up, so that clients do not retry too early.
func milliseconds(d time.Duration) uint32 {
	ms := (max(d, 0) + time.Millisecond - 1) / time.Millisecond
	return uint32(min(ms, 1<<32-1))
}

// Type returns TypeError.
func (*Error) Type() Type { return TypeError }

// Size returns the size of the body.
func (f *Error) Size() int {
	return 16 + stringSize(f.Address) + stringSize(f.Message) + 9*f.detailCount()
}

// Append appends the body.
func (f *Error) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, uint16(f.Code))
	dst = append(dst, byte(f.Class))
	dst = binary.LittleEndian.AppendUint32(dst, f.RetryAfterMs)
	dst = binary.LittleEndian.AppendUint64(dst, f.Generation)
	dst = appendString(dst, f.Address)
	dst = appendString(dst, f.Message)
	dst = append(dst, byte(f.detailCount()))
	for k := code.DetailEarliest; k <= code.LastDetail; k++ {
		if v, ok := f.Details.Get(k); ok {
			dst = binary.LittleEndian.AppendUint64(append(dst, byte(k)), v)
		}
	}
	for k, v := range refusedDetails(f.Details.Refused) {
		dst = binary.LittleEndian.AppendUint64(append(dst, k), v)
	}
	return dst
}

// Parse reads the body. It skips details of unknown kinds, since details are only informational.
// Their order is fixed, so that one error has one encoding.
func (f *Error) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeError}
	f.Code = code.Code(c.u16())
	f.Class = code.Class(c.u8())
	if f.Code == 0 || f.Class < code.ClassRefused || f.Class > code.ClassUnknown {
		c.fail(ErrValue)
	}
	f.RetryAfterMs = c.u32()
	f.Generation = c.u64()
	f.Address = c.string()
	f.Message = c.string()
	f.Details = code.Details{}
	last := code.Detail(0)
	var refused []uint64
	for n := c.u8(); n > 0 && c.err == nil; n-- {
		k, v := code.Detail(c.u8()), c.u64()
		if k <= last || (k == code.DetailShard && v > 1<<32-1) {
			c.fail(ErrValue)
		}
		last = k
		f.Details.Put(k, v)
		if word := int(k) - firstRefusedKey; word >= len(refused) && word < refusedWords {
			refused = append(refused, make([]uint64, word-len(refused))...)
			refused = append(refused, v)
		}
	}
	f.Details.Refused = code.IndexesOf(refused)
	return c.done()
}
