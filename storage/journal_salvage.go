// SPDX-License-Identifier: Apache-2.0

package storage

import (
	"log/slog"
	"maps"
	"path"
	"slices"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file does the I/O for salvaging a damaged journal. Package journal has the rules.

// salvage writes the usable entries of a damaged journal into their segments, and returns the shards
// that lost nothing. It logs what is known about the others.
func (j *Journal) salvage(file []byte) (whole map[journal.Key]bool) {
	whole = map[journal.Key]bool{}
	remains := j.dir.journalRemains(file)
	for _, k := range slices.SortedFunc(maps.Keys(remains), journal.Key.Compare) {
		s, err := j.dir.planSalvage(k, remains[k])
		if err == nil && s.Write != nil {
			err = j.applyTail(k, s.Write)
		}
		if err == nil && s.Stranded != nil {
			err = j.dir.keepJournalTail(k, s.Stranded)
		}
		switch {
		case err != nil: // the shard is marked, and the journal in lost/ keeps its entries
			j.logAtStart(slog.LevelError, "cannot salvage a shard's journal entries", "log", k.Log, "shard", k.Shard, "error", err)
		case s.Whole:
			whole[k] = true
		case s.Stranded != nil:
			_, end := s.Stranded.End()
			j.logAtStart(slog.LevelError, "damage to the journal destroyed batches of a shard; the records after them are kept outside the log",
				"log", k.Log, "shard", k.Shard, "lost_from_offset", s.NextOffset,
				"kept_from_offset", batch.Batch(s.Stranded.Runs[0].Data).BaseOffset(), "kept_to_offset", end,
				"kept_in", j.dir.keptTailPath(k, s.Stranded))
		case s.Write != nil:
			j.logAtStart(slog.LevelWarn, "salvaged a shard's journal entries, but later ones may have been destroyed",
				"log", k.Log, "shard", k.Shard, "next_offset", s.NextOffset)
		}
	}
	return whole
}

// journalRemains returns what the bytes of a damaged journal show of each shard.
func (d *Dir) journalRemains(file []byte) map[journal.Key]*journal.Remains {
	id := d.features().Journal
	readable, err := journal.Examine(file, id)
	if err != nil {
		return nil // nothing is salvaged, so every shard is marked
	}
	remains := readable.Remains()
	// If a later run continued the journal, its bytes may be those of release 0.7, which did not
	// maintain the filter.
	if id != journalID(d.Disk(), d.journal.lastRun) {
		return remains
	}
	refs, _ := d.list() // a shard that is not listed is not spared
	for _, ref := range refs {
		if journal.Spares(file, id, journal.Key(ref)) {
			remains[journal.Key(ref)] = journal.Spared()
		}
	}
	return remains
}

// planSalvage compares a shard's remains with its newest segment. It changes nothing.
func (d *Dir) planSalvage(k journal.Key, r *journal.Remains) (journal.Salvage, error) {
	dir := d.ShardDir(k.Log, k.Shard)
	base, found, err := newestSegment(d.fs, dir)
	if err != nil {
		return journal.Salvage{}, err
	}
	// Entries count only for the newest segment: a void precedes every seal.
	if !found || len(r.Entries) == 0 || r.Entries[0].Base != base {
		return r.WithoutSegment(), nil
	}
	f, err := d.fs.OpenRead(path.Join(dir, segment.Name(base)))
	if err != nil {
		return journal.Salvage{}, err
	}
	defer func() { _ = f.Close() }() // nothing is written through it
	size, err := f.Size()
	if err != nil {
		return journal.Salvage{}, err
	}
	scan, err := segment.Read(f, size, segment.Options{Base: base})
	if err != nil {
		return journal.Salvage{}, err
	}
	// The header and the checkpoint are flushed before a segment has any entry.
	h := scan.Header
	if scan.HeaderErr != nil || h.ID != k.Log || h.Shard != k.Shard || h.Base != base || scan.Checkpoint == 0 {
		return r.WithoutSegment(), nil
	}
	return r.Continue(f, scan)
}
