// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// maxHistories bounds the objects of a shard that are read whole. Each loss adds at most one history.
const maxHistories = 32

// parallelReads bounds the concurrent reads of one shard's indexes, or of one log's descriptions.
const parallelReads = 8

// extent is a history of a shard, and its start.
type extent struct {
	shard.Lineage
	start shard.LogStart
}

// history is the log that a shard serves, or one that ends with an object.
type history struct {
	extent
	id         string
	manifest   *shard.Manifest
	skips      wire.Holes
	lastAppend int64
	core       *shard.Core // has replayed the last object; nil if the shard serves this history
}

func newHistory(id string, v *shard.View) *history {
	return &history{extent: extent{v.Lineage(), v.Start}, id: id, manifest: v.Manifest, skips: wire.Holes{Ranges: v.Skips()}, lastAppend: v.LastAppend}
}

func idOf(name tier.Name) string { return fmt.Sprintf("%d-%08x", name.Shard, name.Hash>>32) }

// rowOf returns the row that the history has for exactly this object.
func (h *history) rowOf(o *object) (batch.TierRow, bool) {
	row, ok := h.manifest.Row(o.name.From)
	return row, ok && tier.NameOf(o.name.Log, o.name.Shard, row) == o.name
}

// hasName reports whether an object's name shows that it is part of the history.
func (h *history) hasName(o *object) bool {
	_, listed := h.rowOf(o)
	return listed || h.Covers(o.name.Generation, o.name.To)
}

// storedShard is what a store has of one shard.
type storedShard struct {
	objects   []*object  // the highest end first
	current   *history   // nil unless the shard is open
	histories []*history // including current; none is the beginning of another in the store
	damaged   []*object  // unreadable, and in no known history

	parts map[tier.Part]int64 // with their sizes
}

func (s *storedShard) listObjects(ctx context.Context, store tier.Store, ref control.ShardRef) error {
	s.parts = map[tier.Part]int64{}
	listed, err := list(ctx, store, tier.ShardPrefix(ref.Log, ref.Shard))
	for _, o := range listed {
		if name, ok := tier.ParseName(o.Name); ok {
			s.objects = append(s.objects, &object{store: store, name: name, size: o.Size})
		} else if part, ok := tier.ParsePart(o.Name); ok {
			s.parts[part] = o.Size
		}
	}
	sortObjects(s.objects)
	return err
}

func sortObjects(objects []*object) {
	slices.SortStableFunc(objects, func(a, b *object) int {
		return cmp.Or(cmp.Compare(b.name.To, a.name.To), cmp.Compare(b.name.Generation, a.name.Generation))
	})
}

// findHistories assigns each object to a history. The first one that fits none is the end of another.
func (s *storedShard) findHistories(ctx context.Context, newCore func() *shard.Core) error {
	for _, o := range s.objects {
		err := s.place(ctx, o, newCore)
		if isGone(err) {
			s.damaged = append(s.damaged, o)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (s *storedShard) place(ctx context.Context, o *object, newCore func() *shard.Core) error {
	if slices.ContainsFunc(s.histories, func(h *history) bool { return h.hasName(o) }) {
		return nil
	}
	if err := o.readTail(ctx); err != nil {
		return err
	}
	if slices.ContainsFunc(s.histories, func(h *history) bool { return h.Holds(o.last, o.end()) }) {
		return nil
	}
	if len(s.histories) == maxHistories {
		return fmt.Errorf("it has more than %d histories: move the objects of unwanted generations away", maxHistories)
	}
	core := newCore()
	if err := o.replay(ctx, core); err != nil {
		return err
	}
	h := newHistory(idOf(o.name), new(core.View()))
	h.core = core
	s.histories = append(s.histories, h)
	return nil
}

// rows returns a row for each of a history's segments between two sequences that the store has, in order.
func (s *storedShard) rows(ctx context.Context, h *history, from, to uint64) (rows []batch.TierRow, _ error) {
	if err := s.readTails(ctx, h, from, to); err != nil {
		return nil, err
	}
	for _, o := range s.objects {
		if o.name.To > to || o.name.To <= from || slices.Contains(s.damaged, o) {
			continue
		}
		row, ok, err := h.admit(ctx, o)
		if err != nil && !isGone(err) {
			return nil, err
		}
		if ok {
			o.admitted = true
			rows = append(rows, row)
			to = row.FromSequence // other leaders may have uploaded the segment too
		}
	}
	slices.Reverse(rows)
	return rows, nil
}

// oldest returns the start of a history's oldest object, given its first intact one. A damaged one counts,
// because retention has not deleted it.
func (s *storedShard) oldest(h *history, first batch.TierRow) shard.LogStart {
	for _, o := range s.objects {
		if row, listed := h.rowOf(o); listed && row.FromSequence < first.FromSequence {
			first = row
		}
	}
	return startOf(first)
}

// readTails reads the indexes of the objects between two sequences that a history has no row for. Those are
// many if uploads lagged, because an object lists only what was uploaded when its segment was written.
func (s *storedShard) readTails(ctx context.Context, h *history, from, to uint64) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for _, o := range s.objects {
		if _, listed := h.rowOf(o); listed || o.name.To > to || o.name.To <= from {
			continue
		}
		g.Go(func() error {
			err := o.readTail(ctx)
			if !isGone(err) {
				return err
			}
			o.gone = err
			return nil
		})
	}
	return g.Wait()
}

// admit returns an object's row if it is part of the history.
func (h *history) admit(ctx context.Context, o *object) (row batch.TierRow, ok bool, err error) {
	if row, listed := h.rowOf(o); listed {
		return row, row.Size() == o.size, nil
	}
	if err := o.readTail(ctx); err != nil {
		return row, false, err
	}
	if !h.Holds(o.last, o.end()) { // another history has used these sequences too
		return row, false, nil
	}
	if _, lost := h.manifest.Hole(o.name.To - 1); lost { // it may have been given up because it is damaged
		err = o.scan(ctx, func(batch.Batch) error { return nil })
	}
	return o.row, err == nil, err
}
