// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"errors"
	"slices"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file gathers the evidence for an operator who accepts the loss of objects. It changes nothing in the
// store. Any goroutine but the shard's loop may call its methods.

// Suspect makes [Shard.FindLoss] examine the object at which an export has failed. It replaces the previous
// one, because an export ends at the first.
func (s *Shard) Suspect(row batch.TierRow) { s.suspect.Store(new(s.nameOf(row))) }

// FindLoss returns a page of the lost objects whose names follow after. It examines those that a listing
// lacks or has with another size, and the suspects.
func (s *Shard) FindLoss(ctx context.Context, after string, suspects []tier.Name) (*wire.Loss, error) {
	m := s.View.Load().Manifest
	if m == nil {
		return nil, s.errNotTiered()
	}
	objects, err := s.Writer.list(ctx, tier.ShardPrefix(s.ID, s.Log.Shard))
	if err != nil {
		return nil, s.errNoEvidence(err)
	}
	sizes := make(map[string]int64, len(objects))
	for _, o := range objects {
		sizes[o.Name] = o.Size
	}
	if name := s.suspect.Load(); name != nil {
		suspects = append(suspects, *name)
	}
	page := &wire.Loss{}
	for _, row := range m.Rows {
		name := s.nameOf(row)
		text := name.String()
		suspect := sizes[text] != row.Size() || slices.Contains(suspects, name)
		if !suspect || text <= after || s.onDisk(row) {
			continue
		}
		if len(page.Objects) == wire.MaxLostObjects {
			page.More = true
			break
		}
		lost, err := s.examine(ctx, row)
		if err != nil {
			return nil, s.errNoEvidence(err)
		}
		if lost != nil {
			page.Objects = append(page.Objects, *lost)
		}
	}
	return page, nil
}

// AcceptLoss removes the rows of the named objects, if all of them are lost.
func (s *Shard) AcceptLoss(ctx context.Context, names []string) error {
	rows, err := s.rowsNamed(names)
	if err != nil {
		return err
	}
	var all []*wire.LostObject
	for _, row := range rows {
		name := s.nameOf(row)
		if s.onDisk(row) {
			return code.New(code.Conflict, "accept the loss of %s: a disk still has its segment", name)
		}
		lost, err := s.examine(ctx, row)
		if err != nil {
			return s.errNoEvidence(err)
		}
		if lost == nil {
			return code.New(code.Conflict, "accept the loss of %s: it is intact in the store, or no longer needed", name)
		}
		all = append(all, lost)
	}
	if _, err := shardloop.Do(ctx, s.Inbox, func(to any) shard.Event { return &shard.AcceptLoss{Rows: rows, To: to} }); err != nil {
		return err
	}
	for _, lost := range all {
		s.Logger.Warn("an operator has accepted the loss of an object", "object", lost.Name, "from", lost.From, "to", lost.To)
	}
	s.SweepSoon() // ends the warning
	return nil
}

// rowsNamed returns the rows of objects. It skips those whose records the log no longer has, because a
// request may be repeated.
func (s *Shard) rowsNamed(names []string) (rows []batch.TierRow, _ error) {
	m := s.View.Load().Manifest
	if m == nil {
		return nil, s.errNotTiered()
	}
	for _, text := range slices.Compact(slices.Sorted(slices.Values(names))) {
		name, parsed := tier.ParseName(text)
		ours := parsed && name.Log == s.ID && name.Shard == s.Log.Shard
		switch row, listed := m.Row(name.From); {
		case listed && s.nameOf(row) == name:
			rows = append(rows, row)
		case !ours || listed || name.To > m.LocalStart.Sequence:
			return nil, code.New(code.BadRequest, "accept the loss of %.200q: it is no object of shard %d of %s", text, s.Log.Shard, s.Name)
		}
	}
	return rows, nil
}

// onDisk reports whether the leader's files still have the segment of a row.
func (s *Shard) onDisk(row batch.TierRow) bool {
	return row.ToSequence > s.Log.Load().State().StartSequence
}

// examine downloads a row's object, and describes it if it is lost. An error means that the store has not
// shown whether it is.
func (s *Shard) examine(ctx context.Context, row batch.TierRow) (*wire.LostObject, error) {
	w := s.Writer
	name := s.nameOf(row)
	// An unmounted volume lacks every object, so the owner is read both before and after.
	if err := w.checkOwner(ctx); err != nil {
		return nil, err
	}
	err := w.checkContents(ctx, name, row.Size())
	damaged := errors.Is(err, tier.ErrDamaged)
	if !damaged && !errors.Is(err, tier.ErrNotFound) {
		return nil, err
	}
	if err := w.checkOwner(ctx); err != nil {
		return nil, err
	}
	start := s.View.Load().Start
	if row.ToSequence <= start.Sequence { // a sweep has deleted it meanwhile
		return nil, nil //nolint:nilnil // it is not lost
	}
	from := min(max(row.FromOffset, start.Offset), row.ToOffset)
	return &wire.LostObject{Name: name.String(), From: from, To: row.ToOffset, Damaged: damaged}, nil
}

func (s *Shard) errNotTiered() error {
	return code.New(code.BadRequest, "look for lost objects: %s is not tiered", s.Name)
}

// errNoEvidence is fatal, so that the operator learns the cause at once.
func (s *Shard) errNoEvidence(cause error) error {
	return code.New(code.Unavailable, "look for lost objects in shard %d: the store is not usable, so they may still exist: %s",
		s.Log.Shard, cause.Error()).WithClass(code.ClassFatal)
}
