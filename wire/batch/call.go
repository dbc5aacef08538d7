// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Limits of calls. A call is a message whose publisher can get its outcome.
const (
	MaxReply     = 1 << 20 // bytes of a reply
	MinKeepReply = time.Second
	MaxKeepReply = 30 * 24 * time.Hour

	MaxErrorType    = 128     // bytes of an error reply's type
	MaxErrorMessage = 4 << 10 // bytes of its message

	// maxCallRows keeps an entry of a checkpoint below partTarget, even if each row has a reason.
	maxCallRows = 2048
)

// CallState is how a call has ended, if it has.
type CallState uint8

// The states of a call. All but CallPending are final.
const (
	CallPending   CallState = 0
	CallReplied   CallState = 1
	CallAcked     CallState = 2 // acked without a reply
	CallRejected  CallState = 3
	CallFailed    CallState = 4 // it used up the group's attempts
	CallExpired   CallState = 5
	CallCancelled CallState = 6 // cancelled, or its group was moved or deleted
	CallLost      CallState = 7 // the log deleted the message
	CallErrored   CallState = 8 // its reply is an error
)

// HasReply reports whether a [Reply] has ended the call.
func (s CallState) HasReply() bool { return s == CallReplied || s == CallErrored }

// ValidErrorType reports whether s can be the type of an error reply: 1 to [MaxErrorType] bytes of UTF-8
// without control characters.
func ValidErrorType(s string) bool {
	return s != "" && len(s) <= MaxErrorType && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// ErrorText joins the parts of an error reply, for a receiver that has only one field for them.
func ErrorText(errorType, message string) string {
	if message == "" {
		return errorType
	}
	return errorType + ": " + message
}

// Calls lists pending calls. In a checkpoint it has all of them. Elsewhere it announces those of one batch
// of records, and applies only if the log's next batch has the checksum.
type Calls struct {
	Checksum uint32 // see [Batch.ProducedChecksum]; 0 in a checkpoint
	Rows     []Call // by ascending offset
}

// Call is a message that awaits its outcome.
type Call struct {
	Offset     uint64
	Owner      uint64 // identifies the credential that published it
	Group      uint64 // the group whose settlement ends it
	Keep       int64  // how long the outcome is kept, in microseconds
	AppendTime int64  // append time of the record
	Expires    int64  // in its group, even if the record has no TTL (Unix microseconds); 0 = never
	Key        uint64 // hash of the record's key; 0 = it has none
	Priority   uint8  // priority of the record
}

// ProducedChecksum returns the checksum of the part of the batch that the producer wrote.
func (b Batch) ProducedChecksum() uint32 { return le.Uint32(b[posProducedCRC:]) }

// CallEntries splits rows into checkpoint entries of bounded size.
func CallEntries(rows []Call) (out []Entry) {
	for part := range slices.Chunk(rows, maxCallRows) {
		out = append(out, Calls{Rows: part})
	}
	return out
}

// Type returns TypeCalls.
func (Calls) Type() EntryType { return TypeCalls }

// AppendTo appends the entry's bytes. A row is encoded as its difference from the previous one.
func (e Calls) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(e.Checksum))
	dst = appendUvarint(dst, uint64(len(e.Rows)))
	var last Call
	for _, r := range e.Rows {
		dst = appendUvarint(dst, r.Offset-last.Offset)
		dst = appendUvarint(dst, r.Owner^last.Owner)
		dst = appendUvarint(dst, r.Group^last.Group)
		dst = appendVarint(dst, r.Keep-last.Keep)
		dst = appendVarint(dst, r.AppendTime-last.AppendTime)
		dst = appendVarint(dst, r.Expires-last.Expires)
		dst = appendUvarint(dst, r.Key^last.Key)
		dst = append(dst, min(r.Priority, MaxPriority))
		last = r
	}
	return dst
}

func parseCalls(c *cursor) Calls {
	e := Calls{Checksum: c.u32()}
	var r Call
	for n := c.length(); n > 0 && c.err == nil; n-- {
		r.Offset += c.uvarint()
		r.Owner ^= c.uvarint()
		r.Group ^= c.uvarint()
		r.Keep += c.varint()
		r.AppendTime += c.varint()
		r.Expires += c.varint()
		r.Key ^= c.uvarint()
		r.Priority = c.upTo(MaxPriority)
		e.Rows = append(e.Rows, r)
	}
	return e
}

// Reply ends a pending call with a worker's reply. If the call already has its reply, the entry is a copy
// that compaction has relocated. No checkpoint has one.
type Reply struct {
	Offset uint64
	Value  []byte // aliases the batch
	// ErrorType, unless empty, makes the reply an error whose message is Value.
	ErrorType string
}

// Type returns TypeReply.
func (Reply) Type() EntryType { return TypeReply }

// AppendTo appends the entry's bytes.
func (e Reply) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, e.Offset)
	dst = appendUvarint(dst, uint64(len(e.Value)))
	dst = append(dst, e.Value...)
	if e.ErrorType != "" {
		dst = appendString(dst, e.ErrorType)
	}
	return dst
}

func parseReply(c *cursor) Reply {
	e := Reply{Offset: c.uvarint(), Value: c.bytes(c.length())}
	if c.err != nil || c.left() == 0 {
		return e
	}
	e.ErrorType = c.most(MaxErrorType)
	if e.ErrorType == "" {
		c.fail(ErrEntry)
	}
	return e
}

// Outcomes lists the calls that have ended and are still kept. It appears only in checkpoints, because
// elsewhere the entries that end a message imply its outcome.
type Outcomes struct {
	Rows []Outcome // by ascending offset
}

// Outcome is how a call ended.
type Outcome struct {
	Offset   uint64
	Owner    uint64
	Until    int64  // Unix microseconds: when it is forgotten
	Sequence uint64 // sequence of the batch that holds the [Reply], if it has one
	Size     uint32 // bytes of the reply
	State    CallState
	Reason   string
}

// OutcomeEntries splits rows into checkpoint entries of bounded size.
func OutcomeEntries(rows []Outcome) (out []Entry) {
	for part := range slices.Chunk(rows, maxCallRows) {
		out = append(out, Outcomes{Rows: part})
	}
	return out
}

// Type returns TypeOutcomes.
func (Outcomes) Type() EntryType { return TypeOutcomes }

// AppendTo appends the entry's bytes. A row is encoded as its difference from the previous one.
func (e Outcomes) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(e.Rows)))
	var last Outcome
	for _, r := range e.Rows {
		dst = appendUvarint(dst, r.Offset-last.Offset)
		dst = appendUvarint(dst, r.Owner^last.Owner)
		dst = appendVarint(dst, r.Until-last.Until)
		dst = appendVarint(dst, int64(r.Sequence-last.Sequence))
		dst = appendUvarint(dst, uint64(r.Size))
		dst = append(dst, byte(r.State))
		dst = appendString(dst, cut(r.Reason, MaxGroupReason))
		last = r
	}
	return dst
}

func parseOutcomes(c *cursor) (e Outcomes) {
	var r Outcome
	for n := c.length(); n > 0 && c.err == nil; n-- {
		r.Offset += c.uvarint()
		r.Owner ^= c.uvarint()
		r.Until += c.varint()
		r.Sequence += uint64(c.varint())
		r.Size = c.u32()
		r.State = CallState(c.upTo(byte(CallErrored)))
		if r.State == CallPending {
			c.fail(ErrEntry)
		}
		r.Reason = c.most(MaxGroupReason)
		e.Rows = append(e.Rows, r)
	}
	return e
}
