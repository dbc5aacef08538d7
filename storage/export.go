// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"encoding/json"
	"errors"
	"slices"

	"margay.dev/storage/segment"
)

// holds keeps the segments that exports have yet to read. Disk.dropping guards it.
type holds struct {
	from   []*uint64 // for each export, the first sequence that it needs
	wanted uint64    // the highest sequence of a DropBefore that was held back
}

// limit returns how far a DropBefore(seq) may go now.
func (h *holds) limit(seq uint64) uint64 {
	for _, from := range h.from {
		if *from < seq {
			h.wanted, seq = max(h.wanted, seq), *from
		}
	}
	return seq
}

// Export passes the log's files to emit, in order and in pieces, as they were when the log's length
// was mark(). A directory with those files can be opened with [Open]. The data is valid only during
// the call. If the log is damaged, or is truncated or closed meanwhile, Export fails.
//
// Appends continue, but DropBefore keeps each segment until Export has read it: compaction may have
// relocated its live records to after the mark. For the same reason, Export calls mark only once
// the segments are held. It then makes the postponed deletions, and returns the bytes they freed.
func (l *Disk) Export(
	mark func() (uint64, error), emit func(file string, data []byte) error,
) (freed int64, err error) {
	needed := new(uint64)
	freed += l.changeHolds(func(h *holds) { h.from = append(h.from, needed) })
	defer func() {
		freed += l.changeHolds(func(h *holds) {
			h.from = slices.DeleteFunc(h.from, func(p *uint64) bool { return p == needed })
		})
	}()
	l.mu.Lock()
	began, gaps := view{epoch: l.epoch}, l.gaps
	l.mu.Unlock()
	until, err := mark()
	if err != nil {
		return freed, err
	}
	var current string
	err = Walk(l, 0, until, func(base uint64, run []byte) error {
		if name := segment.Name(base); name != current {
			current = name
			freed += l.changeHolds(func(*holds) { *needed = base })
			if err := emit(name, l.header(base).Append(nil)); err != nil {
				return err
			}
		}
		return emit(current, run)
	})
	if err = l.checkEpoch(&began, err); err != nil || len(gaps) == 0 {
		return freed, err
	}
	b, err := json.Marshal(gapsFile{Format: gapsFormat, Gaps: gaps})
	if err != nil {
		return freed, err
	}
	return freed, emit(GapsName, b)
}

// changeHolds calls change, and then makes the postponed deletions that are no longer held back.
func (l *Disk) changeHolds(change func(*holds)) (freed int64) {
	l.dropping.Lock()
	change(&l.holds)
	wanted := l.holds.wanted
	l.dropping.Unlock()
	err := l.reading(func() (err error) { // so that Close waits for the deletion
		freed, err = l.DropBefore(wanted)
		return err
	})
	if err != nil && !errors.Is(err, ErrClosed) {
		l.log.Warn("cannot delete segments that were kept for a backup", "error", err)
	}
	return freed
}
