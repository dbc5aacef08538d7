// SPDX-License-Identifier: Apache-2.0

// Package inspect examines a shard's directory offline and reports its contents and any damage.
// Only [Fetch] and [Repair] change files, and they back them up first.
//
// This package is not an API: it changes freely between releases.
package inspect

import (
	"fmt"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// Severity classifies the effect of a problem on the shard.
type Severity uint8

// The severities, mildest first.
const (
	Derived Severity = iota // a bad index, which the next start rebuilds
	Torn                    // an incomplete unflushed write, which the next start truncates
	Damage                  // flushed data is damaged: the shard does not open
	Unknown                 // a file of a newer release or of another log: nothing here may be changed
)

func (s Severity) String() string {
	switch s {
	case Derived:
		return "derived"
	case Torn:
		return "torn tail"
	case Damage:
		return "damage"
	case Unknown:
		return "unknown format or foreign"
	}
	return fmt.Sprintf("severity %d", uint8(s))
}

// Problem describes one defect in a shard's files.
type Problem struct {
	Severity Severity
	File     string
	Pos      int64  // where in the file it begins
	Sequence uint64 // expected sequence at Pos
	Offset   uint64 // expected base offset at Pos
	Reason   string
	Remedy   string // what the next start or a repair would do
}

func (p Problem) String() string {
	return fmt.Sprintf("%s: %s at byte %d, sequence %d, offset %d: %s; %s", p.Severity, p.File, p.Pos, p.Sequence, p.Offset, p.Reason, p.Remedy)
}

// Segment is one segment file.
type Segment struct {
	File    string
	Summary segment.Summary // summary of the leading intact batches; Size is their end
	Bytes   int64           // size of the file
	// Read is true if the whole segment was scanned. The counts are valid only then.
	Read       bool
	Batches    int
	Records    uint64 // records with offsets, including the Expired tombstones
	Expired    uint64
	Carried    uint64 // records relocated here by compaction, which keep their old offsets
	Checkpoint int64  // bytes of the checkpoint that it opens with
	Index      string // "right", "missing", "wrong", or "none" for the newest segment
}

// Report describes the contents of a shard's directory.
type Report struct {
	Dir      string
	ID       batch.LogID
	Shard    uint32
	Segments []Segment // oldest first
	Gaps     []storage.Gap
	Problems []Problem // oldest segment first
	// Sound is true if there are no problems other than those that the next start repairs.
	Sound bool
}

// Options configures [Read].
type Options struct {
	// Quick reads only the header, index and last batch of each sealed segment, as startup does.
	Quick bool
	// Visit, if set, is called with every intact batch, including those after damage. The bytes are
	// valid only during the call. It cannot be used with Quick.
	Visit func(file string, pos int64, b batch.Batch) error
	// Progress, if set, is called periodically with the bytes read and the total.
	Progress func(done, total int64)
}
