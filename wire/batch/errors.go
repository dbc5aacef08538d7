// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"errors"
	"fmt"
)

// What can be wrong with encoded bytes. They come wrapped in a *FormatError that says where.
var (
	// ErrShort means that bytes are missing: the input ends before the batch does.
	ErrShort = errors.New("the batch is truncated")
	// ErrMagic means that no batch, or no slice, begins here.
	ErrMagic = errors.New("not a record batch or slice (wrong magic number)")
	// ErrVersion means that a newer release wrote the batch.
	ErrVersion = errors.New("format version is not known to this release")
	// ErrAttributes means an attribute or record flag that is unknown or not allowed here.
	ErrAttributes = errors.New("attributes or flags are unknown or not allowed here")
	// ErrChecksum means that the bytes are not those that were written.
	ErrChecksum = errors.New("checksum does not match")
	// ErrSize means that sizes contradict each other or the absolute bounds.
	ErrSize = errors.New("declared sizes do not match the data")
	// ErrCount means that the count of records or entries is zero or cannot fit.
	ErrCount = errors.New("record or entry count is zero or does not match the data size")
	// ErrVarint means a varint that is longer than it need be, or than 64 bits.
	ErrVarint = errors.New("varint is not in its shortest form")
	// ErrLimit means a well-formed batch that is above a configured limit.
	ErrLimit = errors.New("a size or count exceeds its limit")
	// ErrSchedule means a delay or time to live that is negative, out of range, or lets the record
	// expire before it is due (0 < TTL <= delay); or an attribute that says otherwise than the records.
	ErrSchedule = errors.New("delay or time to live is out of range, expires the record before it is due, or contradicts the batch attributes")
	// ErrTimestamp means a timestamp that leaves 64 bits, or a first delta that is not zero.
	ErrTimestamp = errors.New("timestamp is out of range")
	// ErrProducer means a producer id without a sequence, or a sequence without an id.
	ErrProducer = errors.New("producer id and producer sequence must be set together")
	// ErrAssigned means that a producer filled the part that belongs to the leader.
	ErrAssigned = errors.New("the producer set header fields that only the broker may assign")
	// ErrCompression means a body that does not decompress to its declared size.
	ErrCompression = errors.New("body does not decompress to its declared size")
	// ErrDedup means a dedup id that does not stand alone in its batch, or has a size that none may have.
	ErrDedup = errors.New("a dedup id must have 1 to 128 bytes and be in a single-record batch with the dedup flag")
	// ErrSlice means records of a slice that do not rise, or that its source does not have.
	ErrSlice = errors.New("slice records are out of order or missing from the source batch")
	// ErrCarried means a carried record whose first place is not one before its batch.
	ErrCarried = errors.New("a record relocated by compaction must have a lower offset than its new batch")
	// ErrSettlement means a settlement out of bounds, or beside a dedup id.
	ErrSettlement = errors.New("a settlement must cover 1 to 10000 messages of one group and cannot be combined with a dedup id")
	// ErrPriority means a priority that is none.
	ErrPriority = errors.New("an encoded priority must be 1 to 9; priority 0 is expressed by omitting it")
	// ErrUnknownEntry means a control entry of a newer release: the log must not be opened by this one.
	ErrUnknownEntry = errors.New("the log contains a control entry (broker metadata) unknown to this release")
	// ErrEntry means a control entry whose fields contradict each other.
	ErrEntry = errors.New("a control entry (broker metadata) has inconsistent fields")
)

// What Builder.Add refuses.
var (
	// ErrFull means that the record fits a batch, but not this one any more: build it, reset, add again.
	ErrFull = errors.New("batch is full")
	// ErrTooLarge means that the record is above a limit and fits no batch.
	ErrTooLarge = errors.New("record is too large")
)

// FormatError says what was being done, at which byte of the batch, and which rule was broken.
type FormatError struct {
	Op  string // "check stored batch", "read record", ...
	Pos int    // byte position within the batch or slice (within the decompressed body for its errors)
	Err error  // one of the sentinels above
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%s at byte %d: %v", e.Op, e.Pos, e.Err)
}

func (e *FormatError) Unwrap() error { return e.Err }

func fault(op string, pos int, err error) error {
	return &FormatError{Op: op, Pos: pos, Err: err}
}
