// SPDX-License-Identifier: Apache-2.0

// Package storage stores the log of one shard (partition), on disk or in memory.
//
// A log is a series of batches. A sequence numbers a batch, and an offset numbers a record. The
// log's length is the sequence after its last batch. Batches are stored in segments. Each segment
// starts with a checkpoint of the shard's state, so recovery replays only the newest one. Older
// segments are sealed and never appended to. A derived state note lets a replay skip most of the
// newest segment too; see [OpenFromNote] and [Disk.RenewNote].
//
// To flush is to fsync. Every batch records the length that was flushed when it was written. [Open]
// uses this to distinguish a torn tail, an unflushed write that it truncates, from damage to
// flushed data, which it reports as a [CorruptError].
//
// Logs that flush at the same time can share one flush of a [Journal].
//
// The package does all I/O through [vfs.FS] and leaves no goroutine running when a call returns.
//
// This package is not an API: it changes freely between releases.
package storage

import (
	"log/slog"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Log is the log of one shard. [Disk] and [Memory] implement it, and package storagetest tests
// both.
//
// All methods are synchronous. Append, Flush and Read may run concurrently. Calls to Append and
// Truncate are serialized. A Flush in progress does not block Read, or an Append that needs no
// flush of its own.
type Log interface {
	// Append writes batches that the leader has assigned and that continue the log.
	//
	// If a batch starts a checkpoint, Append flushes the current segment and starts a new one. It
	// flushes the complete checkpoint and its directory entry before writing anything after it. If
	// a batch records a greater flushed length than this log's, Append flushes first, so the
	// recorded length is true on every disk.
	//
	// After an error, no batch from State().Length onwards remains in memory or on disk. Batches
	// before a segment boundary or required flush within the call may have been stored.
	Append(batches ...batch.Batch) error
	// Flush makes all earlier appends durable and returns the flushed length, which excludes an
	// incomplete checkpoint.
	Flush() (uint64, error)
	State() State
	// Segments describes every segment, oldest first. Append writes to the last one.
	Segments() []SegmentInfo
	// Read returns whole batches with sequences in [seq, until). It returns at most maxBytes, but
	// always at least one batch, and stops at the end of a segment. If the range is empty or seq is
	// the log's length, it returns nothing. The returned bytes never change.
	Read(seq, until uint64, maxBytes int) ([]byte, error)
	// ReadTo is like Read, but the result may alias buf.
	ReadTo(buf []byte, seq, until uint64, maxBytes int) ([]byte, error)
	// FindOffset returns the sequence of the record batch that holds offset, or of the first one
	// after it. If offset is the next to be assigned, it returns the log's length.
	FindOffset(offset uint64) (uint64, error)
	// FindTime returns the base offset of the first batch appended at or after us (Unix
	// microseconds). If there is none, it returns the next offset.
	FindTime(us int64) (uint64, error)
	// Truncate durably shortens the log to length.
	Truncate(length uint64) error
	// DropBefore removes the segments that are entirely before seq, except the newest, and returns
	// the bytes freed.
	DropBefore(seq uint64) (int64, error)
	// Replay calls fn with each batch of the newest segment in order, starting with the checkpoint.
	// The bytes are valid only during the call. A shard uses it to rebuild its state after opening
	// or truncating the log.
	Replay(fn func(batch.Batch) error) error
	// Close flushes the log if possible, waits for reads in flight and releases all resources.
	Close() error
}

// State describes a log at one moment.
type State struct {
	StartSequence uint64 // sequence of the first batch that is kept
	StartOffset   uint64
	Length        uint64 // sequence after the last batch
	NextOffset    uint64
	Generation    uint64 // generation of the last batch
	Flushed       uint64 // length that is flushed
	FlushedOffset uint64 // next offset at that length

	LastAppendTime   int64
	OldestAppendTime int64

	Bytes           int64 // total size of the segment files
	SegmentBytes    int64 // size of the newest segment, excluding its checkpoint
	CheckpointBytes int64 // size of the newest segment's checkpoint
	Segments        int

	// NeedsCheckpoint means that the next batch must start a checkpoint: the log is empty, or its tail is a gap that a
	// repair left.
	NeedsCheckpoint bool
	// Poisoned means that a flush failed: the log must be closed and opened again with CutTo = Flushed.
	Poisoned bool
}

// SegmentInfo describes a segment, for retention decisions.
type SegmentInfo struct {
	BaseSequence    uint64
	NextSequence    uint64
	BaseOffset      uint64
	NextOffset      uint64
	Generation      uint64 // generation of the last batch
	FirstAppendTime int64
	LastAppendTime  int64 // the highest
	Bytes           int64
}

// Limits and defaults of Options.
const (
	DefaultSegmentBytes = 256 << 20
	MinSegmentBytes     = 4 << 10
	DefaultMemoryBytes  = 64 << 20
)

// Clock tells the time.
type Clock interface{ Now() time.Time }

// Options of a log.
type Options struct {
	FS    vfs.FS // required for Disk
	Dir   string // the shard's directory
	ID    batch.LogID
	Shard uint32
	// SegmentBytes is the approximate size at which the caller starts a new segment. The log uses
	// it only to limit preallocation. The default is 256 MiB, and the minimum 4 KiB.
	SegmentBytes int64
	// ZeroAhead writes zeros past the end of the log, which makes flushing a small append faster.
	// It helps only if every append is flushed.
	ZeroAhead bool
	// DiskReserve is the free space, in bytes, that preallocation leaves untouched. Appends may use it.
	DiskReserve uint64
	// NoteHeaderBytes is the size from which the log remembers an appended batch's header, so that
	// [Disk.RenewNote] need not read the batch. Zero remembers none.
	NoteHeaderBytes int
	// MemoryBytes bounds a Memory log. Default 64 MiB.
	MemoryBytes int64
	// CutTo is the last known flushed length, for reopening after a failed flush. Later data is
	// discarded unread, because reading it would show the page cache and not the disk. All earlier
	// data must be intact.
	CutTo *uint64
	// FlushNote names the file that holds the log's [FlushNote], such as [Dir.Marker]. The log uses it
	// only while it exists. If the name is empty, there is no note.
	FlushNote string
	// Clock times flushes, and paces the writes of the flush note. If it is nil, every flush is noted.
	Clock Clock
	// Journal is that of the data directory, if Dir is a [Dir.ShardDir]. It must be set whenever the
	// shard is opened, if ShareFlushes was ever set for it in this run.
	Journal *Journal
	// ShareFlushes lets [Disk.FlushShared] use Journal. It helps only if every append is flushed.
	ShareFlushes bool
	// Files is a cache of open files shared between logs. If it is nil, the log has its own.
	Files  *Files
	Logger *slog.Logger
}
