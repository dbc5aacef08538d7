// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage/vfs"
)

// GapsName is the file in a shard's directory that lists the ranges deleted by repairs.
const GapsName = "gaps.json"

// Gap is a range that a repair deleted, between two segments or after the last one. The next
// segment starts at its end, so offsets are never reused.
type Gap struct {
	FromSequence uint64 `json:"from_sequence"`
	ToSequence   uint64 `json:"to_sequence"` // exclusive
	FromOffset   uint64 `json:"from_offset"`
	ToOffset     uint64 `json:"to_offset"`  // exclusive
	Generation   uint64 `json:"generation"` // the highest that was seen
	AppendTime   int64  `json:"append_time"`
	RepairedAt   int64  `json:"repaired_at"`
	Reason       string `json:"reason"`
	Lost         string `json:"lost"` // directory that holds the original files
	// Shared means that the gap is part of the shard's history, so that every copy has it. Any other
	// gap may hide batches that this copy has confirmed to a leader.
	Shared bool `json:"shared,omitempty"`
}

type gapsFile struct {
	Format int   `json:"format"`
	Gaps   []Gap `json:"gaps"`
}

const (
	gapsFormat   = 1
	maxGapsBytes = 1 << 20
)

// ReadGaps returns the gaps recorded in a shard's directory. A missing file means no gaps.
func ReadGaps(fsys vfs.FS, dir string) ([]Gap, error) {
	name := path.Join(dir, GapsName)
	b, err := vfs.ReadFile(fsys, name, maxGapsBytes)
	if errors.Is(err, ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var f gapsFile
	if err := json.Unmarshal(b, &f); err != nil {
		return nil, &CorruptError{File: name, Reason: err.Error()}
	}
	if f.Format != gapsFormat {
		return nil, fmt.Errorf("read %s: unsupported format version %d: %w", name, f.Format, ErrNewerFormat)
	}
	for i, g := range f.Gaps {
		if g.ToSequence < g.FromSequence || g.ToOffset < g.FromOffset || (i > 0 && g.FromSequence < f.Gaps[i-1].ToSequence) {
			return nil, &CorruptError{File: name, Sequence: g.FromSequence, Offset: g.FromOffset, Reason: "the gaps recorded by repairs are out of order"}
		}
	}
	return f.Gaps, nil
}

// WriteGaps replaces the list of gaps, atomically and durably.
func WriteGaps(fsys vfs.FS, dir string, gaps []Gap) error {
	b, err := json.MarshalIndent(gapsFile{Format: gapsFormat, Gaps: gaps}, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, path.Join(dir, GapsName), append(b, '\n'))
}

// Gaps returns the ranges that repairs have deleted from the log, in order.
func (l *Disk) Gaps() []Gap {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.gaps)
}

// GapEndingAt returns the gap in front of the segment with this base.
func GapEndingAt(gaps []Gap, base uint64) (Gap, bool) {
	for _, g := range gaps {
		if g.ToSequence == base {
			return g, true
		}
	}
	return Gap{}, false
}

// gapAt returns the error for a sequence that no segment contains. The caller holds mu.
func (l *Disk) gapAt(seq uint64) error {
	for _, g := range l.gaps {
		if seq >= g.FromSequence && seq < g.ToSequence {
			return &GapError{FromSequence: g.FromSequence, ToSequence: g.ToSequence, FromOffset: g.FromOffset, ToOffset: g.ToOffset}
		}
	}
	return fmt.Errorf("no segment contains sequence %d: %w", seq, ErrOutOfRange)
}
