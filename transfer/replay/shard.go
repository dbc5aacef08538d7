// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"margay.dev/node"
	"margay.dev/storage/inspect"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// This file finds a shard's best copy, and reads the state that its control entries leave.

// shard is the selected range of one copy.
type shard struct {
	Offsets
	shardCopy
	report *inspect.Report
	store  tier.Store

	start     batch.LogStart
	horizon   batch.Horizon
	rows      []batch.TierRow // in order
	groups    groups
	relocated map[uint64]location // by offset

	problems []string
}

// location is the position of a batch of relocated records.
type location struct {
	file string
	pos  int64
	size int
}

func openShard(ctx context.Context, copies []shardCopy, selected Offsets, store tier.Store) (*shard, error) {
	s := &shard{Offsets: selected, store: store, groups: groups{}, relocated: map[uint64]location{}}
	var failures error
	for _, c := range copies {
		report, err := inspect.Read(c.files, c.dir, inspect.Options{Quick: true})
		failures = errors.Join(failures, err)
		if err == nil && (s.report == nil || compareCopies(report, s.report) > 0) {
			s.shardCopy, s.report = c, report
		}
	}
	if failures != nil { // that copy might have been the most recent
		return nil, failures
	}
	if s.store == nil {
		s.store = tier.NewDir(s.files, node.DefaultTierDir(s.dataDir))
	}
	if err := s.readState(ctx); err != nil {
		return nil, err
	}
	for _, p := range s.report.Problems {
		newest := len(s.report.Segments) == 0 || p.File == s.report.Segments[len(s.report.Segments)-1].File
		if p.Severity == inspect.Unknown || (p.Severity == inspect.Damage && newest && s.To == endless) {
			s.problem("%s may lack its last records: %s", s.dir, p) // see [shard.records] for the earlier ones
		}
	}
	return s, nil
}

func (s *shard) problem(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.problems, text) { // a cache is read twice
		s.problems = append(s.problems, text)
	}
}

// endOf describes the last segment that has a batch.
func endOf(r *inspect.Report) segment.Summary {
	for _, s := range slices.Backward(r.Segments) {
		if s.Summary.Next > s.Summary.Base {
			return s.Summary
		}
	}
	return segment.Summary{}
}

// compareCopies ranks replicas as an election does. Of a majority, the best has every committed record. A
// longer copy of an earlier generation ends with records that were never committed.
func compareCopies(a, b *inspect.Report) int {
	x, y := endOf(a), endOf(b)
	return cmp.Or(cmp.Compare(x.Generation, y.Generation), cmp.Compare(x.Next, y.Next), cmp.Compare(len(b.Problems), len(a.Problems)))
}

// end returns the offset after the copy's last record.
func (s *shard) end() uint64 { return endOf(s.report).NextOffset }

func (s *shard) hasRecords() bool { return s.end() > s.From }

// segments returns the files from the first that may have a selected record. It includes the last two, because
// one of those has a complete checkpoint.
func (s *shard) segments() []inspect.Segment {
	all := s.report.Segments
	for len(all) > 2 && 0 < all[1].Summary.BaseOffset && all[1].Summary.BaseOffset < s.From {
		all = all[1:]
	}
	return all
}

// scanFiles visits the intact batches of [shard.segments], also those after damage.
func (s *shard) scanFiles(ctx context.Context, visit func(batch.Batch, location) error) error {
	for _, seg := range s.segments() {
		name := filepath.Join(s.dir, seg.File)
		f, err := s.files.OpenRead(name)
		if err != nil {
			return err
		}
		each := func(b batch.Batch, pos int64) error {
			return cmp.Or(ctx.Err(), visit(b, location{name, pos, len(b)}))
		}
		base, _, _ := segment.ParseName(seg.File)
		_, err = segment.Read(f, seg.Bytes, segment.Options{Base: base, Visit: each, Beyond: each})
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (s *shard) readState(ctx context.Context) error {
	if !s.hasRecords() {
		return nil
	}
	var checkpoint []batch.Entry
	return s.scanFiles(ctx, func(b batch.Batch, at location) error {
		if b.IsCarried() {
			return s.noteRelocated(b, at)
		}
		if b.IsSkip() { // it has no entries
			return nil
		}
		if !b.IsControl() {
			return s.groups.applySettlement(b)
		}
		entries, err := slices.Clone(b).Entries() // they may alias the batch
		if err != nil {
			return err
		}
		// A checkpoint replaces the state, but only once it is complete.
		if part, ok := entries[0].(batch.CheckpointPart); ok {
			if part.Index == 0 {
				checkpoint = nil
			}
			checkpoint = append(checkpoint, entries...)
			if !part.Last() {
				return nil
			}
			entries = checkpoint
			s.rows, s.groups = nil, groups{}
		}
		for _, e := range entries {
			s.apply(e)
		}
		return nil
	})
}

func (s *shard) apply(e batch.Entry) {
	switch e := e.(type) {
	case batch.LogStart:
		s.start = e
	case batch.Horizon:
		s.horizon = e
	case batch.Uploaded:
		s.rows = append(s.rows, batch.TierRow(e))
	default:
		s.groups.apply(e)
	}
}

// noteRelocated records where the selected records are that compaction has moved.
func (s *shard) noteRelocated(b batch.Batch, at location) error {
	// A repair that has deleted this batch has also deleted its records, although their offsets are older.
	repaired := s.To != endless && s.From <= b.BaseOffset() && b.BaseOffset() <= s.To
	var rec batch.Record
	for records := b.Records(); ; {
		more, err := records.Next(&rec)
		if !more || err != nil {
			return err
		}
		if offset := records.Offset(); repaired || s.selects(offset) {
			s.relocated[offset] = at
		}
	}
}

func (s *shard) selects(offset uint64) bool { return s.From <= offset && offset < s.To }
