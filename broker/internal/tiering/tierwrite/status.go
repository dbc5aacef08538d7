// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"cmp"
	"fmt"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/tier"
)

// warnRows is the size of a manifest from which the operator is warned of its limit.
const warnRows = shard.RowLimit / 10 * 8

// Backlog describes the sealed segments of a shard that have no row.
type Backlog struct {
	Bytes int64
	Since int64 // when the oldest was sealed, in Unix microseconds; zero if there is none
}

// BacklogOf returns the backlog of a shard with the given files. It is empty unless the shard is tiered.
func BacklogOf(v *shard.View, files []storage.SegmentInfo) (b Backlog) {
	if !v.Tiered() {
		return b
	}
	done := max(v.Manifest.End().Sequence, v.LocalStart().Sequence)
	for i := 0; i+1 < len(files); i++ {
		if files[i].NextSequence > done {
			b.Bytes += files[i].Bytes
			b.Since = cmp.Or(b.Since, files[i+1].FirstAppendTime)
		}
	}
	return b
}

// Failure returns the error of an upload, check or sweep that has not succeeded since, or nil. Any
// goroutine may call it.
func (s *Shard) Failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.heal.err, s.upload.err, s.check.err, s.sweep.err, s.parts.failure())
}

// Warnings describes what needs an operator's attention. Any goroutine may call it.
func (s *Shard) Warnings() (all []string) {
	s.mu.Lock()
	swept, faulty := s.swept, len(s.heal.faulty)
	s.mu.Unlock()
	if faulty > 0 {
		all = append(all, fmt.Sprintf("objects in %s are missing, damaged or archived (%d): their segments stay on the disks, "+
			"and are uploaded again", s.Writer.store, faulty))
	}
	if len(swept.missing) > 0 {
		all = append(all, missingText(s.Writer.store, swept))
	}
	if duplicates := s.withRows(swept.duplicates); len(duplicates) > 0 {
		all = append(all, fmt.Sprintf("objects in %s are unused second copies of segments (%s): remove them with `margay tier prune --yes`",
			s.Writer.store, sample(duplicates)))
	}
	if len(swept.recordless) > 0 {
		all = append(all, fmt.Sprintf("objects in %s are unused, and hold no record that the log lacks (%s): remove them with `margay tier prune --yes`",
			s.Writer.store, sample(swept.recordless)))
	}
	if len(swept.strays) > 0 {
		all = append(all, straysText(s.Writer.store, swept.strays))
	}
	if m := s.View.Load().Manifest; m != nil && len(m.Rows) >= warnRows {
		all = append(all, fmt.Sprintf("the shard has %d segments in the store, and uploads stop at %d: "+
			"trim the log, lower max_age or max_bytes, or raise segment_bytes", len(m.Rows), shard.RowLimit))
	}
	return all
}

// withRows returns the duplicates whose segments have a row for another object. The leader may yet use the
// others, or has done so since the sweep.
func (s *Shard) withRows(duplicates []string) (unused []string) {
	m := s.View.Load().Manifest
	for _, listed := range duplicates {
		name, _ := tier.ParseName(listed) // planSweep has parsed it
		if row, ok := m.Row(name.From); ok && s.nameOf(row) != name {
			unused = append(unused, listed)
		}
	}
	return unused
}

func missingText(store tier.Store, swept sweepPlan) string {
	return fmt.Sprintf("objects are missing from %s or have the wrong size (%s): put them back, or let readers pass them with `margay tier accept-loss`",
		store, sample(swept.missing))
}

// recoverOrPrune is the remedy for objects that may hold the only copy of records.
const recoverOrPrune = "see `margay tier list`, and then run `margay tier recover` or `margay tier prune`"

func straysText(store tier.Store, names []string) string {
	return fmt.Sprintf("objects in %s are not part of the log (%s): they may hold records that a forced promotion, a repair or a restore "+
		"has lost; %s", store, sample(names), recoverOrPrune)
}

// sample names the first of several objects, and the last.
func sample(names []string) string {
	if len(names) == 1 {
		return names[0]
	}
	return fmt.Sprintf("%d from %s to %s", len(names), names[0], names[len(names)-1])
}
